import { needPackages } from '../common/setup/optional_peers.js';

needPackages('sidelane/testing', ['@nestjs/testing']);
