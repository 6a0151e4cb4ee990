/** Script of the static runbook page. It only applies the saved light or dark theme. */
import './styles/runbook.css';

try {
  const theme = localStorage.getItem('sidelane.theme');
  if (theme) document.documentElement.dataset['theme'] = theme;
} catch {
  // Storage may be disabled. The system theme applies in that case.
}
