/**
 * `npm run compat:dump` writes a database dump of the current storage format. It never overwrites an existing dump,
 * because the dump of a released format must not change.
 */
import mongoose from 'mongoose';
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { up } from '../../../scripts/local_servers/start_and_stop_servers.js';
import { DATA_FORMAT } from '../../../src/jobs/store/jobs.schema.js';
import { testDatabase } from '../../../src/testing/test_database.js';
import { readCollections } from './read_and_restore_dumps.js';

const { EJSON } = mongoose.mongo.BSON;
const file = `test/compat/fixtures/stored-format-${DATA_FORMAT}.ejson`;
if (existsSync(file)) throw new Error(`${file} exists: raise DATA_FORMAT first`);

const database = testDatabase((await up(['mongo'], console.error)).mongoUri);
const [, signal] = await once(fork('test/compat/support/seed_database_for_dump.ts', [database.uri]), 'exit');
const client = await mongoose.mongo.MongoClient.connect(database.uri);
const collections = await readCollections(client.db());
await client.close();
await database.drop();
if (signal !== 'SIGKILL') throw new Error('the pod failed before it had written all jobs');

const lines = (list: object[]) => list.map((each) => `\n${EJSON.stringify(each)}`).join(',');
const parts = Object.entries(collections).map(
  ([name, { indexes, documents }]) => `"${name}":{"indexes":[${lines(indexes)}],\n"documents":[${lines(documents)}]}`,
);
const text = `{"taken_at":${EJSON.stringify(new Date())},"collections":{\n${parts.join(',\n')}}}\n`;
writeFileSync(file, text.replaceAll(`"${hostname()}:`, '"pod:').replaceAll(`"${hostname()}"`, '"pod"'));
console.log(`wrote ${file}`);
