import { needPackages } from '../common/setup/optional_peers.js';

needPackages('sidelane/lossy', ['@nestjs/bull', 'bull', 'ioredis']);
