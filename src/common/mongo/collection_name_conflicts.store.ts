/**
 * Checks at startup that the application does not use the engine's collection names, such as `jobs` and `schedules`.
 * The check runs before indexes are created, because the engine's unique indexes would reject the application's
 * documents and its TTL indexes would delete them.
 */
import type { Connection, mongo } from 'mongoose';
import { BootError } from '../errors.js';
import { oneBatch } from './find_in_one_batch.js';

export interface OwnCollection {
  readonly collection: Pick<mongo.Collection, 'collectionName' | 'find'>;
  /** Fields that every engine document in this collection has, in every state. */
  readonly fields: readonly string[];
  /** Maps each renamed field to its name in an older data format. A document may have either name. */
  readonly former_names?: Readonly<Record<string, string>>;
  /**
   * Fields that only Sidelane writes. They distinguish its documents from those of its predecessor, the legacy engine,
   * which uses the same collection names.
   */
  readonly non_legacy_fields?: readonly string[];
}

/**
 * Describes documents that are in a Sidelane collection but were not written by Sidelane. The field `of` names their
 * owner: the application (`host`) or Sidelane's predecessor (`earlier_system`). The field `missing` names a required
 * field that the documents lack.
 */
export interface ForeignDocuments {
  readonly collection: string;
  readonly of: 'host' | 'earlier_system';
  readonly missing: string;
}

/**
 * To find documents that Sidelane did not write, the check reads this many documents from each end of a collection.
 * Such documents can be older or newer than Sidelane's own.
 */
const SAMPLE_SIZE = 10;

/**
 * Throws `collection_taken` if the application uses one of the engine's collections. Throws `not_adopted` if a
 * collection holds data that must first be migrated with `sidelane adopt`.
 */
export async function assertNoCollectionConflicts(
  connection: Connection,
  own: readonly OwnCollection[],
): Promise<void> {
  await Promise.all(own.map(assertNoForeignDocuments));
  // Check the Mongoose models last. While the queries above run, Nest may still be registering the application's models
  // (`MongooseModule.forFeature`).
  assertNoModelConflicts(connection, own);
}

/**
 * Throws if a Mongoose model uses one of the engine's collections, even if that collection is empty. Checks all
 * connections to this database.
 */
export function assertNoModelConflicts(connection: Connection, own: readonly OwnCollection[]): void {
  const connections = connection.base.connections.filter(
    ({ name, host, port }) => name === connection.name && host === connection.host && port === connection.port,
  );
  const models = connections.flatMap((each) => Object.values(each.models));
  for (const { collection } of own) {
    const model = models.find((each) => each.collection.collectionName === collection.collectionName);
    if (model) throw collectionTakenError(collection, `the Mongoose model ${model.modelName} uses it`);
  }
}

async function assertNoForeignDocuments(own: OwnCollection): Promise<void> {
  const foreign = await findForeignDocuments(own);
  if (foreign?.of === 'earlier_system') throw notAdoptedError(foreign);
  if (foreign) throw collectionTakenError(own.collection, `it holds documents without the field ${foreign.missing}`);
}

/**
 * Searches a collection for documents that Sidelane did not write. Checks only the oldest and the newest documents, so
 * it needs two queries regardless of the collection's size.
 */
export async function findForeignDocuments({
  collection,
  fields,
  former_names = {},
  non_legacy_fields = [],
}: OwnCollection): Promise<ForeignDocuments | undefined> {
  const projection = Object.fromEntries(
    [...fields, ...Object.values(former_names), ...non_legacy_fields].map((field) => [field, 1]),
  );
  const read = (order: 1 | -1): Promise<mongo.Document[]> =>
    collection.find({}, { projection, sort: { _id: order }, ...oneBatch(SAMPLE_SIZE) }).toArray();
  const found = [...(await read(1)), ...(await read(-1))];
  const has = (document: mongo.Document, field: string): boolean =>
    Object.hasOwn(document, field) || Object.hasOwn(document, former_names[field] ?? field);
  const findMissingField = (names: readonly string[]): string | undefined =>
    names.find((field) => found.some((document) => !has(document, field)));
  const { collectionName: name } = collection;
  const missing = findMissingField(fields);
  if (missing) return { collection: name, of: 'host', missing };
  const missingInLegacy = findMissingField(non_legacy_fields);
  return missingInLegacy ? { collection: name, of: 'earlier_system', missing: missingInLegacy } : undefined;
}

function notAdoptedError({ collection, missing }: ForeignDocuments): BootError {
  return new BootError(
    'not_adopted',
    `this database belongs to the legacy engine: ${collection} holds documents without the field ` +
      `${missing}. Sidelane would run these jobs out of order or send some twice. Stop all pods of the legacy ` +
      'engine and run `npx sidelane adopt` to preview the migration, then add --write to apply it ' +
      '(docs/from-legacy-engine.md).',
  );
}

function collectionTakenError({ collectionName: name }: OwnCollection['collection'], evidence: string): BootError {
  return new BootError(
    'collection_taken',
    `jobs.collection_prefix: the collection ${name} is already used by the application: ${evidence}. Set a prefix such as ` +
      "'sidelane_' to give the engine its own collections. Then drop any engine indexes (dedupe, expiry and others) " +
      'from your jobs and schedules collections. An earlier startup may have created them while the collections were ' +
      'empty, and they reject or delete your documents.',
    'jobs.collection_prefix',
  );
}
