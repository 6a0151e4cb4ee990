/** The package entry point `sidelane/lossy`. */
import './lossy.needs.js';

export { LossyModule } from '../jobs/lossy/lossy.module.js';
