/** Checks that no key is missing from the help, however little room it has. */

import { expect, test } from 'vitest';
import { handleKey } from '../../src/dashboard/input/keys.ts';
import type { DashboardState } from '../../src/dashboard/state/dashboard-state.ts';
import { LONG } from '../support/tags.ts';
import { expectWellFormed } from './frames.ts';
import { drawScreen, openSession } from './support.ts';

/** Lists the characters that do something, apart from the digits, and from the letters that only begin a command. */
function listHotkeys(dashboard: DashboardState): readonly string[] {
  const characters = Array.from({ length: 94 }, (_, i) => String.fromCharCode(33 + i));
  return characters.filter((key) => {
    const { notice, input } = handleKey(key, dashboard);
    return !/\d/.test(key) && notice?.text.startsWith('Unknown key') !== true && input?.text !== key.toLowerCase();
  });
}

test.for([80, 120])('the help lists every key at a width of %i, and at every height', LONG, async (width) => {
  const { session, type } = await openSession(5);
  await type('?', 0);
  const quiet = session.getState();
  const crowded: DashboardState = {
    ...quiet,
    summary: { ...quiet.summary, portWarning: 'The port is taken' },
    uiState: { ...quiet.uiState, notice: { text: 'A long notice. '.repeat(20), tone: 'plain' } },
  };
  // These keys are always in the footer, or share a row of the help.
  const otherPlaces = new Map([
    [':', ': command'],
    ['t', 't tour'],
    ['?', '? help'],
    ['q', 'q back'],
    ['l', 'l: the leader'],
  ]);
  const keys = [...listHotkeys(quiet), '1-9 ←→', 'Space', 'Enter', 'PgUp/Dn'];

  for (let height = 24; height <= 36; height++) {
    for (const dashboard of [quiet, crowded]) {
      const frame = drawScreen(dashboard, { width, height });
      expectWellFormed(frame, { width, height });
      const help = frame.slice(frame.indexOf('Help'), frame.lastIndexOf('╰'));
      for (const key of keys) expect(otherPlaces.has(key) ? frame : help).toContain(otherPlaces.get(key) ?? ` ${key} `);
      // Here q only closes the page, so the title names the key that quits.
      expect(help.split('\n')[0]).toContain('Ctrl-C quit');
      // One key too many would push out the last command.
      if (dashboard === quiet) expect(help).toMatch(/ reset +clear keys, faults/);
    }
  }
});
