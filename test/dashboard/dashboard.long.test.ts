/** Tests the dashboard with the smallest and largest clusters, with every menu item, and with thousands of keys. */
import { describe, expect, test } from 'vitest';
import { MENU } from '../../src/dashboard/input/actions.ts';
import { expectEveryPageFits } from './frames.ts';
import { openSession, SMALL_TERMINAL } from './support.ts';

describe('a frame', () => {
  test.each([1, 9])(
    'of %i nodes fits every terminal size, with faults and notices, on each page of the dashboard',
    expectEveryPageFits,
  );
});

describe('key presses', () => {
  test('reach every menu item, and each item has a visible effect', async () => {
    const { type, draw } = await openSession(3);
    const effects: Readonly<Record<string, RegExp>> = {
      s: /n2 .*slow link/,
      l: /n2 .*lossy link/,
      f: /n2 .*disk full/,
      x: /n2 .*disk failing/,
      d: /HEALTHY/,
      '+': /n2 .*clock fast/,
      '-': /n2 .*clock slow/,
      '=': /HEALTHY/,
      t: /n2 ★ LEADER/,
      n: /n2 .*░░░/,
      a: /n4 ○ follower/,
      v: /n1 [○★].*\n.*n3 [○★]/,
      k: /up 0\/3/,
    };
    for (const { key } of MENU) {
      // Heal, select n2, open the menu, and choose the item. Leader transfers, snapshots and membership changes need
      // time.
      await type(`h2m${key}${key === 'v' ? '\r' : ''}`, 'tnav'.includes(key) ? 3000 : 0);
      expect(await draw(SMALL_TERMINAL)).toMatch(effects[key] ?? 'an effect for this item');
    }
  });
});

describe('the keyspace panel', () => {
  test('scrolls and filters thousands of keys, and keeps the last written key visible', async () => {
    const { cluster, session, type, draw } = await openSession(1);
    const client = cluster.client();
    for (let from = 1000; from < 3000; from += 200) {
      const writes = Promise.all(Array.from({ length: 200 }, (_, i) => client.set(`key${from + i}`, 'v')));
      await type('');
      await writes;
    }
    await type(':set mine 7\r');
    const waitForFrame = (pattern: RegExp): Promise<void> => expect.poll(() => draw(SMALL_TERMINAL)).toMatch(pattern);
    await waitForFrame(/1–\d+ of 2001.*› mine +7.*key1000/s);
    session.handleKeys(['pageDown']);
    await waitForFrame(/› mine[^\n]*\n│ key10(?!00)/);
    session.handleKeys(['end']);
    await waitForFrame(/–2001 of 2001.*key2999/s);
    await type('/y234\r', 0);
    await waitForFrame(/› mine[^\n]*\n│ key2340/);
  });
});
