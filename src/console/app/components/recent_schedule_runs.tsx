/**
 * Shows a schedule's recent runs as small squares, newest on the right. Each kind of result has its own shape as well
 * as its own colour.
 */
import type { ReactNode } from 'react';
import type { SlotRun } from '../../../admin/contract/index.js';
import { useTimes } from '../state/use_time_formatter.js';
import { joinWithAnd } from '../ui_text/numbers.js';

const MAX_RUNS = 28;
const RESULT_LABELS = { success: 'succeeded', failure: 'failed', skipped: 'skipped' } as const;

export function RunHistory({ runs, running = false }: { runs: readonly SlotRun[]; running?: boolean }): ReactNode {
  const times = useTimes();
  const count = (result: SlotRun['result']): number => runs.filter((run) => run.result === result).length;
  const bad = (['failure', 'skipped'] as const).flatMap((result) =>
    count(result) > 0 ? [`${count(result)} ${RESULT_LABELS[result]}`] : [],
  );
  const label =
    runs.length === 0
      ? 'No runs yet'
      : `Last ${runs.length} runs: ${bad.length > 0 ? joinWithAnd(bad) : 'all succeeded'}`;
  return (
    <span className="run-history" role="img" aria-label={label}>
      {runs.slice(running ? 1 - MAX_RUNS : -MAX_RUNS).map(({ slot, result }) => (
        <i key={slot} className={result} title={`${times.date(slot)}: ${RESULT_LABELS[result]}`} />
      ))}
      {running && <i className="running" title="running" />}
    </span>
  );
}
