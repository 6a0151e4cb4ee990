/**
 * Creates indexes at boot, then reads them back and compares them: without its unique index the engine would let
 * duplicates in. Any number of pods may do this at once.
 */
import type { mongo } from 'mongoose';
import { BootError } from '../errors.js';
import { isDuplicateKey } from './write_errors.js';

export interface IndexSpec extends mongo.IndexDescription {
  name: string;
}

export interface IndexedCollection {
  readonly collectionName: string;
  createIndexes(specs: IndexSpec[]): Promise<string[]>;
  listIndexes(): { toArray(): Promise<Record<string, unknown>[]> };
}

const NO_COLLECTION = 26;

/** Throws `index_duplicates` or `index_conflict`, in words that say what to do. */
export async function createIndexes(collection: IndexedCollection, specs: readonly IndexSpec[]): Promise<void> {
  try {
    await collection.createIndexes([...specs]);
  } catch (error) {
    if (isDuplicateKey(error)) {
      throw new BootError(
        'index_duplicates',
        `${collection.collectionName}: rows that are already there break a unique index, which keeps duplicates out. Remove one of each pair and start again: ${(error as Error).message}`,
        undefined,
        { cause: error },
      );
    }
    if (!isIndexConflict(error)) throw error;
    // An index with that name or those keys exists with other options: the comparison below says which.
  }
  const faults = await findIndexFaults(collection, specs);
  if (faults.length === 0) return;
  throw new BootError(
    'index_conflict',
    `${collection.collectionName}: ${faults.join('; ')}. Drop it (or what stands in its place) and start again.`,
  );
}

/** What is wrong with a collection's indexes; one that does not exist has no faults. */
export async function findIndexFaults(
  collection: Pick<IndexedCollection, 'listIndexes'>,
  specs: readonly IndexSpec[],
): Promise<string[]> {
  const present = await readIndexes(collection);
  return present.length === 0 ? [] : faultsOf(specs, present);
}

/** None where the collection does not exist: others have `_id_` at least. */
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

/** Names missing indexes only when none conflicts: one conflict keeps all of them from being created. */
function faultsOf(specs: readonly IndexSpec[], present: readonly Record<string, unknown>[]): string[] {
  const named = (spec: IndexSpec) => present.find((index) => index['name'] === spec.name);
  const causes = specs.flatMap((spec) => {
    const found = named(spec);
    const inItsPlace = present.find((index) => JSON.stringify(index['key']) === JSON.stringify(spec.key));
    const taken = inItsPlace && `its keys are taken by index ${String(inItsPlace['name'])}`;
    const fault = found ? differenceOf(spec, found) : taken;
    return fault ? [`index ${spec.name}: ${fault}`] : [];
  });
  if (causes.length > 0) return causes;
  return specs.filter((spec) => !named(spec)).map((spec) => `index ${spec.name}: it is missing`);
}

export function isIndexConflict(error: unknown): boolean {
  const code = (error as { code?: unknown }).code;
  return code === 85 || code === 86; // IndexOptionsConflict, IndexKeySpecsConflict
}

function differenceOf(spec: IndexSpec, found: Record<string, unknown>): string | undefined {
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
