import { createRoot } from 'react-dom/client';
import { App } from './app.js';
import { listenToKeys } from './state/keyboard_shortcuts.js';

export function renderApp(): void {
  listenToKeys();
  createRoot(document.getElementById('root')!).render(<App />);
}
