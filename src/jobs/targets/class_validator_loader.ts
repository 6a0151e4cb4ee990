/** Lazily loads class-validator and class-transformer. They are required only if a payload schema is a class. */
import type * as classTransformer from 'class-transformer';
import type * as classValidator from 'class-validator';
import { loadPackage } from '../../common/setup/optional_dependencies.js';

const FEATURE = 'a class as payload schema';

export const validator = () => loadPackage<typeof classValidator>('class-validator', FEATURE);
export const transformer = () => loadPackage<typeof classTransformer>('class-transformer', FEATURE);
