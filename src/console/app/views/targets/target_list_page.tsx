/** The target list, with each target's state, backlog and throughput. */
import type { ReactNode } from 'react';
import { useSuspenseQuery } from '../../api/response_cache.js';
import type { List, Target } from '../../../../admin/contract/index.js';
import { Icon } from '../../components/icon.js';
import { Row, Table } from '../../components/table.js';
import { RunbookLink } from '../../components/runbook_link.js';
import { ActionButton, LoadingOrError, PageHead } from '../../components/basic_components.js';
import { useTimes } from '../../state/use_time_formatter.js';
import { jobsLink, targetLink } from '../../state/view_urls.js';
import { openDialog } from '../../state/active_dialog.js';
import { countText, type Amount, numberOf } from '../../ui_text/numbers.js';
import {
  stateOf,
  targetKind,
  targetsLead,
  targetState,
  targetsTitle,
  targetRunbookTopic,
} from '../../ui_text/targets.js';
import { msOf, formatDuration } from '../../ui_text/dates_and_durations.js';
import { BlockedKeyList } from './blocked_keys.js';

/**
 * Sorts the targets in this order:
 * 1. Paused or unregistered targets
 * 2. Targets with dead jobs
 * 3. Other targets of the application
 * 4. Targets that run schedules
 */
const rank = (target: Target): number =>
  stateOf(target) !== 'open' ? 0 : target.counts.DEAD.count > 0 ? 1 : target.name.startsWith('schedule:') ? 3 : 2;

export function Targets(): ReactNode {
  const { data, error } = useSuspenseQuery<List<Target>>('targets', { topics: ['dead', 'changes'], every_ms: 10_000 });
  if (!data) return <LoadingOrError error={error} />;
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
      <BlockedKeyList />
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
              {note}. <RunbookLink about={targetRunbookTopic(target)} of={name} />
            </small>
          )}
        </>,
        countCell(counts.PENDING, jobsLink({ status: 'PENDING', target: name })),
        oldest_due_at && formatDuration(Math.max(0, times.now - msOf(oldest_due_at))),
        countCell(counts.DEAD, jobsLink({ status: 'DEAD', target: name }), 'dead-count'),
        countCell(last_hour.succeeded),
        <PauseResumeButton target={target} />,
      ]}
    />
  );
}

export const PauseResumeButton = ({
  target: { name, state },
  variant = 'quiet',
}: {
  target: Target;
  variant?: 'quiet' | '';
}): ReactNode =>
  state === 'paused' ? (
    <ActionButton onClick={() => openDialog({ kind: 'resume', target: name })}>Resume…</ActionButton>
  ) : (
    <ActionButton variant={variant} onClick={() => openDialog({ kind: 'pause', target: name })}>
      Pause…
    </ActionButton>
  );
