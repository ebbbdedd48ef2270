/** Finds the word that the user probably meant, for "did you mean" hints. */

import { at } from './assert.ts';

/**
 * If exactly one known word starts with `input`, returns that word. Otherwise returns the known word with the smallest
 * edit distance from `input`. Returns undefined if no word is close enough, which means within a third of the word's
 * length.
 */
export function findNearestWord(input: string, knownWords: readonly string[]): string | undefined {
  const completions = knownWords.filter((word) => input.length > 0 && word.startsWith(input));
  if (completions.length === 1) return completions[0];
  let best: string | undefined;
  let bestDistance = Number.POSITIVE_INFINITY;
  for (const word of knownWords) {
    const distanceMax = Math.max(1, Math.floor(word.length / 3));
    // Skips the slow comparison for long input.
    if (Math.abs(input.length - word.length) > distanceMax) continue;
    const distance = computeEditDistance(input, word);
    if (distance > distanceMax || distance >= bestDistance) continue;
    best = word;
    bestDistance = distance;
  }
  return best;
}

/** Counts the edits between two words. Swapping two adjacent letters is one edit (optimal string alignment). */
export function computeEditDistance(a: string, b: string): number {
  let secondPreviousRow: number[] = [];
  let previousRow = Array.from({ length: b.length + 1 }, (_, j) => j);
  for (let i = 1; i <= a.length; i++) {
    const row = [i];
    for (let j = 1; j <= b.length; j++) {
      const cost = a[i - 1] === b[j - 1] ? 0 : 1;
      let edits = Math.min(at(previousRow, j) + 1, at(row, j - 1) + 1, at(previousRow, j - 1) + cost);
      const isSwap = i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1];
      if (isSwap) edits = Math.min(edits, at(secondPreviousRow, j - 2) + 1);
      row.push(edits);
    }
    secondPreviousRow = previousRow;
    previousRow = row;
  }
  return at(previousRow, b.length);
}
