import { afterAll } from '@jest/globals';
import { testDatabase } from '../../../src/testing/index.js';

const database = testDatabase(); // a random database name on the replica set at MONGO_URI
process.env.MONGO_URI = database.uri;
afterAll(() => database.drop());
