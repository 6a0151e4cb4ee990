/** The package entry point `sidelane/testing`. */
import './testing.peers.js';

export * from '../testing/index.js';
