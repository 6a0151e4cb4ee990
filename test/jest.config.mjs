// The folders in test/ mirror those in src/. There are three Jest projects: `unit` (`*.unit.spec.ts`) needs no
// services, `local_servers` tests the scripts that start MongoDB, Kafka and Redis, and `integration` runs against those
// services.
import { fileURLToPath } from 'node:url';

const base = {
  // The path is absolute, because Jest resolves a project's relative `rootDir` against the working directory.
  rootDir: fileURLToPath(new URL('..', import.meta.url)),
  testEnvironment: 'node',
  extensionsToTreatAsEsm: ['.ts'],
  moduleNameMapper: { '^(\\.{1,2}/.*)\\.js$': '$1' },
  transform: {
    '^.+\\.ts$': [
      '@swc/jest',
      {
        jsc: {
          target: 'es2022',
          parser: { syntax: 'typescript', decorators: true },
          transform: { legacyDecorator: true, decoratorMetadata: true },
          keepClassNames: true,
        },
        module: { type: 'es6' },
        sourceMaps: 'inline',
      },
    ],
  },
};
const withServices = { globalSetup: '<rootDir>/test/support/global_setup.mjs' };
const UNIT = '\\.unit\\.spec\\.ts$';

export default {
  testTimeout: 90_000, // only meant to catch hangs: a busy machine can be three times slower
  testSequencer: fileURLToPath(new URL('support/run_slow_suites_first.mjs', import.meta.url)),
  projects: [
    { ...base, displayName: 'unit', testMatch: ['<rootDir>/test/**/*.unit.spec.ts'] },
    {
      ...base,
      ...withServices,
      displayName: 'local_servers',
      testMatch: ['<rootDir>/test/local_servers/**/*.spec.ts'],
    },
    {
      ...base,
      ...withServices,
      displayName: 'integration',
      testMatch: ['<rootDir>/test/**/*.spec.ts'],
      testPathIgnorePatterns: ['/node_modules/', UNIT, '/test/local_servers/'],
    },
  ],
};
