/** The box before a job or a group. People who may do nothing with it have none. */
import type { ReactNode } from 'react';
import type { Job } from '../../../../admin/contract/index.js';
import { useMay } from '../../api/session.js';
import { pickOf, toggle, useSelection, type Pick as Picked } from '../../state/selection.js';

interface BoxProps {
  pick: Picked;
  covered?: (id: string) => boolean;
  /** A group that holds it is selected, and so is it. */
  off?: boolean;
  /** Stands beside the box. */
  children?: ReactNode;
}

export function PickBox({ pick, covered, off, children }: BoxProps): ReactNode {
  const selected = useSelection().some(({ id }) => id === pick.id);
  const box = (
    <input
      type="checkbox"
      aria-label={children ? undefined : `Select ${pick.name}`}
      checked={selected || off === true}
      disabled={off}
      onChange={() => toggle(pick, covered)}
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

export function PickJob({ job, seen_at, off }: { job: Job; seen_at: number; off?: boolean }): ReactNode {
  const { _id, key, target, status } = job;
  const may = useMay(status === 'PENDING' ? 'admin' : 'operate');
  const name = `${key ?? _id} in ${target}`;
  return may && <PickBox pick={pickOf(job, name, seen_at)} off={off} />;
}
