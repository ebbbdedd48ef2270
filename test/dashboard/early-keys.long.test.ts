/** Tests that the keys typed before the first frame are no hotkeys, in each command that shows the dashboard. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { BIN } from '../cli/processes.ts';
import { startCluster } from '../cluster/support.ts';
import { readSource } from '../lab/fixtures.ts';
import { writeFiles } from '../lab/student-files.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { findFreePorts } from '../support/ports.ts';
import { openPty, pollScreen } from '../support/pty.ts';

/**
 * This script is preloaded into the program. It holds the program at each stage of its start, until a file with the
 * name of that stage exists.
 */
const PRELOAD_SCRIPT = String.raw`
  const { existsSync, writeSync } = require('node:fs');
  function hold(stage) {
    if (existsSync(stage)) return;
    writeSync(1, '\r\nheld at ' + stage + ':');
    while (!existsSync(stage)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
  }
  function holdAfter(stream, method, stage, matches) {
    const original = stream[method].bind(stream);
    stream[method] = (...args) => {
      const result = original(...args);
      if (matches(args[0])) hold(stage);
      return result;
    };
  }
  if (require('node:worker_threads').isMainThread) {
    hold('build');
    holdAfter(process.stdout, 'write', 'placeholder', (text) => text.endsWith('\r'));
    holdAfter(process.stdin, 'setRawMode', 'raw-mode', (isRaw) => isRaw);
    holdAfter(process.stdout, 'write', 'first-frame', (text) => text.includes('quorum'));
  }`;

type Stage = 'build' | 'placeholder' | 'raw-mode' | 'first-frame';

const COMMANDS: Readonly<Record<string, () => Promise<string>>> = {
  demo: async () => `demo -n 1 --client-port ${await findFreePorts(1)}`,
  async top() {
    const cluster = await startCluster({ nodes: 1, clientPorts: { basePort: await findFreePorts(1) } });
    return `top -e ${cluster.node(1).client}`;
  },
  'lab run': async () => `lab run '${writeFiles(readSource({ name: 'live', edits: [] }))}'`,
};

function startProgram(command: string) {
  const folder = temporaryDirectory();
  writeFileSync(join(folder, 'hold.cjs'), PRELOAD_SCRIPT);
  const pty = openPty();
  onTestFinished(() => pty.close());
  // By default, Ink draws nothing when `CI` is set.
  pty.sendKeys(`cd ${folder}; CI=true TMPDIR=$PWD node -r ./hold.cjs ${BIN} ${command}; echo "exit $?"`, 'Enter');

  const awaitScreen = (pattern: RegExp): Promise<void> => pollScreen(pty, `${pattern}`, (text) => pattern.test(text));
  const release = (stage: Stage): void => writeFileSync(join(folder, stage), '');
  /** Types while the program is held, and lets it go on. The terminal echoes keys only until it is in raw mode. */
  const typeAt = async (stage: Stage, keys: string, echo?: RegExp): Promise<void> => {
    await awaitScreen(new RegExp(`held at ${stage}:`));
    pty.sendKeys(keys);
    if (echo !== undefined) await awaitScreen(echo);
    release(stage);
  };
  return { pty, awaitScreen, release, typeAt };
}

describe.each(Object.entries(COMMANDS))('%s', (_, prepareCommand) => {
  test('ignores the keys before its first frame, and gets all that follow it', async () => {
    const { pty, awaitScreen, release, typeAt } = startProgram(await prepareCommand());
    release('raw-mode');
    await typeAt('build', 'q\rclear\r', /^clear/m);
    await typeAt('placeholder', 'q\rcq', /^cq/m);
    await typeAt('first-frame', '/abc');

    await awaitScreen(/HEALTHY[^]*─ Replicated log[^]* abc█/);
    expect(pty.screen()).not.toMatch(/crashe[sd]/);
  });

  test('quits at a Ctrl-C that it reads before its first frame, and restores the terminal', async () => {
    const { pty, awaitScreen, release, typeAt } = startProgram(await prepareCommand());
    for (const stage of ['build', 'placeholder', 'first-frame'] as const) release(stage);
    await typeAt('raw-mode', 'C-c');

    await awaitScreen(/exit 0/);
    expect(pty.flags()).toEqual({ isAlternateScreen: false, isCursorShown: true, isWrapping: true });
    pty.sendKeys('stty -a', 'Enter');
    await awaitScreen(/\sicanon\s[^]*\secho\s/);
  });
});
