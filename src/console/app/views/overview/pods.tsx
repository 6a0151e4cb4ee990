/** The pod list and partition map. Each pod gets a letter that identifies its partitions on the map. */
import { useState, type ReactNode } from 'react';
import type { Overview, PodSummary } from '../../../../admin/contract/index.js';
import { ActionButton } from '../../components/basic_components.js';
import { useTimes } from '../../state/use_time_formatter.js';
import { openDialog } from '../../state/active_dialog.js';
import { podName } from '../../ui_text/pods.js';
import { plural } from '../../ui_text/numbers.js';
import { msOf } from '../../ui_text/dates_and_durations.js';

const SHADES = 5;

/** Sorts live pods first, then by id. */
const byName = (a: PodSummary, b: PodSummary): number => Number(b.live) - Number(a.live) || (a.pod < b.pod ? -1 : 1);

/** Assigns each pod a shade and a letter: `a` to `z`, then `aa`, `ab` and so on. */
function assignBadges(pods: readonly PodSummary[]): Map<string, { letter: string; shade: string }> {
  const text = (i: number): string =>
    i < 26 ? String.fromCharCode(97 + i) : `${text(Math.floor(i / 26) - 1)}${text(i % 26)}`;
  const ids = pods.toSorted(byName).map(({ pod }) => pod);
  return new Map(ids.map((id, i) => [id, { letter: text(i), shade: `shade-${i % SHADES}` }]));
}

export function Pods({ pods }: { pods: readonly PodSummary[] }): ReactNode {
  const badges = assignBadges(pods);
  return (
    <section className="pods">
      <h2>Pods</h2>
      {pods.length === 0 && <p className="muted">No live pods.</p>}
      <ul>
        {pods.toSorted(byName).map((pod) => (
          <PodRow key={pod.pod} pod={pod} {...badges.get(pod.pod)!} />
        ))}
      </ul>
    </section>
  );
}

function PodRow({
  pod: { pod, live, heartbeat_at, partitions, running, quiet },
  letter,
  shade,
}: {
  pod: PodSummary;
  letter: string;
  shade: string;
}): ReactNode {
  const times = useTimes();
  const heartbeat = <span className="muted">{times.relative(Math.min(times.now, msOf(heartbeat_at)))}</span>;
  const name = <code title={pod}>{podName(pod)}</code>;
  if (!live) {
    return (
      <li className="gone">
        <b className="pod-letter">{letter}</b> {name}
        <span className="wide">last heartbeat {times.date(heartbeat_at)}</span>
        {heartbeat}
      </li>
    );
  }
  return (
    <li>
      <b className={`pod-letter ${shade}`}>{letter}</b> {name}
      <span>{quiet ? 'draining' : plural(partitions, 'partition')}</span>
      <span>{plural(running, 'long job')}</span>
      {heartbeat}
      <ActionButton variant="quiet" onClick={() => openDialog({ kind: quiet ? 'pod_undrain' : 'pod_drain', pod })}>
        {quiet ? 'Undrain…' : 'Drain…'}
      </ActionButton>
    </li>
  );
}

export function Partitions({ partitions, pods }: Pick<Overview, 'partitions' | 'pods'>): ReactNode {
  const [hoveredPod, setHoveredPod] = useState<string | null>();
  if (partitions.length === 0) return null;
  const badges = assignBadges(pods);
  const unowned = partitions.filter(({ pod }) => pod === null).length;
  const served = unowned === 0 ? `all ${partitions.length} assigned` : <b>{unowned} without an owner</b>;
  return (
    <section className="partitions">
      <h2>Partitions</h2>
      <p>{served}; a dot marks jobs in flight</p>
      <ol aria-hidden="true" onPointerLeave={() => setHoveredPod(undefined)}>
        {partitions.map(({ partition, pod, sending }) => {
          const badge = pod === null ? undefined : badges.get(pod);
          const dimmed = hoveredPod !== undefined && hoveredPod !== pod;
          const kind = [
            badge?.shade ?? (pod === null ? 'unowned' : 'shade-0'),
            sending > 0 && 'sending',
            dimmed && 'dimmed',
          ];
          return (
            <li
              key={partition}
              className={kind.filter(Boolean).join(' ')}
              title={`Partition ${partition}: ${pod === null ? 'no owner' : podName(pod)}`}
              onPointerEnter={() => setHoveredPod(pod)}
            >
              {badge?.letter}
            </li>
          );
        })}
      </ol>
    </section>
  );
}
