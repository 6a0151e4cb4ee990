/** The target detail page: state, run chart, waiting jobs and settings. */
import type { ReactNode } from 'react';
import { useNeeded } from '../../api/answers.js';
import type { TargetDetail } from '../../../../admin/contract/index.js';
import { Reasons } from '../../components/reasons.js';
import { Failed, Nothing, PageHead } from '../../components/small.js';
import { WhatToDo } from '../../components/what_to_do.js';
import { useTimes } from '../../state/times.js';
import { jobsLink } from '../../state/links.js';
import { podName } from '../../messages/pods.js';
import { listed, plural, verb } from '../../messages/numbers.js';
import { settingsWords, targetKind, targetLead, targetTitle, troubleOf } from '../../messages/targets.js';
import { Runs } from '../overview/runs.js';
import { HeldKeys } from './held_keys.js';
import { Switch } from './targets.js';

export function TargetView({ name }: { name: string }): ReactNode {
  const times = useTimes();
  const path = `targets/${encodeURIComponent(name)}`;
  const { data: target, error } = useNeeded<TargetDetail>(path, { topics: ['dead', 'changes'], every_ms: 5_000 });
  if (error?.status === 404) {
    return (
      <Nothing title="Target not found.">
        <p>
          No pod has registered {name}, and it has no jobs. <a href="#/targets">All targets</a>
        </p>
      </Nothing>
    );
  }
  if (!target) return <Failed error={error} />;
  const { counts, settings, pods } = target;
  const hasIssue = target.state === 'paused' || !target.known;
  const lead = (
    <>
      {targetLead(target, times)} {hasIssue && <WhatToDo about={troubleOf(target)} of={name} />}
    </>
  );
  return (
    <>
      <nav className="crumbs" aria-label="List">
        <a href="#/targets">All targets</a>
      </nav>
      <PageHead title={targetTitle(target)} lead={lead}>
        <div className="actions">
          <Switch target={target} variant="" />
          {counts.DEAD.count > 0 && (
            <a className="button" href={jobsLink({ status: 'DEAD', target: name })}>
              View {plural(counts.DEAD, 'dead job')}
            </a>
          )}
        </div>
      </PageHead>
      <Runs target={name} />
      <div className="halves">
        <section className="details">
          <h2>Waiting jobs</h2>
          {counts.PENDING.count === 0 && <p className="muted">None.</p>}
          <Reasons reasons={target.wait_reasons} target={name} />
          {counts.PENDING.count > 0 && (
            <a href={jobsLink({ status: 'PENDING', target: name })}>{verb(counts.PENDING, 'View job', 'View jobs')}</a>
          )}
        </section>
        <section className="details">
          <h2>Settings</h2>
          <dl>
            {settings &&
              settingsWords(settings).map(([label, value]) => (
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
              <dd>{pods.length === 0 ? 'no live pod' : listed(pods.map(podName))}</dd>
            </div>
          </dl>
        </section>
      </div>
      <HeldKeys target={name} />
    </>
  );
}
