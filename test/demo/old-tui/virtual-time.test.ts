/** The screen in virtual time, over a real cluster that stands still: the same frames on every machine. */
import { afterEach, describe, expect, it } from 'vitest';
import { runOfText } from '../../../src/sim/time-travel/run-text.ts';
import { VirtualCluster } from '../../../src/sim/time-travel/virtual-cluster.ts';
import type { FrameSize } from '../../../src/demo/old-tui/frame-sink.ts';
import { newsOf } from '../../../src/demo/old-tui/spoken.ts';
import { Bench } from './harness.ts';
import { Keyboard } from './keyboard.ts';
import { immediate, Typist } from './typist.ts';

const undo: (() => unknown)[] = [];

afterEach(async () => {
  for (const each of undo.splice(0)) await each();
});

async function sitDown(size: FrameSize, ascii = false): Promise<{ bench: Bench; cluster: VirtualCluster }> {
  const cluster = await VirtualCluster.start({ nodes: 5, seed: 3 });
  const bench = new Bench(size, 5, { ascii });
  undo.push(
    () => bench.close(),
    () => cluster.stop(),
  );
  bench.attach(cluster);
  return { bench, cluster };
}

/** Goes on by turns until a message of this kind is under way. */
function goOnUntil(cluster: VirtualCluster, what: string): void {
  const isUnderWay = (): boolean =>
    cluster.view().time?.messageGroups.some((each) => each.what === what) === true;
  for (let steps = 0; !isUnderWay(); steps++) {
    expect(steps).toBeLessThan(100);
    cluster.time.steer('turn');
  }
}

describe('the screen in virtual time', () => {
  it.each([
    ['time-120x40', { columns: 120, rows: 40 }, false],
    ['time-80x24', { columns: 80, rows: 24 }, false],
    ['time-60x16', { columns: 60, rows: 16 }, false],
    ['time-80x24-ascii', { columns: 80, rows: 24 }, true],
  ] as const)('%s is as drawn: votes under way', async (name, size, ascii) => {
    const { bench, cluster } = await sitDown(size, ascii);
    goOnUntil(cluster, 'yes');
    const frame = bench.text().replace(/ +$/gm, '');
    await expect(`${frame}\n`).toMatchFileSnapshot(`golden/${name}.txt`);
  });

  it.each([
    [120, 40],
    [80, 24],
    [60, 16],
  ])('y gives a text of the run that can be taken from the screen of %d by %d', async (columns, rows) => {
    const { bench, cluster } = await sitDown({ columns, rows });
    goOnUntil(cluster, 'yes');
    bench.type('y');
    expect(bench.effects).toEqual([{ kind: 'share' }]);
    bench.act({ kind: 'shared', command: `oxide-kv replay "${await cluster.time.share()}"` });
    expect((await runOfText(bench.text())).position.atMs).toBe(cluster.view().atMs);
    expect(bench.text()).toContain('select all of it here');
    bench.act({ kind: 'shared', command: 'x'.repeat(1001) });
    expect(bench.text()).toContain('into a file');
    bench.type('\u001b');
    expect(bench.text()).not.toContain('okv1');
  });

  it('shows a run that is played before anybody may press a key', async () => {
    const { cluster: first } = await sitDown({ columns: 80, rows: 24 });
    goOnUntil(first, 'yes');
    const run = await runOfText(await first.time.share());
    const typist = await Typist.sitDown({ ...run, isToPlay: true }, (cluster) => cluster.play(run));
    undo.push(() => typist.leave());
    typist.session.line('crash n1');
    expect(typist.state.toast?.text).toMatch(/being replayed|starting/);
    while (!typist.state.isReady) await immediate();
    expect(typist.state.view?.atMs).toBe(first.view().atMs);
    expect(typist.state.events.map(({ text }) => text)).toContainEqual(expect.stringContaining('candidate'));
    await typist.say('crash n1');
    expect(typist.cluster.node(1).state).toBe('crashed');
  });

  it('forgets the answers that were undone, also while time is stopped', async () => {
    const typist = await Typist.sitDown({ nodes: 3, seed: 5 });
    undo.push(() => typist.leave());
    const told = (): unknown => {
      const { results, workload, history } = typist.state;
      const ended = results.map(({ request, verdict }) => `${request}: ${verdict}`);
      return [ended, workload.okCount, workload.unknownCount, history.answerCount];
    };
    await typist.say('run until leader', 'write color red', 'run 200ms', 'load on', 'run 300ms', 'load off');
    await expect.poll(told).toEqual([['write color red: ok'], 5, 0, 6]);
    await typist.say('write color blue', 'undo');
    await expect.poll(told).toEqual([['write color red: ok'], 5, 0, 6]);
    await typist.say('undo', 'undo');
    await expect.poll(told).toEqual([['write color red: ok'], 0, 0, 1]);
    await typist.say('undo');
    await expect.poll(told).toEqual([[], 0, 0, 0]);
  });

  it.each([
    ['messages-120x40', { columns: 120, rows: 40 }, false],
    ['messages-80x24', { columns: 80, rows: 24 }, false],
    ['messages-60x16', { columns: 60, rows: 16 }, false],
    ['messages-80x24-ascii', { columns: 80, rows: 24 }, true],
  ] as const)('%s is as drawn: one message held back', async (name, size, ascii) => {
    const { bench, cluster } = await sitDown(size, ascii);
    goOnUntil(cluster, 'vote?');
    bench.type('gmh');
    for (const effect of bench.effects)
      if (effect.kind === 'message') cluster.handle(effect.act, effect.which);
    await expect(`${bench.text().replace(/ +$/gm, '')}\n`).toMatchFileSnapshot(`golden/${name}.txt`);
  });

  it('a message can be read to its end, also when it is gone', async () => {
    const { bench, cluster } = await sitDown({ columns: 80, rows: 24 });
    goOnUntil(cluster, 'vote?');
    bench.type('gm');
    while (!/›n3 +n\d +vote\?/.test(bench.text())) bench.type('\u001b[B');
    bench.type('\r');
    expect(bench.text()).toMatch(/candidateId +n3 +who wants to lead/);
    expect(bench.text()).toMatch(/arrives +in \d\.\d ms/);
    while (!/arrives +it has arrived/.test(bench.text())) cluster.time.steer('turn');
    bench.type('l');
    expect(bench.effects).toEqual([]);
    expect(bench.state.toast?.text).toContain('has arrived');
    bench.type('\u001b');
    expect(bench.text()).toContain('Enter reads one');
  });

  it('says at first how time is set going', async () => {
    const { bench } = await sitDown({ columns: 80, rows: 24 });
    expect(bench.text()).toContain('TIME STOPPED  at 0.000');
    expect(bench.text()).toContain('Space runs and stops time');
  });

  it('loses the message that would arrive next', async () => {
    const { cluster } = await sitDown({ columns: 80, rows: 24 });
    goOnUntil(cluster, 'would you?');
    const asked = (): readonly number[] => cluster.view().time?.messageGroups[0]?.to ?? [];
    expect(asked()).toHaveLength(4);
    cluster.handle('drop', { links: [], kinds: [], which: 'next' });
    expect(asked()).toHaveLength(3);
    const events: string[] = [];
    cluster.onEvent(({ node, kind, text }) => void events.push(`${node} ${kind} ${text}`));
    expect(events.at(-1)).toMatch(/^3 drop loses its message to n\d: would you\?$/);
  });

  it('shows messages that are held back, until they are let go', async () => {
    const { bench, cluster } = await sitDown({ columns: 120, rows: 40 });
    goOnUntil(cluster, 'yes');
    cluster.handle('hold', { links: [], kinds: ['voteReply'], which: 'all' });
    expect(bench.text()).toContain('yes (held)');
    cluster.handle('release', { links: [], kinds: [], which: 'all' });
    expect(bench.text()).not.toContain('(held)');
  });

  it('looks back at what was there, and goes on from where it was', async () => {
    const { bench, cluster } = await sitDown({ columns: 80, rows: 24 });
    // All but the last two lines: the tape tells the past from the present.
    const shown = (): string =>
      bench.text().replace('LOOKING BACK', 'TIME STOPPED').split('\n').slice(0, -2).join('\n');
    cluster.time.steer('slower'); // draws the beginning
    const frames = [shown()];
    while (cluster.view().leader === 0) {
      cluster.time.steer(frames.length % 2 === 0 ? 'event' : 'turn');
      while (cluster.view().time?.isRunning === true) await immediate();
      frames.push(shown());
    }
    const { hash } = cluster;
    for (const frame of frames.slice(0, -1).toReversed()) {
      // A slow machine draws more pictures on the way to an event.
      do cluster.time.steer('turnBack');
      while (shown() !== frame && cluster.view().time?.isPast === true && shown() !== frames[0]);
      expect(shown()).toBe(frame);
    }
    while (cluster.view().time?.isPast === true) cluster.time.steer('event');
    expect(bench.text()).toContain('TIME STOPPED');
    expect(cluster.hash, 'looking changes nothing').toBe(hash);
  });

  it('keys of time say so where time is real', () => {
    const keyboard = new Keyboard().ready();
    for (const key of [' ', '.', '>', ',', '<', '[', ']', 'l', 'd', 'k']) {
      expect(keyboard.type(key)).toEqual([]);
      expect(keyboard.toast).toContain('--clock real');
    }
  });

  it('tells those who listen that a request waits for time', async () => {
    const typist = await Typist.sitDown({ nodes: 3, seed: 5 });
    undo.push(() => typist.leave());
    const before = typist.state;
    await typist.say('write color red');
    const sentence = 'write color red: no answer yet, since time is stopped: type run.';
    expect(newsOf(before, typist.state)).toContain(sentence);
  });
});

describe('time in free play', () => {
  it('starts with an act, unless the user has stopped or stepped it, or types commands', async () => {
    const typist = await Typist.sitDown({ nodes: 3, seed: 5 });
    undo.push(() => typist.leave());
    const isRunning = (): boolean | undefined => typist.cluster.view().time?.isRunning;
    const press = (char: string): void => typist.session.keys([{ kind: 'char', char }]);
    press('c');
    expect(isRunning()).toBe(true);
    press(' ');
    press('r');
    expect(isRunning()).toBe(false);
    press(' ');
    expect(isRunning()).toBe(true);
    typist.session.line('stop');
    typist.session.line('cut n1');
    expect(isRunning()).toBe(false);
  });
});
