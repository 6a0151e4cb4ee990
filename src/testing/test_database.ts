/** Gives each test file its own database, so that files can run in parallel on one replica set. */
import mongoose from 'mongoose';
import { InvalidInputError } from '../common/errors.js';
import { systemIds } from '../common/ports/id_generator.js';

const URI = /^(mongodb(?:\+srv)?:\/\/(.*@)?[^/?]+)(?:\/([^?]*))?(?:\?(.*))?$/;

/** A temporary database for one test file. */
export interface TestDatabase {
  /** The generated database name. */
  readonly name: string;
  /** The connection string for this database. */
  readonly uri: string;
  /** Deletes the database. Call it after closing the application. */
  drop(): Promise<void>;
}

/**
 * Returns a database with a random name on the replica set at `uri` (default: the `MONGO_URI` environment variable).
 * MongoDB creates the database on the first write.
 */
export function testDatabase(uri = process.env['MONGO_URI']): TestDatabase {
  const [, servers, credentials, database, query = ''] = URI.exec(uri ?? '') ?? [];
  if (servers === undefined) {
    const text = 'testDatabase: expected the connection string of a replica set, as an argument or in MONGO_URI';
    throw new InvalidInputError('invalid_uri', text, 'uri');
  }
  const name = `test_${systemIds.token().replaceAll('-', '').slice(0, 12)}`;
  const options = new URLSearchParams(query);
  // `authSource` defaults to the database in the URI, and that database is replaced below. Keep authenticating against
  // the original database, because the user is defined there.
  if (credentials && !options.has('authSource')) options.set('authSource', database || 'admin');
  const testUri = `${servers}/${name}?${options.toString()}`;
  return { name, uri: testUri, drop: () => drop(testUri) };
}

async function drop(uri: string): Promise<void> {
  const connection = await mongoose.createConnection(uri).asPromise();
  await connection.dropDatabase();
  await connection.close();
}
