/** What a change will do, point by point, and what has to be ticked before it. */
import type { ReactNode } from 'react';
import { Icon } from '../components/icon.js';
import type { Check } from '../messages/retry.js';

export const Checks = ({ checks }: { checks: readonly Check[] }): ReactNode => (
  <ul className="checks">
    {checks.map(({ icon, careful, text, confirm }) => (
      <li key={text} className={careful ? 'careful' : undefined}>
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
