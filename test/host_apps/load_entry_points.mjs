// Loads every entry point of the package with both `import` and `require`. Both must return the same objects, or an
// application could run two copies of the engine.
import { createRequire } from 'node:module';

const require = createRequire(import.meta.url);
const { exports } = require('sidelane/package.json');
for (const path of Object.keys(exports).filter((name) => !name.endsWith('.json'))) {
  const name = `sidelane${path.slice(1)}`;
  try {
    const [imported, required] = [await import(name), require(name)];
    const names = Object.keys(required);
    const same = names.length > 0 && names.every((each) => imported[each] === required[each]);
    console.log(`${name}: ${same ? 'ok' : 'no exports, or import and require differ'}`);
  } catch (error) {
    console.log(`${name}: ${error.message}`);
  }
}
