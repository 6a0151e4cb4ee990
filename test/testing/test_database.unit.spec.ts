import { expect, it } from '@jest/globals';
import { testDatabase } from '../../src/testing/test_database.js';

it.each([
  ['mongodb://localhost', 'mongodb://localhost/NAME?'],
  ['mongodb://a:1,b:2/app?replicaSet=rs0', 'mongodb://a:1,b:2/NAME?replicaSet=rs0'],
  // `authSource` defaults to the database in the original URI, or to "admin" if there is none.
  ['mongodb://ada:pw@a/app', 'mongodb://ada:pw@a/NAME?authSource=app'],
  ['mongodb+srv://ada:pw@a/?w=majority', 'mongodb+srv://ada:pw@a/NAME?w=majority&authSource=admin'],
  ['mongodb://ada:pw@a/app?authSource=users', 'mongodb://ada:pw@a/NAME?authSource=users'],
])('generates a unique database name for %s', (uri, expected) => {
  const database = testDatabase(uri);
  expect(database.uri).toBe(expected.replace('NAME', database.name));
  expect(testDatabase(uri).name).not.toBe(database.name);
});

it.each(['', 'localhost:27017', 'postgres://localhost'])('rejects %j', (uri) =>
  expect(() => testDatabase(uri)).toThrow(expect.objectContaining({ code: 'invalid_uri' })),
);
