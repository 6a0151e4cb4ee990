/** Entry point. Starts the first API requests while the rest of the JavaScript is still loading. */
import { prefetch } from './api/response_cache.js';
import { signIn } from './api/session.js';
import './styles/theme_and_base.css';
import './styles/header.css';
import './styles/components.css';
import './styles/overview.css';
import './styles/jobs.css';
import './styles/pages.css';
import './styles/dialogs.css';
import './styles/narrow_screens.css';

void signIn();
prefetch('overview');
void import('./mount_react_root.js').then(({ renderApp }) => renderApp());
