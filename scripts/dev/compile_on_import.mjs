// Node module hooks that resolve relative `.js` imports to their `.ts` sources and compile them with SWC.
import { transformFile } from '@swc/core';
import { fileURLToPath } from 'node:url';

const OPTIONS = {
  swcrc: false,
  jsc: {
    target: 'es2022',
    parser: { syntax: 'typescript', decorators: true },
    transform: { legacyDecorator: true, decoratorMetadata: true },
    keepClassNames: true,
  },
  module: { type: 'es6' },
  sourceMaps: 'inline',
};

export function resolve(specifier, context, nextResolve) {
  const isSourceImport = specifier.startsWith('.') && context.parentURL?.endsWith('.ts');
  return nextResolve(isSourceImport ? specifier.replace(/\.js$/, '.ts') : specifier, context);
}

export async function load(url, context, nextLoad) {
  if (!url.endsWith('.ts')) return nextLoad(url, context);
  const { code } = await transformFile(fileURLToPath(url), OPTIONS).catch(throwSyntaxError);
  return { format: 'module', source: code, shortCircuit: true };
}

/** Rethrows a compile error without SWC's internal backtrace. */
function throwSyntaxError(error) {
  throw new SyntaxError(String(error.message).split('\n\nCaused by')[0].trim());
}
