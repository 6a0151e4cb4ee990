// Keeps the reports of rounds in a file, one JSON object per line, so that a run of hours can be interrupted and
// continued. Rounds of other code stay in the file but do not count: they say nothing about this code.
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import type { RoundReport } from '../../test/faults/harness/scenario.types.js';

export type RoundKey = Pick<RoundReport, 'scenario' | 'seed' | 'length' | 'topology'>;

export class RoundsFile {
  /** Reports of the code under test. */
  readonly reports: RoundReport[] = [];
  readonly ofOtherCode: number = 0;

  constructor(
    private readonly path: string | undefined,
    private readonly code: string,
  ) {
    if (path === undefined || !existsSync(path)) return;
    const text = readFileSync(path, 'utf8');
    const whole = text.slice(0, text.lastIndexOf('\n') + 1);
    // Removes a last line that was cut short: its round runs again, and the next report must not be appended to it.
    if (whole.length < text.length) writeFileSync(path, whole);
    const all = whole
      .split('\n')
      .slice(0, -1)
      .map((line) => JSON.parse(line) as RoundReport);
    this.reports.push(...all.filter((report) => report.code === this.code));
    this.ofOtherCode = all.length - this.reports.length;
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
