/** class-validator and class-transformer, which only hosts with classes as payload schemas have to install. */
import type * as classTransformer from 'class-transformer';
import type * as classValidator from 'class-validator';
import { loadPackage } from '../../common/setup/optional_peers.js';

const USER = 'a class as payload schema';

export const validator = () => loadPackage<typeof classValidator>('class-validator', USER);
export const transformer = () => loadPackage<typeof classTransformer>('class-transformer', USER);
