/**
 * Keeps the engine out of the host's collections. Ours are called `jobs` and `schedules`, as a host's own may be, and the
 * indexes that we make would refuse its documents (unique) and delete them (TTL). So a boot asks here before it makes any.
 */
import type { Connection, mongo } from 'mongoose';
import { BootError } from '../errors.js';
import { oneBatch } from './one_batch.js';

export interface OwnCollection {
  readonly collection: Pick<mongo.Collection, 'collectionName' | 'find'>;
  /** What each of its documents has, in every state. */
  readonly fields: readonly string[];
  /** The names that some of `fields` had in an older format. A document may have either name. */
  readonly former_names?: Readonly<Record<string, string>>;
  /** What ours have besides, and those of the system before Sidelane lack: it used the same names and nearly our fields. */
  readonly ours_alone?: readonly string[];
}

/** Documents that are not the engine's: the host's own, or those of the system before it. */
export interface Stranger {
  readonly collection: string;
  readonly of: 'host' | 'earlier_system';
  readonly missing: string;
}

/** So many of the first and of the last documents are looked at: the host's came before ours, or still come. */
const LOOK = 10;

/** Throws `collection_taken` where the host uses one of these collections. */
export async function refuseTaken(connection: Connection, own: readonly OwnCollection[]): Promise<void> {
  await Promise.all(own.map(refuseDocuments));
  // Last: Nest has registered the models of `forFeature` while the database answered.
  refuseModels(connection, own);
}

/** A new host's collections are empty, but its models name them, on whichever of its connections to this database. */
export function refuseModels(connection: Connection, own: readonly OwnCollection[]): void {
  const here = connection.base.connections.filter(
    ({ name, host, port }) => name === connection.name && host === connection.host && port === connection.port,
  );
  const models = here.flatMap((each) => Object.values(each.models));
  for (const { collection } of own) {
    const model = models.find((each) => each.collection.collectionName === collection.collectionName);
    if (model) throw taken(collection, `the Mongoose model ${model.modelName} uses it`);
  }
}

async function refuseDocuments(own: OwnCollection): Promise<void> {
  const stranger = await findStranger(own);
  if (stranger?.of === 'earlier_system') throw notAdopted(stranger);
  if (stranger) throw taken(own.collection, `it holds documents without the field ${stranger.missing}`);
}

/** Looks at the first and the last documents only: two reads, however many there are. */
export async function findStranger({
  collection,
  fields,
  former_names = {},
  ours_alone = [],
}: OwnCollection): Promise<Stranger | undefined> {
  const projection = Object.fromEntries(
    [...fields, ...Object.values(former_names), ...ours_alone].map((field) => [field, 1]),
  );
  const read = (order: 1 | -1): Promise<mongo.Document[]> =>
    collection.find({}, { projection, sort: { _id: order }, ...oneBatch(LOOK) }).toArray();
  const found = [...(await read(1)), ...(await read(-1))];
  const has = (document: mongo.Document, field: string): boolean =>
    Object.hasOwn(document, field) || Object.hasOwn(document, former_names[field] ?? field);
  const lacking = (names: readonly string[]): string | undefined =>
    names.find((field) => found.some((document) => !has(document, field)));
  const { collectionName: name } = collection;
  const missing = lacking(fields);
  if (missing) return { collection: name, of: 'host', missing };
  const later = lacking(ours_alone);
  return later ? { collection: name, of: 'earlier_system', missing: later } : undefined;
}

function notAdopted({ collection, missing }: Stranger): BootError {
  return new BootError(
    'not_adopted',
    `this database is that of the jobs system before Sidelane: ${collection} holds documents without the field ` +
      `${missing}. Run on it, the engine would lose the order of its jobs, or send some twice. Stop all pods of the old ` +
      'system and run `npx sidelane adopt`: it shows what it would change, and changes it with --write ' +
      '(docs/from-legacy-engine.md).',
  );
}

function taken({ collectionName: name }: OwnCollection['collection'], sign: string): BootError {
  return new BootError(
    'collection_taken',
    `jobs.collection_prefix: the collection ${name} is not the engine's alone: ${sign}. Set a prefix that gives the ` +
      "engine collections of its own, such as 'sidelane_'. Then look for indexes of the engine (dedupe, expiry and others) " +
      'on jobs and schedules: a boot may have made them while these were empty. Drop them: they refuse and delete ' +
      'documents of yours.',
    'jobs.collection_prefix',
  );
}
