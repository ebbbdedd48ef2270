/** Runs the whole dashboard with Ink on a simulated cluster, and reads the screen of a terminal emulator. */

import headless from '@xterm/headless';
import { expect, onTestFinished, test, vi } from 'vitest';
import { runDashboard } from '../../src/dashboard/dashboard.tsx';
import { createStoreSource } from '../../src/dashboard/source.ts';
import { VirtualCluster } from '../../src/sim/virtual/virtual-cluster.ts';
import { until } from '../support/until.ts';
import { ESC } from './terminal-sequences.ts';
import { createTerminalStream } from './terminal-stream.ts';

const POLL_OPTIONS = { timeout: 30_000, interval: 10 };
const CTRL_W = '\u0017';
const WORDS = ['漢字ｶﾞ한국', 'q\u0323\u0307', 'नमस्ते क्षत्रिय', 'น้ำ ភាសាខ្មែរ', 'ශ්\u200dරී'];

/** tmux puts the letter behind a zero-width joiner into the previous cell. The emulator gives it a cell of its own. */
function narrowLikeTmux(text: string): string {
  return text.replaceAll(/\u200d./gu, '');
}

/** Virtual time stands still, so only keys change the screen. */
async function startDashboard() {
  const [stdin, stdout] = [createTerminalStream(), createTerminalStream()];
  const size = { cols: stdout.columns, rows: stdout.rows };
  const terminal = new headless.Terminal({ ...size, convertEol: true, allowProposedApi: true });
  let hasErased = false;
  stdout.setEncoding('utf8').on('data', (text: string) => {
    hasErased ||= text.includes(`${ESC}[2J`);
    terminal.write(narrowLikeTmux(text));
  });
  const spies = [
    vi.spyOn(process, 'stdin', 'get').mockReturnValue(Object.assign(stdin, { fd: 0 as const })),
    vi.spyOn(process, 'stdout', 'get').mockReturnValue(Object.assign(stdout, { fd: 1 as const })),
  ];

  const cluster = await VirtualCluster.start({ seed: 5, nodes: 3, timeoutOrder: [1] });
  await cluster.time.runFor(1500, () => false);
  const { promise: stopped, resolve: stop } = Promise.withResolvers<void>();
  const ended = runDashboard({ source: createStoreSource(cluster), stopped, hasLoad: false });
  onTestFinished(async () => {
    stop();
    await ended;
    for (const spy of spies) spy.mockRestore();
    await cluster.stop();
  });

  const readRows = (): string[] =>
    Array.from({ length: size.rows }, (_, row) => terminal.buffer.active.getLine(row)?.translateToString(true) ?? '');
  const waitFor = (text: string): Promise<void> =>
    expect.poll(() => readRows().join('\n'), POLL_OPTIONS).toContain(text);
  // The dashboard erases the screen and draws it again just after its first frame.
  await until(() => hasErased);
  return { stdin, stdout, readRows, waitFor };
}

test('pasted text is not taken for hotkeys, and goes into an open prompt', async () => {
  const { stdin, waitFor } = await startDashboard();
  stdin.push(`${ESC}[200~color${ESC}[201~`);
  await waitFor('Pasted text is ignored');
  stdin.push(`:${ESC}[200~set a\rb${ESC}[201~`);
  await waitFor(': set a b█');
});

test('what another program prints lands below the dashboard, and not on its header', async () => {
  const { stdin, stdout, readRows, waitFor } = await startDashboard();
  stdin.push('#');
  await waitFor('Unknown key');
  stdout.write('stray');
  await waitFor('stray');
  expect(readRows().at(0)).toMatch(/^ oxide-kv/);
  expect(readRows().at(-1)).toBe('stray');
});

test('a line that changes behind wide and combining characters keeps no rest of its old text', async () => {
  const { stdin, readRows, waitFor } = await startDashboard();
  for (const word of WORDS) {
    stdin.push(`:${word} old text`);
    await waitFor('old text█');
    stdin.push(`${CTRL_W}${CTRL_W}new`);
    await waitFor('new█');
    expect(readRows().join('\n')).toContain(`: ${narrowLikeTmux(word)} new█`);
    stdin.push(`${ESC}[27u`);
  }
});
