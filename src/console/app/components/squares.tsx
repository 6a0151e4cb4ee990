/** The last runs of a schedule, newest on the right. Shape and height say it as well as the colour. */
import type { ReactNode } from 'react';
import type { SlotRun } from '../../../admin/contract/index.js';
import { useTimes } from '../state/times.js';
import { listed } from '../messages/numbers.js';

const SHOWN = 28;
const WORDS = { success: 'well', failure: 'failed', skipped: 'left out' } as const;

export function Squares({ runs, running = false }: { runs: readonly SlotRun[]; running?: boolean }): ReactNode {
  const times = useTimes();
  const count = (result: SlotRun['result']): number => runs.filter((run) => run.result === result).length;
  const bad = (['failure', 'skipped'] as const).flatMap((result) =>
    count(result) > 0 ? [`${count(result)} ${WORDS[result]}`] : [],
  );
  const label =
    runs.length === 0 ? 'No run yet' : `Last ${runs.length} runs: ${bad.length > 0 ? listed(bad) : 'all well'}`;
  return (
    <span className="squares" role="img" aria-label={label}>
      {runs.slice(running ? 1 - SHOWN : -SHOWN).map(({ slot, result }) => (
        <i key={slot} className={result} title={`${times.date(slot)}: ${WORDS[result]}`} />
      ))}
      {running && <i className="running" title="runs now" />}
    </span>
  );
}
