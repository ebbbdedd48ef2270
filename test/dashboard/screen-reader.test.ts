/**
 * Tests the screen reader mode of the demo on a simulated cluster. cli/process.long.test.ts runs it on a real one.
 */

import { PassThrough } from 'node:stream';
import { expect, onTestFinished, test } from 'vitest';
import { runScreenReader } from '../../src/dashboard/plain/screen-reader.ts';
import { VirtualCluster } from '../../src/sim/virtual/virtual-cluster.ts';

interface ScreenReaderFixture {
  readonly input: PassThrough;
  readonly completion: Promise<void>;
  /** Types a line, and waits for a matching response. Returns everything that was printed in the meantime. */
  readonly enterLine: (line: string, response: RegExp) => Promise<string>;
}

async function startScreenReader(): Promise<ScreenReaderFixture> {
  const cluster = await VirtualCluster.start({ nodes: 3, seed: 1 });
  const input = new PassThrough();
  let output = '';
  const printLine = (text: string): void => void (output += `${text}\n`);
  const completion = runScreenReader({ cluster, input, printLine, stopped: new Promise(() => {}) });
  onTestFinished(async () => {
    input.end();
    await completion;
    await cluster.stop();
  });
  const enterLine = async (line: string, response: RegExp): Promise<string> => {
    output = '';
    input.write(`${line}\r\n`);
    await expect.poll(() => output, { timeout: 20_000, interval: 5 }).toMatch(response);
    return output;
  };
  return { input, completion, enterLine };
}

test('reports events, responses and the status as sentences', async () => {
  const { enterLine } = await startScreenReader();
  await enterLine('status', /^There is no leader\.$/m);
  await enterLine('run 1s', /^n1 wins term 1: .*\.$[^]*run 1s: done/m);
  await enterLine('set color red\nrun 1s', /^set color red: at index \d+\.$[^]*run 1s: done/m);
  await enterLine('crash n2', /^crash n2: done\.$/m);
  await enterLine('isolate n3', /done/);
  const status = await enterLine('status', /Acknowledged writes: 1\. The history is linearizable\./);
  expect(status).toMatch(/^n1 is leader in term 1, .*\nn2 is down .*crashed.*\nn3 is follower .*isolated/m);
  await enterLine('set color blue via n1\nrun 1s', /^set color blue via n1 has an unknown outcome: [^]*run 1s: done/m);
});

test('speaks the outcome of a fault', async () => {
  const { enterLine } = await startScreenReader();
  await enterLine('set color red\nrun 2s', /run 2s: done/);
  await enterLine('crash n1', /done/);
  await enterLine(
    'run 2s',
    /^Leader n1 crashed\. (n\d) took over in .* s\. The 1 write acknowledged by then was read back from \1\.$/m,
  );
});

test('says how a read was confirmed, or what it waits for', async () => {
  const { enterLine } = await startScreenReader();
  await enterLine('run 1s', /run 1s: done/);
  await enterLine('get x\nrun 1s', /^get x: no such key \(confirmed by ReadIndex\)\.$[^]*run 1s: done/m);
  await enterLine('isolate n2', /done/);
  await enterLine('get x via n2\nrun 1s', /^get x via n2 waits for a leader: n2 knows none/m);
});

test('explains why a command cannot be executed', async () => {
  const { enterLine } = await startScreenReader();
  await enterLine('crahs n1', /did you mean "crash"\?/);
  await enterLine('crash n7', /^crash n7 failed: /);
  await enterLine('help', /^partition n1 n2 \| n3 n4 n5: /m);
  await enterLine('get a\n'.repeat(21), /20 commands are still waiting/);
});

test('announces each page of the tour only once, and tells the user which commands to type', async () => {
  const { enterLine } = await startScreenReader();
  await enterLine('run 1s', /run 1s: done/);
  await enterLine('tour', /^Tour 1\/.*Press Enter to continue\.$/m);
  expect(await enterLine('run 1s', /run 1s: done/)).not.toContain('Tour');
  let page = '';
  while (!page.includes('Tour 2/')) page = await enterLine('', /Tour/);
  expect(page).toMatch(/Type: (set|write) /);
  await enterLine('end tour', /The tour has ended/);
});

test.each([
  ['quit', (input: PassThrough): unknown => input.write('quit\n')],
  ['the end of the input', (input: PassThrough): unknown => input.end()],
  ['an error on the input stream', (input: PassThrough): unknown => input.emit('error', new Error('EIO'))],
  ['an overlong line', (input: PassThrough): unknown => input.write('x'.repeat(10_000))],
])('exits on %s', async (_name, action) => {
  const { input, completion } = await startScreenReader();
  action(input);
  await expect(completion).resolves.toBeUndefined();
});

test('names the role of a node that asks for pre-votes in words', async () => {
  const { enterLine } = await startScreenReader();
  await enterLine('run 1s', /run 1s: done/);
  await enterLine('isolate n3', /done/);
  await enterLine('run 3s', /run 3s: done/);
  expect(await enterLine('status', /^n3 is /m)).toMatch(/^n3 is pre-candidate in term 1, /m);
});
