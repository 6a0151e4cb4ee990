// Watches the source files for changes. It watches folders instead of files, because some editors save by replacing the
// file, which breaks a file watcher. The usual tools do not fit: `node --watch` detects only the first save of that
// kind, and on a second save `tsx watch` kills a pod that is still releasing its leases.
import { readdirSync, watch } from 'node:fs';
import { join } from 'node:path';

/** A Git checkout or a formatter writes many files in quick succession, which should cause only one restart. */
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
