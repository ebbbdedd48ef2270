/** Tests that a cluster works under the globals of jsdom, which replaces or omits classes. */
import { describe, expect, test } from 'vitest';
import { runProgram } from './support.ts';
import { PROGRAM } from './foreign-globals-fixture.ts';

describe('a cluster', () => {
  test('works under the globals of jsdom', async () => {
    const prelude = `
      import { runInNewContext } from 'node:vm';
      // Node.js loads MessageEvent lazily for its ports. It needs the real globals, so load it now.
      globalThis.MessageEvent;
      for (const name of ['Uint8Array', 'ArrayBuffer', 'Error']) globalThis[name] = runInNewContext(name);
      for (const name of ['TextEncoder', 'TextDecoder', 'setImmediate', 'structuredClone']) delete globalThis[name];
    `;
    const { out } = await runProgram(PROGRAM, prelude);
    expect(out.trim()).toBe('1 true');
  });
});
