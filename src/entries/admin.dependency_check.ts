import { needPackages } from '../common/setup/optional_dependencies.js';

needPackages('sidelane/admin', ['@nestjs/swagger', 'class-validator', 'class-transformer']);
