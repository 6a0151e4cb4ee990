// Detects changes to the source files. Some editors save a file by replacing it, which breaks a watcher on that file.
// So this module watches the folders instead.
//
// The usual tools do not work here:
// - `node --watch` detects only the first time that a file is replaced.
// - If you save twice, `tsx watch` kills a pod that is still releasing its leases.
import { readdirSync, watch } from 'node:fs';
import { join } from 'node:path';

/** Git or a formatter can change many files in quick succession. This delay combines the changes into one restart. */
const DEBOUNCE_MS = 150;

const foldersIn = (root: string): string[] => [
  root,
  ...readdirSync(root, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map((entry) => join(entry.parentPath, entry.name)),
];

/** Waits for the next burst of changes and resolves with the path of the last changed file. */
export function nextChange(roots: readonly string[]): Promise<string> {
  return new Promise((resolve) => {
    let debounceTimer: NodeJS.Timeout | undefined;
    const watchers = roots.flatMap(foldersIn).map((folder) =>
      watch(folder, { persistent: false }, (_, name) => {
        if (!name || !/\.(tsx?|css|html)$/.test(name)) return;
        clearTimeout(debounceTimer);
        debounceTimer = setTimeout(() => {
          for (const watcher of watchers) watcher.close();
          resolve(join(folder, name));
        }, DEBOUNCE_MS);
      }),
    );
  });
}
