/** Lists the consequences of an action, with a required checkbox for each one that the user must acknowledge. */
import type { ReactNode } from 'react';
import { Icon } from '../components/icon.js';
import type { Check } from '../ui_text/retry_jobs.js';

export const Checks = ({ checks }: { checks: readonly Check[] }): ReactNode => (
  <ul className="checks">
    {checks.map(({ icon, warning, text, confirm }) => (
      <li key={text} className={warning ? 'warning' : undefined}>
        <Icon name={icon} />
        <span>{text}</span>
        {confirm && (
          <label>
            <input type="checkbox" required /> {confirm}
          </label>
        )}
      </li>
    ))}
  </ul>
);
