/** The package entry point `sidelane/console`. */
export { ConsoleModule } from '../console/console.module.js';
export type { ConsoleModuleOptions } from '../console/console.options.js';
