import { needPackages } from '../common/setup/optional_dependencies.js';

needPackages('sidelane/metrics', ['prom-client']);
