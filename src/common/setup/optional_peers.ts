/**
 * Packages that only some hosts need. They are optional peers of this one: loaded where they are used, and where one is
 * not installed the error says what needs it and how to get it.
 */
import { createRequire } from 'node:module';
import { BootError, fieldOf } from '../errors.js';

// The sources are ES modules, which have no `__filename`: they run in this project's own tests only.
const load = createRequire(typeof __filename === 'string' ? __filename : `${process.cwd()}/src`);

const loaded = new Map<string, unknown>();

export function loadPackage<Package>(name: string, user: string): Package {
  if (!loaded.has(name)) {
    needPackages(user, [name]);
    loaded.set(name, load(name));
  }
  return loaded.get(name) as Package;
}

/** Throws `package_missing`. */
export function needPackages(user: string, names: readonly string[]): void {
  const missing = names.filter((name) => !isInstalled(name));
  if (missing.length === 0) return;
  const message = `${user} needs ${missing.join(' and ')}, which Sidelane does not bring along: npm install ${missing.join(' ')}`;
  throw new BootError('package_missing', message, missing[0]);
}

function isInstalled(name: string): boolean {
  try {
    load.resolve(name);
    return true;
  } catch (error) {
    if (fieldOf(error, 'code') === 'MODULE_NOT_FOUND') return false;
    throw error;
  }
}
