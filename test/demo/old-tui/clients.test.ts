/** The page of the clients, over a real store in virtual time whose promise breaks, and over one that keeps it. */
import { afterEach, describe, expect, it } from 'vitest';
import { breaker } from '../../../src/sim/mutants/index.ts';
import { VirtualCluster } from '../../../src/sim/time-travel/virtual-cluster.ts';
import type { FrameSize } from '../../../src/demo/old-tui/frame-sink.ts';
import { KeyDecoder } from '../../../src/demo/old-tui/keys.ts';
import { ScreenSession } from '../../../src/demo/old-tui/session.ts';
import { Bench } from './harness.ts';

const undo: (() => unknown)[] = [];

afterEach(async () => {
  for (const each of undo.splice(0)) await each();
});

/** A screen at which somebody types these commands, each when time has stopped again. */
async function play(commands: readonly string[], broken?: string): Promise<ScreenSession> {
  const rule = broken === undefined ? {} : { broken };
  const cluster = await VirtualCluster.start({ breaker, nodes: 5, seed: 3, ...rule });
  const session = new ScreenSession({
    cluster: Promise.resolve(cluster),
    nodes: 5,
    ascii: false,
    size: { columns: 80, rows: 24 },
    show: () => undefined,
    suspend: () => undefined,
  });
  undo.push(
    () => session.close(),
    () => cluster.stop(),
  );
  void session.run();
  const decoder = new KeyDecoder();
  for (const command of commands) {
    do await new Promise((resolve) => setImmediate(resolve));
    while (!session.state.isReady || cluster.view().time?.isRunning === true);
    // A colon right behind another one would be a key that is held.
    session.keys([...decoder.push(new TextEncoder().encode('\u001b')), ...decoder.flush()]);
    session.keys(decoder.push(new TextEncoder().encode(`:${command}\r`)));
  }
  do await new Promise((resolve) => setImmediate(resolve));
  while (cluster.view().time?.isRunning === true);
  return session;
}

/** What the page shows of it. */
function pageOf({ state }: ScreenSession, size: FrameSize, ascii = false): string {
  const bench = new Bench(size, 5, { ascii });
  undo.push(() => bench.close());
  bench.state = { ...state, size, ascii };
  bench.type('gc');
  return `${bench.text().replace(/ +$/gm, '')}\n`;
}

const SIZES = [
  ['120x40', { columns: 120, rows: 40 }],
  ['80x24', { columns: 80, rows: 24 }],
  ['60x16', { columns: 60, rows: 16 }],
] as const;

/** Node 3 leads first, and 4 when it is gone. */
const LOST_WRITE = [
  'run until leader n3',
  'partition n1 n3 | n2 n4 n5',
  'write color red via n3',
  'run until leader n4',
  'read color via n4',
  'run 100ms',
];

describe('the page of the clients', () => {
  it.each(SIZES)('%s shows the answers that cannot be, where a rule is broken', async (name, size) => {
    const session = await play(LOST_WRITE, 'commits-one-short');
    await expect(pageOf(session, size)).toMatchFileSnapshot(`golden/clients-broken-${name}.txt`);
  });

  it.each(SIZES)('%s shows what became of a write that nobody answered', async (name, size) => {
    const session = await play(['write shape round', ...LOST_WRITE, 'run 5s', 'heal', 'run 1s']);
    await expect(pageOf(session, size)).toMatchFileSnapshot(`golden/clients-${name}.txt`);
  });
});
