// Saves the report of each scenario run to a file, one JSON object per line, so that a long series of runs can be
// interrupted and resumed. Reports from other versions of the source code stay in the file but are ignored.
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import type { RoundReport } from '../../test/faults/harness/scenario.types.js';

export type RoundKey = Pick<RoundReport, 'scenario' | 'seed' | 'length' | 'topology'>;

export class ReportFile {
  /** The reports whose code hash matches the code under test. */
  readonly reports: RoundReport[] = [];
  readonly staleCount: number = 0;

  constructor(
    private readonly path: string | undefined,
    private readonly code: string,
  ) {
    if (path === undefined || !existsSync(path)) return;
    const text = readFileSync(path, 'utf8');
    const completeLines = text.slice(0, text.lastIndexOf('\n') + 1);
    // If the last line is incomplete, remove it, so that the next report starts on a new line. The scenario whose
    // report was incomplete runs again.
    if (completeLines.length < text.length) writeFileSync(path, completeLines);
    const all = completeLines
      .split('\n')
      .slice(0, -1)
      .map((line) => JSON.parse(line) as RoundReport);
    this.reports.push(...all.filter((report) => report.code === this.code));
    this.staleCount = all.length - this.reports.length;
  }

  find({ scenario, seed, length, topology }: RoundKey): RoundReport | undefined {
    return this.reports.find(
      (each) =>
        each.scenario === scenario && each.seed === seed && each.length === length && each.topology === topology,
    );
  }

  add(report: RoundReport): void {
    this.reports.push(report);
    if (this.path !== undefined) appendFileSync(this.path, `${JSON.stringify(report)}\n`);
  }
}
