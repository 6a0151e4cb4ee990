// Formats fault-injection reports: one line of text per scenario run, or a Markdown summary table.
import type { RoundReport } from '../../test/faults/harness/scenario.types.js';

/** Labels for the report fields whose JSON names are not self-explanatory. */
const LABELS: Record<string, string> = { rows: 'jobs', doubled: 'duplicates', looks: 'samples' };

export function formatReport({ scenario, seed, violations, schedule: _, ...figures }: RoundReport): string {
  const parts = Object.entries(figures).map(([name, value]) => `${LABELS[name] ?? name.replaceAll('_', ' ')} ${value}`);
  const violationLines = violations.map(({ invariant, text }) => `  VIOLATED ${invariant}: ${text}`);
  return [`${scenario} seed ${seed}: ${parts.join(', ')}`, ...violationLines].join('\n');
}

const sum = (reports: readonly RoundReport[], of: (report: RoundReport) => number): number =>
  reports.reduce((total, report) => total + of(report), 0);

/** Formats the longest duration in seconds. Returns an empty string if no report has a value. */
function longest(reports: readonly RoundReport[], of: (report: Partial<RoundReport>) => number | undefined): string {
  const durations = reports.flatMap((report) => of(report) ?? []);
  return durations.length === 0 ? '' : `${(Math.max(...durations) / 1000).toFixed(1)} s`;
}

const COLUMNS: readonly (readonly [string, (reports: readonly RoundReport[]) => string | number])[] = [
  ['rounds', (reports) => reports.length],
  ['jobs', (reports) => sum(reports, ({ rows }) => rows)],
  ['runs', (reports) => sum(reports, ({ runs }) => runs)],
  ['faults', (reports) => sum(reports, ({ faults }) => faults)],
  ['lost', (reports) => sum(reports, ({ lost }) => lost)],
  ['duplicates', (reports) => sum(reports, ({ doubled }) => doubled)],
  ['out of order', (reports) => sum(reports, ({ out_of_order }) => out_of_order)],
  ['dead unsent', (reports) => sum(reports, ({ dead_unsent }) => dead_unsent)],
  ['ran again', (reports) => sum(reports, ({ repeated }) => repeated)],
  ['drain time', (reports) => longest(reports, ({ drained_ms }) => drained_ms)],
  ['longest stall', (reports) => longest(reports, ({ longest_stall_ms }) => longest_stall_ms)],
  ['violations', (reports) => sum(reports, ({ violations }) => violations.length)],
];

/** Returns a Markdown table with one line per scenario, in the order of `names`, and a line of totals. */
export function formatTable(reports: readonly RoundReport[], names: readonly string[]): string {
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
