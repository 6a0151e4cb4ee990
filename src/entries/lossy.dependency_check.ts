import { needPackages } from '../common/setup/optional_dependencies.js';

needPackages('sidelane/lossy', ['@nestjs/bull', 'bull', 'ioredis']);
