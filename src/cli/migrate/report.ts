/** Formats the output of `npx sidelane migrate`. */
import { MAX_COUNT } from '../../migrations/migration.types.js';
import type { MigrationResult } from './migrate.js';

export function migrationReport({ database, dry_run, from_format, to_format, steps }: MigrationResult): string {
  if (from_format === to_format && steps.length === 0)
    return `${database} has format ${to_format}: nothing to migrate.\n`;
  const range = `from format ${from_format} to format ${to_format}`;
  const title = dry_run
    ? `${database} would be migrated ${range}. Nothing was written.`
    : `${database} was migrated ${range}.`;
  const lines = steps.map(({ description, count }) => {
    const amount = `${count.toLocaleString('en-US')}${count >= MAX_COUNT ? '+' : ''}`;
    return `${amount.padStart(9)}  ${description}`;
  });
  return `${[title, ...lines].join('\n')}\n`;
}
