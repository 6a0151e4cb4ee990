/** Helps whoever misspelt a name. */

/** `known`, the most similar to `name` first. */
export function byLikeness(name: string, known: readonly string[]): string[] {
  const distances = new Map(known.map((other) => [other, editDistance(name, other)]));
  return [...known].sort((a, b) => distances.get(a)! - distances.get(b)!);
}

/** `, did you mean timeout_ms?`, or nothing where no name is close. */
export function didYouMean(name: string, known: readonly string[]): string {
  const [closest] = byLikeness(name, known);
  return closest !== undefined && editDistance(name, closest) <= 3 ? `, did you mean ${closest}?` : '';
}

const MOST_NAMES = 5;
const MOST_CHARS = 200;

/** `: it knows orders:announce, orders:archive and 12 more`, the most similar first. */
export function knownNames(name: string, known: readonly string[]): string {
  if (known.length === 0) return ': it knows none';
  const shown = byLikeness(name, known).slice(0, MOST_NAMES).join(', ');
  return `: it knows ${shown}${known.length > MOST_NAMES ? ` and ${known.length - MOST_NAMES} more` : ''}`;
}

/** Changes of single letters. Compares the beginnings: a text of any length may stand where a name should. */
function editDistance(left: string, right: string): number {
  const [a, b] = [left.slice(0, MOST_CHARS), right.slice(0, MOST_CHARS)];
  let previous = Array.from({ length: b.length + 1 }, (_, index) => index);
  for (let i = 1; i <= a.length; i++) {
    const row = [i];
    for (let j = 1; j <= b.length; j++) {
      const substitute = previous[j - 1]! + (a[i - 1] === b[j - 1] ? 0 : 1);
      row.push(Math.min(substitute, previous[j]! + 1, row[j - 1]! + 1));
    }
    previous = row;
  }
  return previous[b.length]!;
}
