/** One application on the current Node, for `npm test`. hosts.spec.ts covers the others. */
import { it } from '@jest/globals';
import { expectHostToWork, scratchFolder } from './host_app.js';
import { packTarball } from './sources.js';

const folder = scratchFolder();

it("an application installs the tarball, runs the README's first job and tests it", async () => {
  await expectHostToWork(folder, 'nest11-esm', await packTarball(folder));
}, 300_000);
