/**
 * Suggests a correction for a misspelled name ("did you mean").
 *
 * @module
 */

const MAX_WORD_LENGTH = 64;

/**
 * Returns the candidate closest to `word` by edit distance, or undefined if none is close enough to be a likely typo.
 */
export function findClosestMatch(word: string, candidates: readonly string[]): string | undefined {
  // Skip very long input: the edit distance takes quadratic time, and no setting or command name is that long.
  if (word.length > MAX_WORD_LENGTH) return undefined;
  const maxDistance = Math.max(1, Math.floor(word.length / 3));
  let best: string | undefined;
  let bestDistance = maxDistance + 1;
  for (const candidate of candidates) {
    const distance = computeEditDistance(word.toLowerCase(), candidate.toLowerCase());
    if (distance < bestDistance) [best, bestDistance] = [candidate, distance];
  }
  return best;
}

/** Counts the insertions, deletions, substitutions and swaps of adjacent characters that turn `a` into `b`. */
function computeEditDistance(a: string, b: string): number {
  let beforeLast: number[] = [];
  let last = Array.from({ length: b.length + 1 }, (_, column) => column);
  for (let row = 1; row <= a.length; row++) {
    const current = [row];
    for (let column = 1; column <= b.length; column++) {
      const same = a[row - 1] === b[column - 1];
      let errors = Math.min(last[column]! + 1, current[column - 1]! + 1, last[column - 1]! + (same ? 0 : 1));
      if (a[row - 1] === b[column - 2] && a[row - 2] === b[column - 1] && row > 1 && column > 1) {
        errors = Math.min(errors, beforeLast[column - 2]! + 1);
      }
      current.push(errors);
    }
    [beforeLast, last] = [last, current];
  }
  return last[b.length]!;
}
