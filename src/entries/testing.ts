/** The package entry point `sidelane/testing`. */
import './testing.dependency_check.js';

export * from '../testing/index.js';
