/** Tests the clock of `lab run` in a free run: its pace, its load, its rest, and where moves fall. Real time is faked. */

import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { Pacer } from '../../../src/lab/live/pacer.ts';
import type { LiveView } from '../../../src/lab/live/protocol.ts';
import { LONG, sampleRows } from '../../support/tags.ts';
import { type Edit, SOLUTIONS, withFixture } from '../fixtures.ts';
import { SHAPES } from '../shapes.ts';
import { ThreadlessLab } from './threadless-lab.ts';

const ELECTION_TIMEOUT = '150 + 150 * this.io.random()';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

async function startRunning(edits: readonly Edit[] = [], file = 'reference.ts'): Promise<ThreadlessLab> {
  const lab = ThreadlessLab.startEdited(edits, file, 3);
  await lab.elect(1);
  await lab.run('resume');
  return lab;
}

async function wait(lab: ThreadlessLab, realMs: number): Promise<LiveView> {
  await vi.advanceTimersByTimeAsync(realMs);
  return lab.update();
}

describe('the pace', () => {
  test('is that of real time, and neither a pause nor a hold counts', async () => {
    const lab = await startRunning();
    const { atMs } = lab.view;
    await wait(lab, 1000);
    await lab.run('pause');
    await wait(lab, 3000);
    await lab.run('resume');
    await lab.control({ kind: 'hold' });
    await wait(lab, 3000);
    await lab.control({ kind: 'release' });
    expect((await wait(lab, 1000)).atMs - atMs).toBeCloseTo(2000, -2.3);
    expect(lab.view.lowSpeed).toBeUndefined();
  });

  test('is kept when a thaw makes old events due', async () => {
    const lab = await startRunning();
    await lab.run('freeze n2');
    const { atMs } = await wait(lab, 3000);
    await lab.run('thaw n2');
    expect((await wait(lab, 1000)).atMs - atMs).toBeCloseTo(1000, -2.3);
  });

  test('makes up at most 100 ms, and is called slow only while it is', () => {
    const pacer = new Pacer();
    let nowMs = 0;
    const run = (realMsPerEvent: number): number => {
      const startMs = performance.now();
      for (const endMs = nowMs + 2000; nowMs < endMs; nowMs += 10) {
        vi.advanceTimersByTime(Math.max(0, pacer.measureWait(nowMs, nowMs + 10)) + realMsPerEvent);
      }
      return performance.now() - startMs;
    };
    run(40);
    expect(pacer.lowSpeed).toBeCloseTo(0.25, 1);
    expect(run(0)).toBe(2000 - 100 - 10);
    expect(pacer.lowSpeed).toBeUndefined();
  });
});

describe('a move', () => {
  test('waits for the steps before it, and is checked against their result', async () => {
    const lab = ThreadlessLab.startEdited([]);
    const responses = await Promise.all(
      ['timeout n1', 'step', 'step', 'set x 1', 'crash leader'].map((each) => lab.run(each)),
    );
    expect(responses[3]).toBe('sent to n1');
    expect(lab.text).toMatch(/n1 → leader[^]*n1 command x=1[^]*n1 crashes.*$/);
  });

  test('between two steps keeps the second, although the first has found nothing', async () => {
    const lab = await startRunning();
    await lab.run('run until term 9 within 200ms');
    const responses = await Promise.all(['step', 'step', 'crash n1', 'step'].map((each) => lab.run(each)));
    expect(responses).toEqual([expect.stringMatching(/^nothing happened/), '', '', '']);
    expect(lab.text).toMatch(/n1 crashes[^]*→ candidate/);
  });

  test('acts at once during a run, which goes on', async () => {
    const lab = ThreadlessLab.startEdited([[ELECTION_TIMEOUT, '1e6']]);
    await lab.elect(1);
    const [response] = await Promise.all([lab.runUntil('leader n2'), lab.timeOut(2)]);
    expect(response).toBe('now n2 is the leader');
  });
});

describe('the clock', () => {
  test.for([[[]], [['crash n3']], [['freeze n3']], [['crash n1']], [['set x 1', 'load 20', 'load off']]])(
    'rests five seconds after %j, until the next move',
    async ([commands = []]) => {
      const lab = await startRunning();
      await lab.run(...commands);
      expect(await wait(lab, 4900)).toMatchObject({ isResting: false });
      const { atMs } = await wait(lab, 2000);
      expect(await wait(lab, 60_000)).toMatchObject({ isResting: true, isPaused: false, atMs });

      await lab.run('heal');
      expect((await wait(lab, 1000)).atMs - atMs).toBeCloseTo(1000, -2.3);
      expect(lab.view).toMatchObject({ isResting: false, lowSpeed: undefined });
      await wait(lab, 6000);
      await lab.run('pause');
      expect(lab.view).toMatchObject({ isResting: false, isPaused: true });
    },
  );

  test.for<[string, readonly Edit[]]>([
    ['load 2', []],
    ['slow n2>n3 10ms', []],
    ['lossy n2>n3 10%', []],
    ['isolate n3', [[ELECTION_TIMEOUT, '1e6']]],
    ['cut n3>n1', []],
    ['freeze n1', [[ELECTION_TIMEOUT, '1e6']]],
    ['crash n1', [[ELECTION_TIMEOUT, '1e6']]],
    [
      'set x 1',
      [
        ['this.log[m.prevLogIndex]?.term', 'm.entries.length > 0 ? -1 : 0'],
        ['return this.replicate(from);', 'return;'],
      ],
    ],
  ])('does not rest after %s', async ([command, edits]) => {
    const lab = await startRunning(edits);
    await lab.run(command);
    expect(await wait(lab, 7000)).toMatchObject({ isResting: false, isPaused: false });
  });

  test('does not rest in a run until a condition', async () => {
    const lab = await startRunning();
    expect(await lab.runUntil('term 9', 7000)).toMatch(/^its limit of 7s has passed/);
  });

  test('does not rest before the late election of a timer that nothing restarts', async () => {
    const lab = await startRunning([
      [ELECTION_TIMEOUT, '7000 + 1000 * this.io.random()'],
      ["this.io.clearTimer('election');", ''],
    ]);
    expect((await wait(lab, 9000)).nodes[0]?.currentTerm).toBe(2);
  });

  test('does not rest before the late election of a node that counts ticks', async () => {
    const lab = ThreadlessLab.startEdited([
      [
        "this.io.setTimer('election', 150 + 150 * this.io.random());",
        "this.left = 60 + 40 * this.io.random(); this.io.setTimer('election', 100);",
      ],
      [
        'else this.startElection();',
        "else if (--this.left > 0) this.io.setTimer('election', 100); else this.startElection();",
      ],
      ["this.role = 'follower'; this.resetTimer();", "this.role = 'follower';"],
    ]);
    await lab.run('run until leader', 'resume');
    expect((await wait(lab, 10_000)).nodes[0]?.currentTerm).toBeGreaterThan(1);
  });

  test('does not rest before a flood that grows slowly between nodes that agree', async () => {
    const lab = await startRunning([
      [ELECTION_TIMEOUT, '1e6'],
      ["'heartbeat', 50", "'heartbeat', 4000"],
      ['if (!m.success) {', 'this.replicate(from); if (!m.success) {'],
    ]);
    expect(await wait(lab, 6000)).toMatchObject({ isResting: false });
  });
});

test.for(sampleRows([...SOLUTIONS, ...SHAPES], 8))(
  'the solution "$name" keeps up with the load, and then rests',
  LONG,
  (fixture) =>
    withFixture(fixture, async (path) => {
      const lab = new ThreadlessLab(path);
      await lab.run('run until leader', 'resume', 'load 20');
      const healthy = { behindIds: [], unreplicatedIds: [], needlessElectionCount: 0, alarmCount: 0 };
      for (let i = 0; i < 50; i++) expect(await wait(lab, 100)).toMatchObject(healthy);
      expect(lab.view.committedCount).toBeGreaterThan(80);
      await lab.run('load off');
      expect(await wait(lab, 6000)).toMatchObject({ ...healthy, isResting: true });
    }),
);

describe('the load', () => {
  test('has its rate in the time of the cluster, and sends nothing in a pause', async () => {
    const lab = await startRunning();
    await lab.run('load 200');
    const { committedCount } = await wait(lab, 1000);
    expect(committedCount).toBeGreaterThan(190);
    await lab.runFor(1000);
    expect(lab.view.committedCount).toBeLessThanOrEqual(200);
  });

  test.for([50, 300, 900])('leaves no follower behind that gets one entry every %i ms', async (heartbeatMs) => {
    const edits: readonly Edit[] = [
      ["'beat', 50", `'beat', ${heartbeatMs}`],
      ['150 + 150', '2000 + 2000'],
    ];
    const lab = await startRunning(edits, 'one-entry.ts');
    await lab.run('load 500');
    for (let i = 0; i < 60; i++) expect(await wait(lab, 100)).toMatchObject({ behindIds: [], unreplicatedIds: [] });
    expect(lab.view.committedCount).toBeGreaterThan(6000 / heartbeatMs / 2);
  });

  test.for([['isolate n1'], ['slow n1>n2 1s'], ['crash n2']])(
    'does not wait for a follower after %s',
    async ([fault = '']) => {
      const lab = await startRunning([[ELECTION_TIMEOUT, '1e6']]);
      await lab.run(fault, 'load 20');
      expect((await wait(lab, 1100)).nodes[0]?.lastIndex).toBeGreaterThanOrEqual(20);
    },
  );

  test('goes on, and the followers are named, if they never get an entry', async () => {
    const lab = await startRunning([['entry: n.log[at] ?? null', 'entry: null']], 'one-entry.ts');
    await lab.run('load 20');
    expect(await wait(lab, 4000)).toMatchObject({ unreplicatedIds: [2, 3] });
    expect(lab.view.nodes[0]?.lastIndex).toBeGreaterThan(30);
  });

  test('warns once about a leader that ignores it', async () => {
    const lab = await startRunning([['onCommand(command: string) {', 'onCommand(command: string) { return;']]);
    await lab.run('load 2');
    await wait(lab, 6000);
    expect(lab.events.filter(({ text }) => text.includes('its log is still empty'))).toHaveLength(1);
  });
});
