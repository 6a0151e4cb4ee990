/** The overview page for the on-call engineer: current issues, throughput, backlog, pods and partitions. */
import type { ReactNode } from 'react';
import { useSuspenseQuery } from '../../api/response_cache.js';
import type { Overview as OverviewData } from '../../../../admin/contract/index.js';
import { useStableList } from '../../components/deferred_list_updates.js';
import { CopyButton, LoadingOrError, EmptyState, PageHead } from '../../components/basic_components.js';
import { settings } from '../../settings_from_server.js';
import { useTimes } from '../../state/use_time_formatter.js';
import { chartAnnotations } from '../../ui_text/runs_chart_data.js';
import { exactly } from '../../ui_text/numbers.js';
import { overviewForChat, overviewLead, overviewTitle } from '../../ui_text/overview.js';
import { Backlog } from './backlog.js';
import { HandledIssues, OpenIssues, issueId } from './health_issues.js';
import { Partitions, Pods } from './pods.js';
import { RunChart } from './recent_runs_chart.js';

const POLL_MS = 5_000;

export function Overview(): ReactNode {
  const times = useTimes();
  const result = useSuspenseQuery<OverviewData>('overview', { topics: ['jobs', 'dead', 'changes'], every_ms: POLL_MS });
  const { data, error, at } = result;
  // While the issue list is hovered or focused, defer its updates so that its rows do not move. The page's headline
  // still updates, so the user does not miss a new issue.
  const list = useStableList(result, {
    path: 'overview',
    rows: ({ needs }) => needs.map(issueId),
    total: ({ needs }) => exactly(needs.length),
  });
  if (!data || !list.data) return <LoadingOrError error={error} />;
  if (data.targets.length === 0 && data.pods.length === 0) return <GettingStarted />;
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
              <CopyButton text={() => overviewForChat(data, times, settings.environment)}>Copy summary</CopyButton>
            )}
          </>
        }
      />
      {list.notice}
      <div className={needs.length > 0 && handled.length > 0 ? 'split' : undefined} ref={list.region}>
        {needs.length > 0 && <OpenIssues issues={needs} />}
        {handled.length > 0 && <HandledIssues issues={handled} />}
      </div>
      <RunChart annotations={chartAnnotations(data, times.now)} />
      <div className="halves">
        <Backlog targets={targets} />
        <Pods pods={pods} />
      </div>
      <Partitions partitions={partitions} pods={pods} />
    </>
  );
}

const GettingStarted = (): ReactNode => (
  <EmptyState title="No jobs yet.">
    <p>Targets appear here when a pod that registers them starts. Jobs appear when your application enqueues them.</p>
    <p>
      <code>{"await sideEffect.enqueue('orders:announce', { no }, { key: no }, tx)"}</code>
    </p>
  </EmptyState>
);
