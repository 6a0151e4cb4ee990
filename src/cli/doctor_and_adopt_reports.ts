/** Formats the output of `npx sidelane doctor` and `npx sidelane adopt`. */
import type { Adopted } from './adopt/convert_legacy_database.js';
import type { Facts } from './doctor/read_database_state.js';
import { formatJobCount, formatUtcTime, type Finding } from './doctor/diagnose_problems.js';

const WIDTH = 100;

export function doctorReport(facts: Facts, findings: readonly Finding[]): string {
  const problems = findings.filter(({ level }) => level === 'problem');
  const notes = findings.filter(({ level }) => level === 'note');
  const summary =
    problems.length === 0
      ? 'No problems found.'
      : `${problems.length} ${problems.length === 1 ? 'problem' : 'problems'} found:`;
  const blocks = [
    [...overview(facts)].join('\n'),
    summary,
    ...problems.map((each, index) => formatFinding(each, `${index + 1}. `)),
    ...(notes.length > 0 ? ['Notes:', ...notes.map((each) => formatFinding(each, '-  '))] : []),
  ];
  return `${blocks.join('\n\n')}\n`;
}

function* overview({ database, server, at, engine }: Facts): Generator<string> {
  const { version, replica_set, members } = server;
  const topology = replica_set
    ? `${replica_set}${members > 0 ? `, ${formatMembers(members)}` : ''}`
    : 'a standalone server';
  yield `${database} on ${topology}, MongoDB ${version}, ${formatUtcTime(at)}`;
  if (!engine) return;
  const { pods, partitions, jobs } = engine;
  const owned = partitions.filter(({ owner, lease_until }) => owner !== null && lease_until! > at).length;
  const versions = [...new Set(pods.map(({ version: node }) => node))].sort().join(' and ');
  const running =
    pods.length === 0 ? 'no pods' : `${pods.length} ${pods.length === 1 ? 'pod' : 'pods'} (Node ${versions})`;
  yield `${running}, ${owned} of ${partitions.length} partitions owned`;
  if (!jobs) return;
  const { PENDING = 0, RUNNING = 0, DEAD = 0 } = Object.fromEntries(jobs.states);
  yield `jobs: ${formatJobCount(PENDING)} waiting, ${formatJobCount(RUNNING)} running in the long lane, ${formatJobCount(DEAD)} DEAD`;
}

const formatMembers = (count: number): string => (count === 1 ? '1 member' : `${count} members`);

function formatFinding({ title, means, todo, see }: Finding, bullet: string): string {
  const indent = ' '.repeat(bullet.length);
  return [
    `${bullet}${title}`,
    wrapText(means, indent, indent),
    wrapText(todo, `${indent}-> `, `${indent}   `),
    `${indent}   ${see}`,
  ].join('\n');
}

/** Wraps text at spaces. A word that is longer than a line stays in one piece, so that users can copy it. */
function wrapText(text: string, firstIndent: string, restIndent: string): string {
  const lines: string[] = [];
  let line = firstIndent;
  for (const word of text.split(' ')) {
    const empty = line === firstIndent || line === restIndent;
    if (!empty && line.length + word.length >= WIDTH) {
      lines.push(line.trimEnd());
      line = restIndent;
    }
    line += `${word} `;
  }
  return [...lines, line.trimEnd()].join('\n');
}

export function adoptReport(adopted: readonly Adopted[], database: string, write: boolean): string {
  if (adopted.length === 0) return `${database}: nothing to adopt.\n`;
  const width = Math.max(...adopted.map(({ count }) => count.toLocaleString('en-US').length));
  const nameWidth = Math.max(...adopted.map(({ what }) => what.length));
  const lines = adopted.map(
    ({ what, count, does }) => `  ${count.toLocaleString('en-US').padStart(width)} ${what.padEnd(nameWidth)}  ${does}`,
  );
  const [header, footer] = write
    ? [`${database}: adopted.`, 'You can start Sidelane now. Never start a legacy pod on this database again.']
    : [
        `${database}: adopt would make these changes. Nothing was written.`,
        'To apply them, stop all legacy pods, make a backup, then run: npx sidelane adopt --write',
      ];
  return `${header}\n\n${lines.join('\n')}\n\n${footer}\n`;
}
