/**
 * Follows key presses to the rendered dashboard of a simulated cluster. dashboard-frames.long.test.ts has many more
 * cases.
 */
import { describe, expect, test } from 'vitest';
import { splitKeys } from '../../src/dashboard/input/keys.ts';
import { openSession, SMALL_TERMINAL } from './support.ts';

describe('key presses', () => {
  test('all take effect when several arrive in one chunk', async () => {
    const { type, draw } = await openSession(5);
    // A digit selects a node. Crash n2, freeze n3 and isolate n4. Then type a command, with a backspace (U+007F) in it.
    await type('2c3z4xl:set ab\u007f 1\r');
    const frame = await draw(SMALL_TERMINAL);
    expect(frame).toMatch(/n2 × down.*crashed.*\n.*n3.*frozen.*\n.*n4.*isolated/);
    await type('r3z4x', 6000);
    expect(await draw(SMALL_TERMINAL)).toMatch(/HEALTHY.*› a +1 /s);
    expect(splitKeys('m', { meta: true })).toEqual(['escape', 'm']);
  });
});
