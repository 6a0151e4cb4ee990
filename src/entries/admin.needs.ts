import { needPackages } from '../common/setup/optional_peers.js';

needPackages('sidelane/admin', ['@nestjs/swagger', 'class-validator', 'class-transformer']);
