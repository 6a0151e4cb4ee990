/**
 * Creates indexes at startup, then reads them back to verify them. Without its unique indexes the engine would accept
 * duplicates. Safe to run on several pods concurrently.
 */
import type { mongo } from 'mongoose';
import { BootError } from '../errors.js';
import { isDuplicateKey } from './driver_errors.js';

export interface IndexSpec extends mongo.IndexDescription {
  name: string;
}

export interface IndexedCollection {
  readonly collectionName: string;
  createIndexes(specs: IndexSpec[]): Promise<string[]>;
  listIndexes(): { toArray(): Promise<Record<string, unknown>[]> };
}

const NO_COLLECTION = 26;

/** Creates and verifies the indexes. Throws a `BootError` with the code `index_duplicates` or `index_conflict`. */
export async function createIndexes(collection: IndexedCollection, specs: readonly IndexSpec[]): Promise<void> {
  try {
    await collection.createIndexes([...specs]);
  } catch (error) {
    if (isDuplicateKey(error)) {
      throw new BootError(
        'index_duplicates',
        `${collection.collectionName}: cannot create a unique index because the collection contains duplicates. Remove the duplicates and start again: ${(error as Error).message}`,
        undefined,
        { cause: error },
      );
    }
    if (!isIndexConflict(error)) throw error;
    // An index with the same name or keys has different options. The check below reports the difference.
  }
  const problems = await findIndexProblems(collection, specs);
  if (problems.length === 0) return;
  throw new BootError(
    'index_conflict',
    `${collection.collectionName}: ${problems.join('; ')}. Drop the conflicting index and start again.`,
  );
}

/** Describes each missing or conflicting index. Returns an empty list if the collection does not exist. */
export async function findIndexProblems(
  collection: Pick<IndexedCollection, 'listIndexes'>,
  specs: readonly IndexSpec[],
): Promise<string[]> {
  const present = await readIndexes(collection);
  return present.length === 0 ? [] : compareIndexes(specs, present);
}

/** Lists the indexes. An empty list means that the collection does not exist: every collection has an `_id_` index. */
export async function readIndexes(
  collection: Pick<IndexedCollection, 'listIndexes'>,
): Promise<Record<string, unknown>[]> {
  try {
    return await collection.listIndexes().toArray();
  } catch (error) {
    if ((error as { code?: unknown }).code === NO_COLLECTION) return [];
    throw error;
  }
}

/**
 * Describes the conflicting indexes. Describes the missing indexes only if there is no conflict. A single conflict
 * makes MongoDB reject all requested indexes, so a list of the missing ones would hide the real cause.
 */
function compareIndexes(specs: readonly IndexSpec[], present: readonly Record<string, unknown>[]): string[] {
  const findByName = (spec: IndexSpec) => present.find((index) => index['name'] === spec.name);
  const conflicts = specs.flatMap((spec) => {
    const found = findByName(spec);
    const withSameKeys = present.find((index) => JSON.stringify(index['key']) === JSON.stringify(spec.key));
    const taken = withSameKeys && `its keys are taken by index ${String(withSameKeys['name'])}`;
    const problem = found ? describeDifference(spec, found) : taken;
    return problem ? [`index ${spec.name}: ${problem}`] : [];
  });
  if (conflicts.length > 0) return conflicts;
  return specs.filter((spec) => !findByName(spec)).map((spec) => `index ${spec.name}: it is missing`);
}

export function isIndexConflict(error: unknown): boolean {
  const code = (error as { code?: unknown }).code;
  return code === 85 || code === 86; // IndexOptionsConflict, IndexKeySpecsConflict
}

function describeDifference(spec: IndexSpec, found: Record<string, unknown>): string | undefined {
  const wanted = [
    ['key', spec.key],
    ['unique', spec.unique ?? false],
    ['partialFilterExpression', spec.partialFilterExpression ?? null],
    ['expireAfterSeconds', spec.expireAfterSeconds ?? null],
  ] as const;
  for (const [name, value] of wanted) {
    const actual = found[name] ?? (name === 'unique' ? false : null);
    if (JSON.stringify(actual) !== JSON.stringify(value)) {
      return `${name} is ${JSON.stringify(actual)}, expected ${JSON.stringify(value)}`;
    }
  }
  return undefined;
}
