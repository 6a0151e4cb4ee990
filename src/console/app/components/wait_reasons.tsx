/** Shows the number of waiting jobs for each wait reason. */
import type { ReactNode } from 'react';
import type { WaitReasonCounts } from '../../../admin/contract/index.js';
import { waitReasonLabels } from '../ui_text/job_lists.js';
import { countText } from '../ui_text/numbers.js';
import { Icon } from './icon.js';

export const WaitReasonTotals = ({
  reasons,
  target,
}: {
  reasons: Partial<WaitReasonCounts>;
  target?: string;
}): ReactNode => (
  <ul className="reasons">
    {waitReasonLabels(reasons, target).map(({ reason, icon, count, text }) => (
      <li key={reason}>
        <Icon name={icon} />
        <b>{countText(count)}</b> {text}
      </li>
    ))}
  </ul>
);
