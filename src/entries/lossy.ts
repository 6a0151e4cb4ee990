/** The package entry point `sidelane/lossy`. */
import './lossy.dependency_check.js';

export { LossyModule } from '../jobs/lossy/lossy.module.js';
