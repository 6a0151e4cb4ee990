/** Pods and what each serves. A pod has a letter, so that its partitions can be told from those of others. */
import { useState, type ReactNode } from 'react';
import type { Overview, Pod } from '../../../../admin/contract/index.js';
import { Change } from '../../components/small.js';
import { useTimes } from '../../state/times.js';
import { ask } from '../../state/question.js';
import { podName } from '../../messages/pods.js';
import { plural } from '../../messages/numbers.js';
import { msOf } from '../../messages/times.js';

const SHADES = 5;

/** Those that are gone last. */
const byName = (a: Pod, b: Pod): number => Number(b.live) - Number(a.live) || (a.pod < b.pod ? -1 : 1);

/** `a` to `z`, then `aa`. */
function letters(pods: readonly Pod[]): Map<string, { letter: string; shade: string }> {
  const text = (i: number): string =>
    i < 26 ? String.fromCharCode(97 + i) : `${text(Math.floor(i / 26) - 1)}${text(i % 26)}`;
  const ids = pods.toSorted(byName).map(({ pod }) => pod);
  return new Map(ids.map((id, i) => [id, { letter: text(i), shade: `shade-${i % SHADES}` }]));
}

export function Pods({ pods }: { pods: readonly Pod[] }): ReactNode {
  const marks = letters(pods);
  return (
    <section className="pods">
      <h2>Pods</h2>
      {pods.length === 0 && <p className="soft">No pod is live.</p>}
      <ul>
        {pods.toSorted(byName).map((pod) => (
          <OnePod key={pod.pod} pod={pod} {...marks.get(pod.pod)!} />
        ))}
      </ul>
    </section>
  );
}

function OnePod({
  pod: { pod, live, heartbeat_at, partitions, running, quiet },
  letter,
  shade,
}: {
  pod: Pod;
  letter: string;
  shade: string;
}): ReactNode {
  const times = useTimes();
  const beat = <span className="soft">{times.away(Math.min(times.now, msOf(heartbeat_at)))}</span>;
  const name = <code title={pod}>{podName(pod)}</code>;
  if (!live) {
    return (
      <li className="gone">
        <b className="pod-letter">{letter}</b> {name}
        <span className="wide">silent since {times.date(heartbeat_at)}</span>
        {beat}
      </li>
    );
  }
  return (
    <li>
      <b className={`pod-letter ${shade}`}>{letter}</b> {name}
      <span>{quiet ? 'takes no new work' : plural(partitions, 'partition')}</span>
      <span>{plural(running, 'long job')}</span>
      {beat}
      <Change look="quiet" onClick={() => ask({ kind: quiet ? 'pod_wake' : 'pod_quiet', pod })}>
        {quiet ? 'Wake…' : 'Rest…'}
      </Change>
    </li>
  );
}

export function Partitions({ partitions, pods }: Pick<Overview, 'partitions' | 'pods'>): ReactNode {
  const [only, show] = useState<string | null>();
  if (partitions.length === 0) return null;
  const marks = letters(pods);
  const nobody = partitions.filter(({ pod }) => pod === null).length;
  const served = nobody === 0 ? `all ${partitions.length} served` : <b>{nobody} served by nobody</b>;
  return (
    <section className="partitions">
      <h2>Partitions</h2>
      <p>{served}; a dot is sending right now</p>
      <ol aria-hidden="true" onPointerLeave={() => show(undefined)}>
        {partitions.map(({ partition, pod, sending }) => {
          const mark = pod === null ? undefined : marks.get(pod);
          const away = only !== undefined && only !== pod;
          const kind = [mark?.shade ?? (pod === null ? 'nobody' : 'shade-0'), sending > 0 && 'sending', away && 'away'];
          return (
            <li
              key={partition}
              className={kind.filter(Boolean).join(' ')}
              title={`Partition ${partition}: ${pod === null ? 'nobody serves it' : podName(pod)}`}
              onPointerEnter={() => show(pod)}
            >
              {mark?.letter}
            </li>
          );
        })}
      </ol>
    </section>
  );
}
