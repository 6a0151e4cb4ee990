// Formats the reports of the fault bench: a line per round, and a table of many. Pure.
import type { RoundReport } from '../../test/faults/harness/scenario.types.js';

export function asText({ scenario, seed, violations, schedule: _, ...figures }: RoundReport): string {
  const parts = Object.entries(figures).map(([name, value]) => `${name.replaceAll('_', ' ')} ${value}`);
  const broken = violations.map(({ invariant, text }) => `  BROKEN ${invariant}: ${text}`);
  return [`${scenario} seed ${seed}: ${parts.join(', ')}`, ...broken].join('\n');
}

const sum = (reports: readonly RoundReport[], of: (report: RoundReport) => number): number =>
  reports.reduce((total, report) => total + of(report), 0);

/** In seconds; empty when no report has this figure. */
function longest(reports: readonly RoundReport[], of: (report: Partial<RoundReport>) => number | undefined): string {
  const told = reports.flatMap((report) => of(report) ?? []);
  return told.length === 0 ? '' : `${(Math.max(...told) / 1000).toFixed(1)} s`;
}

const COLUMNS: readonly (readonly [string, (reports: readonly RoundReport[]) => string | number])[] = [
  ['rounds', (reports) => reports.length],
  ['rows', (reports) => sum(reports, ({ rows }) => rows)],
  ['runs', (reports) => sum(reports, ({ runs }) => runs)],
  ['faults', (reports) => sum(reports, ({ faults }) => faults)],
  ['lost', (reports) => sum(reports, ({ lost }) => lost)],
  ['doubled', (reports) => sum(reports, ({ doubled }) => doubled)],
  ['out of order', (reports) => sum(reports, ({ out_of_order }) => out_of_order)],
  ['dead unsent', (reports) => sum(reports, ({ dead_unsent }) => dead_unsent)],
  ['ran again', (reports) => sum(reports, ({ repeated }) => repeated)],
  ['drained', (reports) => longest(reports, ({ drained_ms }) => drained_ms)],
  ['longest stall', (reports) => longest(reports, ({ longest_stall_ms }) => longest_stall_ms)],
  ['broken', (reports) => sum(reports, ({ violations }) => violations.length)],
];

/** Markdown: a line per scenario in the given order, and one for all. */
export function asTable(reports: readonly RoundReport[], names: readonly string[]): string {
  const cells = (name: string, of: readonly RoundReport[]): string[] => [
    name,
    ...COLUMNS.map(([, value]) => String(value(of))),
  ];
  const line = (parts: readonly string[]): string => `| ${parts.join(' | ')} |`;
  const rows = names
    .map((name) => ({ name, of: reports.filter(({ scenario }) => scenario === name) }))
    .filter(({ of }) => of.length > 0)
    .map(({ name, of }) => line(cells(`\`${name}\``, of)));
  const head = ['scenario', ...COLUMNS.map(([name]) => name)];
  return [line(head), line(head.map(() => '---')), ...rows, line(cells('all', reports))].join('\n');
}
