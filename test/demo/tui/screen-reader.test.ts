/** The demo for screen readers, on a simulated cluster. test/cli/process.test.ts runs it on a real one. */
import { PassThrough } from 'node:stream';
import { expect, onTestFinished, test } from 'vitest';
import { runScreenReader } from '../../../src/demo/tui/screen-reader.ts';
import { VirtualCluster } from '../../../src/sim/time-travel/virtual-cluster.ts';

interface Listener {
  readonly input: PassThrough;
  readonly ended: Promise<void>;
  /** Types a line, and waits for a matching response. Returns everything that was printed in the meantime. */
  readonly ask: (line: string, response: RegExp) => Promise<string>;
}

async function listen(): Promise<Listener> {
  const cluster = await VirtualCluster.start({ nodes: 3, seed: 1 });
  const input = new PassThrough();
  let heard = '';
  const printLine = (text: string): void => void (heard += `${text}\n`);
  const ended = runScreenReader({ cluster, input, printLine, stopped: new Promise(() => {}) });
  onTestFinished(async () => {
    input.end();
    await ended;
    await cluster.stop();
  });
  const ask = async (line: string, response: RegExp): Promise<string> => {
    heard = '';
    input.write(`${line}\r\n`);
    await expect.poll(() => heard, { timeout: 20_000, interval: 5 }).toMatch(response);
    return heard;
  };
  return { input, ended, ask };
}

test('reports events, responses and the status as sentences', async () => {
  const { ask } = await listen();
  await ask('status', /^There is no leader\.$/m);
  await ask('run 1s', /^n1 wins term 1: .*\.$[^]*run 1s: done/m);
  await ask('set color red', /Time is paused/);
  await ask('run 1s', /^set color red: at index \d+\.$[^]*run 1s: done/m);
  await ask('crash n2', /^crash n2: done\.$/m);
  await ask('isolate n3', /done/);
  const status = await ask('status', /Acknowledged writes: 1\. The history is linearizable\./);
  expect(status).toMatch(/^n1 is leader in term 1, .*\nn2 is down .*crashed.*\nn3 is follower .*isolated/m);
  await ask('set color blue via n1', /Time is paused/);
  await ask('run 1s', /^set color blue via n1 has an unknown outcome: [^]*run 1s: done/m);
});

test('explains why a command cannot be executed', async () => {
  const { ask } = await listen();
  await ask('crahs n1', /did you mean "crash"\?/);
  await ask('crash n7', /^crash n7 failed: /);
  await ask('help', /^partition n1 n2 \| n3 n4 n5: /m);
  await ask('get a\n'.repeat(21), /20 commands are still waiting/);
});

test('reads each page of the tour once, and asks for commands', async () => {
  const { ask } = await listen();
  await ask('run 1s', /run 1s: done/);
  await ask('tour', /^Tour 1\/.*Press Enter to continue\.$/m);
  expect(await ask('run 1s', /run 1s: done/)).not.toContain('Tour');
  let page = '';
  while (!page.includes('Tour 2/')) page = await ask('', /Tour/);
  expect(page).toMatch(/Type: (set|write) /);
  await ask('end tour', /The tour has ended/);
});

test.each([
  ['quit', (input: PassThrough): unknown => input.write('quit\n')],
  ['the end of the input', (input: PassThrough): unknown => input.end()],
  ['a failed input', (input: PassThrough): unknown => input.emit('error', new Error('EIO'))],
  ['an endless line', (input: PassThrough): unknown => input.write('x'.repeat(10_000))],
])('ends at %s', async (_name, action) => {
  const { input, ended } = await listen();
  action(input);
  await expect(ended).resolves.toBeUndefined();
});
