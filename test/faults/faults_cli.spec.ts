/** Tests `npm run faults`: its arguments, its output, and resuming an interrupted run. */
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { appendFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArguments } from '../../scripts/faults/arguments.js';
import { command, type CommandDeps } from '../../scripts/faults/run_fault_scenarios.js';
import { formatTable, formatReport } from '../../scripts/faults/format_report.js';
import { ReportFile } from '../../scripts/faults/saved_reports.js';
import { hashSources } from '../support/compile_for_child_processes.js';
import type { RoundReport, Scenario } from './harness/scenario.types.js';

const report = (change: Partial<RoundReport> = {}): RoundReport => ({
  scenario: 'poison',
  seed: '1',
  length: 1,
  topology: 'single',
  code: 'c1',
  rows: 10,
  runs: 12,
  faults: 2,
  schedule: ['a fault'],
  lost: 0,
  doubled: 0,
  out_of_order: 0,
  dead: 1,
  dead_unsent: 1,
  repeated: 0,
  drained_ms: 400,
  longest_stall_ms: 1_250,
  looks: 20,
  seconds: 9,
  violations: [],
  ...change,
});

describe('parseArguments', () => {
  const known = [
    { name: 'poison' },
    { name: 'clocks' },
    { name: 'rollback', topologies: ['three', 'arbiter'] as const },
  ];

  it('parses scenario names and options', () => {
    const args = 'poison --seed 3 --rounds 20 --length 2 --parallel 2 --into a.jsonl --markdown'.split(' ');
    expect(parseArguments(args, known)).toEqual({
      names: ['poison'],
      seed: 3,
      rounds: 20,
      length: 2,
      parallel: 2,
      into: 'a.jsonl',
      markdown: true,
      json: false,
    });
  });

  it('lists each scenario only once', () => {
    const options = parseArguments(['all', 'clocks'], known);
    expect(options).toMatchObject({ names: ['poison', 'clocks', 'rollback'] });
  });

  it('limits "all" to the scenarios that support the topology', () => {
    const parse = (topology: string) => parseArguments(['all', '--topology', topology], known);
    expect(parse('single')).toMatchObject({ topology: 'single', names: ['poison', 'clocks'] });
    expect(parse('three')).toMatchObject({ topology: 'three', names: ['poison', 'clocks', 'rollback'] });
  });

  it.each([
    ['', 'expected a scenario name or "all"'],
    ['all --rounds 0', '--rounds: expected a positive integer'],
    ['all --parallel x', '--parallel: expected a positive integer'],
    ['all --into', '--into: expected a file name'],
    ['all --into --json', '--into: expected a file name'],
    ['all --topology five', '--topology: expected one of single, three, arbiter, sharded'],
    ['rollback --topology single', 'rollback does not support --topology single: use three or arbiter'],
    ['nothing', 'unknown scenario "nothing"'],
    ['all --markdown --json', '--json and --markdown cannot be combined'],
    ['all --json --markdown', '--json and --markdown cannot be combined'],
  ])('rejects "%s"', (args, usageError) => {
    expect(parseArguments(args.split(' ').filter(Boolean), known)).toEqual({ usageError });
  });
});

describe('report formatting', () => {
  it('lists the violations', () => {
    const text = formatReport(report({ violations: [{ invariant: 'lost', text: 'a is gone' }] }));
    expect(text).toMatch(/^poison seed 1: .*jobs 10, .*\n {2}VIOLATED lost: a is gone$/s);
  });

  it('shows totals per scenario in the given order, then overall totals', () => {
    const reports = [
      report({ longest_stall_ms: 100, drained_ms: 12_340 }),
      report({ seed: '2', lost: 1, violations: [{ invariant: 'lost', text: 'a' }] }),
      report({ scenario: 'clocks', rows: 5 }),
    ];
    expect(formatTable(reports, ['clocks', 'poison', 'unused']).split('\n')).toEqual([
      '| scenario | rounds | jobs | runs | faults | lost | duplicates | out of order | dead unsent | ran again | drain time | longest stall | violations |',
      '| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |',
      '| `clocks` | 1 | 5 | 12 | 2 | 0 | 0 | 0 | 1 | 0 | 0.4 s | 1.3 s | 0 |',
      '| `poison` | 2 | 20 | 24 | 4 | 1 | 0 | 0 | 2 | 0 | 12.3 s | 1.3 s | 1 |',
      '| all | 3 | 25 | 36 | 6 | 1 | 0 | 0 | 3 | 0 | 12.3 s | 1.3 s | 1 |',
    ]);
  });

  it('shows the longest duration, or an empty cell if no report has one', () => {
    const { drained_ms: _, ...older } = report();
    expect(formatTable([older as RoundReport], [])).toContain('| 0 |  | 1.3 s | 0 |');
    expect(formatTable([older as RoundReport, report()], [])).toContain('| 0 | 0.4 s | 1.3 s | 0 |');
  });
});

describe('ReportFile', () => {
  let folder: string;
  beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), 'sidelane-rounds-'))));
  afterEach(() => rmSync(folder, { recursive: true }));

  it('finds a saved round only if its line is complete and its parameters match', () => {
    const path = join(folder, 'rounds.jsonl');
    new ReportFile(path, 'c1').add(report());
    appendFileSync(path, JSON.stringify(report({ seed: '2' })).slice(0, 30));
    const reopened = new ReportFile(path, 'c1');
    const has = (change: Partial<RoundReport>): boolean => reopened.find(report(change)) !== undefined;
    expect([{}, { seed: '2' }, { seed: '3' }, { length: 2 }, { scenario: 'clocks' }].map(has)).toEqual([
      true,
      false,
      false,
      false,
      false,
    ]);
    expect(has({ topology: 'three' })).toBe(false);
    reopened.add(report({ seed: '2' }));
    expect(new ReportFile(path, 'c1').find(report({ seed: '2' }))).toBeDefined();
  });

  it('ignores but keeps reports with a different or missing code hash', () => {
    const path = join(folder, 'rounds.jsonl');
    new ReportFile(path, 'c1').add(report());
    const { code: _, ...withoutHash } = report({ seed: '2' });
    appendFileSync(path, `${JSON.stringify(withoutHash)}\n`);
    const other = new ReportFile(path, 'c2');
    expect([other.reports, other.staleCount]).toEqual([[], 2]);
    other.add(report({ code: 'c2' }));
    expect(new ReportFile(path, 'c1').reports).toEqual([report()]);
  });

  it('works without a file', () => {
    const none = new ReportFile(undefined, 'c1');
    none.add(report());
    expect(none.reports).toHaveLength(1);
  });
});

describe('the hash of the code under test', () => {
  const source = { path: 'src/a.ts', text: 'a' };

  it.each([
    ['the content of a file', [{ ...source, text: 'b' }]],
    ['a file name', [{ ...source, path: 'src/b.ts' }]],
    ['the boundary between name and content', [{ path: 'src/a.tsa', text: '' }]],
    ['the number of files', [source, { path: 'src/b.ts', text: '' }]],
  ])('changes when %s changes', (_, changed) => {
    expect(hashSources(changed)).not.toBe(hashSources([source]));
    expect(hashSources([{ ...source }])).toBe(hashSources([source]));
  });
});

describe('npm run faults', () => {
  const poison: Scenario = { name: 'poison', about: 'poison', run: () => Promise.resolve() };
  const broken = [{ invariant: 'lost' as const, text: 'a' }];

  /** Runs the command with fake dependencies. Returns the exit code, the output and a list of the scenario runs. */
  async function runCommand(
    args: string,
    change: { violations?: RoundReport['violations']; fails?: boolean; code?: string } = {},
  ): Promise<{ exit: number; ran: string[]; stdout: string; stderr: string }> {
    const [ran, stdout, stderr]: string[][] = [[], [], []];
    const deps: CommandDeps = {
      scenarios: [poison],
      code: change.code ?? 'c1',
      prepare: () => Promise.resolve(),
      run: ({ name }, seed, length, topology) => {
        ran!.push(`${name} ${seed}`);
        if (change.fails) return Promise.reject(new Error('no database'));
        const code = change.code ?? 'c1';
        return Promise.resolve(
          report({ scenario: name, seed, length, topology, code, violations: change.violations ?? [] }),
        );
      },
      print: (text) => void stdout!.push(text),
      printError: (text) => void stderr!.push(text),
      describeMachine: () => 'a machine',
    };
    const exit = await command(args.split(' ').filter(Boolean), deps);
    return { exit, ran: ran!, stdout: stdout!.join('\n'), stderr: stderr!.join('\n') };
  }

  it.each([
    ['poison', {}, 0],
    ['poison', { violations: broken }, 1],
    ['poison --topology three', { violations: broken }, 1],
    ['poison', { fails: true }, 1],
    ['all', {}, 0],
    ['nothing', {}, 2],
    ['', {}, 2],
  ])('"%s" with %j exits with code %s', async (args, change, exit) => {
    expect((await runCommand(args, change)).exit).toBe(exit);
  });

  it('runs on the requested topology, and on a single member by default', async () => {
    expect((await runCommand('poison --topology arbiter')).stdout).toContain('topology arbiter');
    expect((await runCommand('poison')).stdout).toContain('topology single');
  });

  it('prints the machine description after the table', async () => {
    const { ran, stdout, stderr } = await runCommand('all --rounds 2 --markdown');
    expect(ran).toEqual(['poison 1', 'poison 2']);
    expect(stdout).toMatch(/\| `poison` \| 2 \|.*a machine$/s);
    expect(stderr).toBe('');
  });

  it('prints only one JSON report per line with --json, even if there are violations', async () => {
    const { stdout, stderr } = await runCommand('all --rounds 2 --json', { violations: broken });
    const printed = stdout.split('\n').map((line) => JSON.parse(line) as RoundReport);
    expect(printed).toEqual(['1', '2'].map((seed) => report({ seed, violations: broken })));
    expect(stderr).toBe('');
  });

  it('runs nothing if the output options conflict', async () => {
    const { exit, ran, stdout, stderr } = await runCommand('poison --json --markdown');
    expect([exit, ran, stdout]).toEqual([2, [], '']);
    expect(stderr).toMatch(/^--json and --markdown cannot be combined\nusage: /);
  });

  it('repeats a saved round only if the code changed, and still fails on saved violations', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'sidelane-rounds-'));
    try {
      const args = `poison --into ${join(folder, 'rounds.jsonl')}`;
      const runs = [
        await runCommand(args, { violations: broken }),
        await runCommand(args),
        await runCommand(args, { code: 'c2' }),
      ];
      expect(runs.map(({ exit, ran }) => [exit, ran.length])).toEqual([
        [1, 1],
        [1, 0],
        [0, 1],
      ]);
      expect(runs[2]!.stderr).toMatch(/ignoring 1 rounds in .*: they ran on a different version of the code/);
    } finally {
      rmSync(folder, { recursive: true });
    }
  });
});
