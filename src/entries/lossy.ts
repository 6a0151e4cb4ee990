/** The package entry point `sidelane/lossy`. */
import './lossy.peers.js';

export { LossyModule } from '../jobs/lossy/lossy.module.js';
