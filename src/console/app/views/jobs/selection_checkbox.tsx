/** Checkboxes for selecting a job or a group. They are hidden from users whose role allows no action on the job. */
import type { ReactNode } from 'react';
import type { Job } from '../../../../admin/contract/index.js';
import { useHasRole } from '../../api/session.js';
import { toSelectionItem, toggle, useSelection, type SelectionItem } from '../../state/selected_jobs.js';

interface CheckboxProps {
  item: SelectionItem;
  covered?: (id: string) => boolean;
  /** True if the job belongs to a selected group. The checkbox is then checked and disabled. */
  inSelectedGroup?: boolean;
  /** Visible label of the checkbox. */
  children?: ReactNode;
}

export function SelectionCheckbox({ item, covered, inSelectedGroup, children }: CheckboxProps): ReactNode {
  const selected = useSelection().some(({ id }) => id === item.id);
  const box = (
    <input
      type="checkbox"
      aria-label={children ? undefined : `Select ${item.name}`}
      checked={selected || inSelectedGroup === true}
      disabled={inSelectedGroup}
      onChange={() => toggle(item, covered)}
    />
  );
  return children ? (
    <label>
      {box} {children}
    </label>
  ) : (
    box
  );
}

export function JobCheckbox({
  job,
  seen_at,
  inSelectedGroup,
}: {
  job: Job;
  seen_at: number;
  inSelectedGroup?: boolean;
}): ReactNode {
  const { _id, key, target, status } = job;
  const allowed = useHasRole(status === 'PENDING' ? 'admin' : 'operate');
  const name = `${key ?? _id} in ${target}`;
  return allowed && <SelectionCheckbox item={toSelectionItem(job, name, seen_at)} inSelectedGroup={inSelectedGroup} />;
}
