// Collects the names of exports, methods and events. The API report covers their signatures.
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fact, leaves, pkg, require, root } from './collected_api.mjs';

const declarations = (path) => readFileSync(path, 'utf8').replace(/\/\*[\s\S]*?\*\//g, '');
function declaredNames(path) {
  const text = declarations(path);
  return [
    ...[...text.matchAll(/^export (?:type )?\{([^}]*)\}/gm)].flatMap((m) =>
      m[1].split(',').map((name) => name.trim().split(/\s+/).at(-1)),
    ),
    ...[
      ...text.matchAll(/^export (?:declare )?(?:abstract )?(?:class|interface|type|const|function|enum) (\w+)/gm),
    ].map((m) => m[1]),
    ...[...text.matchAll(/^export (?:type )?\* from '(.*)\.js'/gm)].flatMap((m) =>
      declaredNames(join(dirname(path), `${m[1]}.d.ts`)),
    ),
  ].filter(Boolean);
}
const allTypes = readdirSync(join(root, 'dist'), { recursive: true })
  .filter((name) => name.endsWith('.d.ts'))
  .map((name) => declarations(join(root, 'dist', name)))
  .join('\n');
const NEST_HOOK = /^(constructor|onModule(Init|Destroy)|(on|before)Application(Bootstrap|Shutdown)|configure)$/;
function declaredMembers(name) {
  const [, head = '', body = ''] =
    new RegExp(`^(?:export )?declare (?:abstract )?class ${name}\\b(.*)\\{\\n([\\s\\S]*?)^\\}`, 'm').exec(allTypes) ??
    [];
  const own = [...body.matchAll(/^ {4}(?:get )?(\w+)[<(]/gm)]
    .map((m) => m[1])
    .filter((member) => !NEST_HOOK.test(member));
  const parent = /^ extends (\w+)/.exec(head)?.[1];
  return parent ? [...own, ...declaredMembers(parent)] : own;
}

/** The exports of all entry points of the package. */
export const sidelane = {};
for (const [path, { types }] of Object.entries(pkg.exports)) {
  const entry = `sidelane${path.slice(1)}`;
  if (!types) continue;
  const imported = await import(entry);
  const required = require(entry);
  Object.assign(sidelane, required);
  for (const name of declaredNames(join(root, types))) {
    const value = required[name];
    fact('types', `${entry} ${name}`);
    if (value !== undefined && name in imported) fact('exports', `${entry} ${name}: ${typeof value}`);
    for (const member of declaredMembers(name))
      if (!value || member in value.prototype) fact('methods', `${name}#${member}`);
    for (const member of ['forRoot', 'forRootAsync']) if (value?.[member]) fact('methods', `${name}.${member}`);
    if (value?.constructor === Object && /^[A-Z][a-z]/.test(name))
      for (const line of leaves(value, name)) fact('constants', line);
  }
}
const eventTypes = /^export type JobsEvent =[\s\S]*?^export /m.exec(allTypes)?.[0] ?? '';
for (const [, type] of eventTypes.matchAll(/\btype: '(\w+)'/g)) fact('events', type);
