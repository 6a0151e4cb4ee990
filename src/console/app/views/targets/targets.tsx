/** The target list, with each target's state, backlog and throughput. */
import type { ReactNode } from 'react';
import { useNeeded } from '../../api/answers.js';
import type { List, Target } from '../../../../admin/contract/index.js';
import { Icon } from '../../components/icon.js';
import { Row, Table } from '../../components/table.js';
import { WhatToDo } from '../../components/what_to_do.js';
import { Change, Failed, PageHead } from '../../components/small.js';
import { useTimes } from '../../state/times.js';
import { jobsLink, targetLink } from '../../state/links.js';
import { ask } from '../../state/question.js';
import { countText, type Amount, numberOf } from '../../messages/numbers.js';
import { stateOf, targetKind, targetsLead, targetState, targetsTitle, troubleOf } from '../../messages/targets.js';
import { msOf, span } from '../../messages/times.js';
import { HeldKeys } from './held_keys.js';

/**
 * Sort order: paused or unregistered targets, targets with dead jobs, other targets, and last the schedules' targets.
 */
const rank = (target: Target): number =>
  stateOf(target) !== 'open' ? 0 : target.counts.DEAD.count > 0 ? 1 : target.name.startsWith('schedule:') ? 3 : 2;

export function Targets(): ReactNode {
  const { data, error } = useNeeded<List<Target>>('targets', { topics: ['dead', 'changes'], every_ms: 10_000 });
  if (!data) return <Failed error={error} />;
  const targets = data.data.toSorted((a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name));
  return (
    <>
      <PageHead title={targetsTitle(targets)} lead={targetsLead(targets)} />
      {targets.length > 0 && (
        <Table name="targets" heads={['Target', 'State', 'Waiting', 'Max wait', 'Dead', 'Per hour', '']}>
          {targets.map((target) => (
            <TargetRow key={target.name} target={target} />
          ))}
        </Table>
      )}
      <HeldKeys />
    </>
  );
}

/** Renders a count. Zero is grey and has no link. */
const countCell = (amount: Amount, href?: string, kind?: string): ReactNode => {
  if (numberOf(amount) === 0) return <small>0</small>;
  return href ? (
    <a className={kind} href={href}>
      {countText(amount)}
    </a>
  ) : (
    countText(amount)
  );
};

function TargetRow({ target }: { target: Target }): ReactNode {
  const times = useTimes();
  const { name, counts, oldest_due_at, last_hour } = target;
  const { paused: isPaused, text, note } = targetState(target, times);
  return (
    <Row
      kind={stateOf(target)}
      href={targetLink(name)}
      cells={[
        <>
          <a className="key" href={targetLink(name)}>
            {name}
          </a>{' '}
          <small>{targetKind(target)}</small>
        </>,
        <>
          <p>
            {isPaused && <Icon name="paused" />}
            {text}
          </p>
          {note && (
            <small>
              {note}. <WhatToDo about={troubleOf(target)} of={name} />
            </small>
          )}
        </>,
        countCell(counts.PENDING, jobsLink({ status: 'PENDING', target: name })),
        oldest_due_at && span(Math.max(0, times.now - msOf(oldest_due_at))),
        countCell(counts.DEAD, jobsLink({ status: 'DEAD', target: name }), 'dead-count'),
        countCell(last_hour.succeeded),
        <Switch target={target} />,
      ]}
    />
  );
}

export const Switch = ({
  target: { name, state },
  variant = 'quiet',
}: {
  target: Target;
  variant?: 'quiet' | '';
}): ReactNode =>
  state === 'paused' ? (
    <Change onClick={() => ask({ kind: 'resume', target: name })}>Resume…</Change>
  ) : (
    <Change variant={variant} onClick={() => ask({ kind: 'pause', target: name })}>
      Pause…
    </Change>
  );
