/** Tests a cluster in a program whose timers are faked, as test runners do. */
import { describe, expect, test } from 'vitest';
import { PROGRAM } from './foreign-globals-fixture.ts';
import { runProgram } from './support.ts';

describe('a cluster', () => {
  test('works when timers are faked for its whole lifetime', async () => {
    const prelude = `
      import { mock } from 'node:test';
      process.removeAllListeners('warning');
      globalThis.performance = { now: () => 0, timeOrigin: 0 };
    `;
    const { out } = await runProgram(`mock.timers.enable(); ${PROGRAM} process.exit()`, prelude);
    expect(out.trim()).toBe('1 true');
  });
});
