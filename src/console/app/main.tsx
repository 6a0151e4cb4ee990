/** Entry point. Starts the first API requests while the rest of the JavaScript is still loading. */
import { prefetch } from './api/answers.js';
import { signIn } from './api/session.js';
import './styles/tokens.css';
import './styles/frame.css';
import './styles/parts.css';
import './styles/overview.css';
import './styles/jobs.css';
import './styles/lists.css';
import './styles/dialogs.css';
import './styles/narrow.css';

void signIn();
prefetch('overview');
void import('./page.js').then(({ renderApp: showPage }) => showPage());
