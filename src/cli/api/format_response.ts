/** Formats admin API responses for the terminal: a list as a table, and an object as one line per field. */

import type * as Api from '../../admin/contract/index.js';

/**
 * The name of a table column: a field of the listed items. The table of targets also has the columns `waiting` and
 * `dead`, which come from each target's `counts`.
 */
type Column<Item> = (keyof Item & string) | (Item extends Api.Target ? 'waiting' | 'dead' : never);

const MAX_CELL_CHARS = 60;

/** Formats a value compactly. Drops the milliseconds of timestamps, and the empty or zero fields of objects. */
function formatValue(value: unknown): string {
  if (value === undefined || value === null) return '';
  if (typeof value === 'string') return /^\d{4}-\d\d-\d\dT/.test(value) ? value.slice(0, 19).replace('T', ' ') : value;
  if (typeof value !== 'object') return JSON.stringify(value);
  const { count, at_least, percent, result, started_at } = value as Partial<Api.Count & Api.Progress & Api.LastRun>;
  if (typeof count === 'number') return `${count}${at_least ? '+' : ''}`;
  if (percent !== undefined) return `${formatValue(percent)} %`;
  if (result !== undefined && started_at !== undefined) return `${formatValue(result)} ${formatValue(started_at)}`;
  if (Array.isArray(value)) return value.map(formatValue).join(', ');
  const fields = Object.entries(value).map(([name, inner]) => [name, formatValue(inner)] as const);
  return (
    fields.flatMap(([name, text]) => (text === '' || text === '0' ? [] : [`${name} ${text}`])).join(', ') || 'none'
  );
}

function formatCell<Item extends object>(row: Item, name: Column<Item>): string {
  const { counts } = row as Partial<Api.Target>;
  const value =
    counts && name === 'waiting' ? counts.PENDING : counts && name === 'dead' ? counts.DEAD : row[name as keyof Item];
  const text = formatValue(value).replace(/\s+/g, ' ');
  return text.length > MAX_CELL_CHARS ? `${text.slice(0, MAX_CELL_CHARS - 1)}…` : text;
}

/** Formats one page of a list as a table. Omits columns that are empty in every row. */
export function formatTable<Item extends object>(
  { data: rows, next_cursor }: Pick<Api.List<Item>, 'data' | 'next_cursor'>,
  names: readonly Column<Item>[],
): string {
  if (rows.length === 0) return 'None.\n';
  const columns = names.map((name) => [name, ...rows.map((row) => formatCell(row, name))]);
  const used = columns.filter(([, ...cells]) => cells.some((cell) => cell !== ''));
  const widths = used.map((cells) => Math.max(...cells.map((cell) => cell.length)));
  const lines = ['', ...rows].map((_, index) => used.map((cells, at) => cells[index]!.padEnd(widths[at]!)).join('  '));
  const more = next_cursor === undefined ? '' : `\nNext page: --cursor ${next_cursor}\n`;
  return `${lines.map((line) => line.trimEnd()).join('\n')}\n${more}`;
}

export function formatFields(response: object, jsonFields: readonly string[] = []): string {
  const width = Math.max(...Object.keys(response).map((name) => name.length));
  const lines = Object.entries(response).map(([name, value]) => {
    const text = jsonFields.includes(name) ? JSON.stringify(value) : formatValue(value);
    return `${name.padEnd(width)}  ${text}`.trimEnd();
  });
  return `${lines.join('\n')}\n`;
}

/** Formats a job, one line per field. `payload`, `headers` and `actor` are shown as complete JSON. */
export const formatJob = (job: Api.JobDetail): string => formatFields(job, ['payload', 'headers', 'actor']);
