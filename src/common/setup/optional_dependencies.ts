/**
 * Loads optional peer dependencies on first use. If a package is missing, the error names the feature that needs it and
 * the install command.
 */
import { createRequire } from 'node:module';
import { BootError, fieldOf } from '../errors.js';

// `__filename` exists in the built package, but not in this project's tests, which run the sources as ES modules.
const load = createRequire(typeof __filename === 'string' ? __filename : `${process.cwd()}/src`);

const loaded = new Map<string, unknown>();

export function loadPackage<Package>(name: string, feature: string): Package {
  if (!loaded.has(name)) {
    needPackages(feature, [name]);
    loaded.set(name, load(name));
  }
  return loaded.get(name) as Package;
}

/** Throws `package_missing` if any of the packages is not installed. */
export function needPackages(feature: string, names: readonly string[]): void {
  const missing = names.filter((name) => !isInstalled(name));
  if (missing.length === 0) return;
  const message = `${feature} needs ${missing.join(' and ')}, which you must install separately: npm install ${missing.join(' ')}`;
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
