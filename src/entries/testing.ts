/** The package entry point `sidelane/testing`. */
import './testing.needs.js';

export * from '../testing/index.js';
