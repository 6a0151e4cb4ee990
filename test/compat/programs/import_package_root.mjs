// Imports the package's root entry point and prints two lists. The first has the optional peer dependencies that the
// import loaded. The second has the exports whose value differs between the root and a subpath such as
// `sidelane/kafka`.
import { createRequire } from 'node:module';
import * as root from 'sidelane';

const require = createRequire(import.meta.url);
const loadedPeers = Object.keys(require('sidelane/package.json').peerDependenciesMeta).filter((name) =>
  Object.keys(require.cache).some((path) => path.includes(`/node_modules/${name}/`)),
);
const differentExports = ['kafka', 'metrics', 'schedules']
  .flatMap((entry) => Object.entries(require(`sidelane/${entry}`)))
  .filter(([name, value]) => name in root && Reflect.get(root, name) !== value)
  .map(([name]) => name);
console.log(JSON.stringify({ loadedPeers, differentExports }));
