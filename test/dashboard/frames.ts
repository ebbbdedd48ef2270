/** Checks the layout of the frames that the dashboard renders. */

import { expect } from 'vitest';
import { HOTKEYS } from '../../src/dashboard/input/actions.ts';
import { measureWidth } from '../../src/dashboard/terminal/text.ts';
import { LARGE_TERMINAL, openSession, SMALL_TERMINAL } from './support.ts';

export const SIZES = [SMALL_TERMINAL, { width: 101, height: 30 }, LARGE_TERMINAL];

/**
 * Checks that a frame fills the terminal except for its last row and column, that its borders line up, and that it
 * lists the hotkeys.
 */
export function expectWellFormed(frame: string, { width, height }: typeof SMALL_TERMINAL): void {
  const lines = frame.split('\n');
  expect(lines.length, frame).toBe(height - 1);
  for (const line of lines) {
    expect(measureWidth(line), frame).toBeLessThan(width);
    if (/^[│╭╰]/.test(line)) expect(line, frame).toMatch(/[│╮╯┃┓┛]$/);
  }
  const panels = lines.slice(
    lines.findIndex((line) => /^╭─ (?:Replicated|Nodes|Menu|Help|Messages|n\d+ ·)/.test(line)),
  );
  for (const line of panels.filter((each) => /^[│╭╰]/.test(each))) expect(measureWidth(line), frame).toBe(width - 1);
  expect(frame.match(/[╭┏]/g)?.length, frame).toBe(frame.match(/[╯┛]/g)?.length);
  const eventsRow = lines.findIndex((line) => line.includes('╭─ Events'));
  if (eventsRow >= 0) expect(lines[eventsRow + 1], frame).toMatch(/│ +(\d+\.\d [^│]*)?│$/);
  const keys = HOTKEYS.map(({ key }) => key).filter((key) => key !== 'x' || !frame.includes('Menu for'));
  const hints = keys.map((key) => `${key} [a-z]+( n\\d+| all)?`).join(' +');
  const row = width > 100 ? `${hints} +target n\\d+` : `n\\d+: ${hints}`;
  expect(frame).toMatch(new RegExp(`^ ${row}$`, 'm'));
}

/** Checks each page of the dashboard at each terminal size, while the cluster has faults. */
export async function expectEveryPageFits(nodeCount: number): Promise<void> {
  const { type, draw } = await openSession(nodeCount, 'lsm');
  await type(':load 2\r');
  // Apply faults through hotkeys (slow link, fast clock, full disk, freeze), and then write a very long key.
  await type(`msm+mfz:set ${'k'.repeat(300)} 1\r`, 6000);
  // These keys open each page in turn. The last one is a Cyrillic letter, which causes an "unknown key" notice.
  for (const keys of ['', '\r', 'm', '?', '?с']) {
    await type(keys, 0);
    for (const size of SIZES) {
      const frame = await draw(size);
      expectWellFormed(frame, size);
      if (keys === '') for (let id = 1; id <= nodeCount; id++) expect(frame).toMatch(new RegExp(`^│ [ ▸]n${id} `, 'm'));
    }
  }
}
