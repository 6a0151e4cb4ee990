/**
 * The quick install test for `npm test`: one application on the current Node version. install_all_apps.spec.ts covers
 * the other applications.
 */
import { it } from '@jest/globals';
import { expectAppToWork, createTempFolder } from './build_sample_app.js';
import { packTarball } from './pack_for_install.js';

const folder = createTempFolder();

it("an application installs the tarball, runs the README's first job and tests it", async () => {
  await expectAppToWork(folder, 'nest11-esm', await packTarball(folder));
}, 300_000);
