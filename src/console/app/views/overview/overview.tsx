/** For whom is woken at three: does anything need me, what, since when, and does the rest move? */
import type { ReactNode } from 'react';
import { useNeeded } from '../../api/answers.js';
import type { Overview as OverviewData } from '../../../../admin/contract/index.js';
import { useHeld } from '../../components/held.js';
import { CopyButton, Failed, Nothing, PageHead } from '../../components/small.js';
import { settings } from '../../settings.js';
import { useTimes } from '../../state/times.js';
import { marksOf } from '../../messages/bins.js';
import { exactly } from '../../messages/numbers.js';
import { overviewForChat, overviewLead, overviewTitle } from '../../messages/overview.js';
import { Backlog } from './backlog.js';
import { Handled, Needs, matterId } from './matters.js';
import { Partitions, Pods } from './pods.js';
import { Runs } from './runs.js';

const EVERY_MS = 5_000;

export function Overview(): ReactNode {
  const times = useTimes();
  const answer = useNeeded<OverviewData>('overview', { topics: ['jobs', 'dead', 'changes'], every_ms: EVERY_MS });
  const { data, error, at } = answer;
  // Only the list is held back: a headline that is old by now would send somebody back to sleep.
  const list = useHeld(answer, {
    path: 'overview',
    rows: ({ needs }) => needs.map(matterId),
    total: ({ needs }) => exactly(needs.length),
  });
  if (!data || !list.data) return <Failed error={error} />;
  if (data.targets.length === 0 && data.pods.length === 0) return <First />;
  const { targets, pods, partitions } = data;
  const { needs, handled } = list.data;
  return (
    <>
      <PageHead
        title={overviewTitle(data.needs.length)}
        lead={
          <>
            {overviewLead(data, times, at)}{' '}
            {data.needs.length > 0 && (
              <CopyButton text={() => overviewForChat(data, times, settings.environment)}>Copy for the chat</CopyButton>
            )}
          </>
        }
      />
      {list.line}
      <div className={needs.length > 0 && handled.length > 0 ? 'split' : undefined} ref={list.region}>
        {needs.length > 0 && <Needs matters={needs} />}
        {handled.length > 0 && <Handled matters={handled} />}
      </div>
      <Runs marks={marksOf(data, times.now)} />
      <div className="halves">
        <Backlog targets={targets} />
        <Pods pods={pods} />
      </div>
      <Partitions partitions={partitions} pods={pods} />
    </>
  );
}

const First = (): ReactNode => (
  <Nothing title="No job has come by yet.">
    <p>
      Targets show up here when the first pod that registers them has started, jobs with the first transaction that
      enqueues one.
    </p>
    <p>
      <code>{"await sideEffect.enqueue('orders:announce', { no }, { key: no }, tx)"}</code>
    </p>
  </Nothing>
);
