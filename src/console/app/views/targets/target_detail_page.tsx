/** The target detail page: state, run chart, waiting jobs and settings. */
import type { ReactNode } from 'react';
import { useSuspenseQuery } from '../../api/response_cache.js';
import type { TargetDetail } from '../../../../admin/contract/index.js';
import { WaitReasonTotals } from '../../components/wait_reasons.js';
import { LoadingOrError, EmptyState, PageHead } from '../../components/basic_components.js';
import { RunbookLink } from '../../components/runbook_link.js';
import { useTimes } from '../../state/use_time_formatter.js';
import { jobsLink } from '../../state/view_urls.js';
import { podName } from '../../ui_text/pods.js';
import { joinWithAnd, plural, singularOrPlural } from '../../ui_text/numbers.js';
import { describeSettings, targetKind, targetLead, targetTitle, targetRunbookTopic } from '../../ui_text/targets.js';
import { RunChart } from '../overview/recent_runs_chart.js';
import { BlockedKeyList } from './blocked_keys.js';
import { PauseResumeButton } from './target_list_page.js';

export function TargetView({ name }: { name: string }): ReactNode {
  const times = useTimes();
  const path = `targets/${encodeURIComponent(name)}`;
  const { data: target, error } = useSuspenseQuery<TargetDetail>(path, {
    topics: ['dead', 'changes'],
    every_ms: 5_000,
  });
  if (error?.status === 404) {
    return (
      <EmptyState title="Target not found.">
        <p>
          No pod has registered {name}, and it has no jobs. <a href="#/targets">All targets</a>
        </p>
      </EmptyState>
    );
  }
  if (!target) return <LoadingOrError error={error} />;
  const { counts, settings, pods } = target;
  const hasIssue = target.state === 'paused' || !target.known;
  const lead = (
    <>
      {targetLead(target, times)} {hasIssue && <RunbookLink about={targetRunbookTopic(target)} of={name} />}
    </>
  );
  return (
    <>
      <nav className="crumbs" aria-label="List">
        <a href="#/targets">All targets</a>
      </nav>
      <PageHead title={targetTitle(target)} lead={lead}>
        <div className="actions">
          <PauseResumeButton target={target} variant="" />
          {counts.DEAD.count > 0 && (
            <a className="button" href={jobsLink({ status: 'DEAD', target: name })}>
              View {plural(counts.DEAD, 'dead job')}
            </a>
          )}
        </div>
      </PageHead>
      <RunChart target={name} />
      <div className="halves">
        <section className="details">
          <h2>Waiting jobs</h2>
          {counts.PENDING.count === 0 && <p className="muted">None.</p>}
          <WaitReasonTotals reasons={target.wait_reasons} target={name} />
          {counts.PENDING.count > 0 && (
            <a href={jobsLink({ status: 'PENDING', target: name })}>
              {singularOrPlural(counts.PENDING, 'View job', 'View jobs')}
            </a>
          )}
        </section>
        <section className="details">
          <h2>Settings</h2>
          <dl>
            {settings &&
              describeSettings(settings).map(([label, value]) => (
                <div key={label}>
                  <dt>{label}</dt>
                  <dd>{value}</dd>
                </div>
              ))}
            <div>
              <dt>Lane, delivery</dt>
              <dd>{targetKind(target)}</dd>
            </div>
            <div>
              <dt>Registered on</dt>
              <dd>{pods.length === 0 ? 'no live pod' : joinWithAnd(pods.map(podName))}</dd>
            </div>
          </dl>
        </section>
      </div>
      <BlockedKeyList target={name} />
    </>
  );
}
