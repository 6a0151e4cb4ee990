/** Suggests similar names in error messages about a misspelled name. */

/** Sorts `known` by similarity to `name`, most similar first. */
export function sortBySimilarity(name: string, known: readonly string[]): string[] {
  const distances = new Map(known.map((other) => [other, editDistance(name, other)]));
  return [...known].sort((a, b) => distances.get(a)! - distances.get(b)!);
}

/** Returns a message suffix such as `, did you mean timeout_ms?`, or an empty string if no name is similar. */
export function didYouMean(name: string, known: readonly string[]): string {
  const [closest] = sortBySimilarity(name, known);
  return closest !== undefined && editDistance(name, closest) <= 3 ? `, did you mean ${closest}?` : '';
}

const MAX_NAMES = 5;
const MAX_CHARS = 200;

/** Returns a message suffix with the most similar names: `; available: orders:announce, orders:archive and 12 more`. */
export function formatKnownNames(name: string, known: readonly string[]): string {
  if (known.length === 0) return '; available: none';
  const shown = sortBySimilarity(name, known).slice(0, MAX_NAMES).join(', ');
  return `; available: ${shown}${known.length > MAX_NAMES ? ` and ${known.length - MAX_NAMES} more` : ''}`;
}

/** Levenshtein distance. Compares only the first `MAX_CHARS` characters, because user input can have any length. */
function editDistance(left: string, right: string): number {
  const [a, b] = [left.slice(0, MAX_CHARS), right.slice(0, MAX_CHARS)];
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
