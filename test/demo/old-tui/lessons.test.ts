/** The tour and the levels, played by keys over a real cluster in virtual time. */
import { readFile } from 'node:fs/promises';
import { afterEach, describe, expect, it } from 'vitest';
import { breaker } from '../../../src/sim/mutants/index.ts';
import { VirtualCluster, type VirtualClusterOptions } from '../../../src/sim/time-travel/virtual-cluster.ts';
import { LESSONS } from '../../../src/demo/lessons/lessons.ts';
import { at } from '../../../src/lib/assert.ts';
import type { FrameSize } from '../../../src/demo/old-tui/frame-sink.ts';
import { KeyDecoder } from '../../../src/demo/old-tui/keys.ts';
import { shownLesson } from '../../../src/demo/old-tui/positions.ts';
import { ScreenSession, type DemoOptions } from '../../../src/demo/old-tui/session.ts';
import type { State } from '../../../src/demo/old-tui/state.ts';
import { marksOf } from '../../../src/demo/old-tui/tape.ts';
import { Bench } from './harness.ts';

const [TOUR, { positions: LEVELS }] = LESSONS;
const { positions: PAGES } = TOUR;
const SMALL = { columns: 80, rows: 24 };
const undo: (() => unknown)[] = [];

afterEach(async () => {
  for (const each of undo.splice(0)) await each();
});

/** Somebody who presses keys and waits until time stops. */
class Learner {
  readonly session: ScreenSession;
  isOver = false;
  readonly #keys = new KeyDecoder();
  readonly #bench: Bench;

  /** @param cluster started, or about to */
  constructor(
    cluster: Promise<VirtualCluster>,
    size: FrameSize,
    options: Pick<DemoOptions, 'place'> = { place: { lesson: TOUR, index: 0 } },
  ) {
    this.#bench = new Bench(size, 5);
    this.session = new ScreenSession({ ...options, cluster, nodes: 5, ascii: false, size, show: ignore });
    void this.session.run().then(() => (this.isOver = true));
    undo.push(
      () => this.session.close(),
      () => this.#bench.close(),
      async () => (await cluster).stop(),
    );
  }

  static async sitDown(options?: Pick<DemoOptions, 'place'>, size: FrameSize = SMALL): Promise<Learner> {
    const cluster = await startCluster();
    // Nobody watches: time need not be slow where something happens.
    for (let i = 0; i < 5; i++) cluster.time.steer('faster');
    const learner = new Learner(Promise.resolve(cluster), size, options);
    await learner.arrival();
    return learner;
  }

  get state(): State {
    return this.session.state;
  }

  /** The screen as it is now. */
  get frame(): string {
    return this.draw({});
  }

  /** The same on another screen. */
  draw(look: Partial<Pick<State, 'size' | 'detail'>>): string {
    this.#bench.state = { ...this.state, ...look };
    return this.#bench.text().replace(/ +$/gm, '');
  }

  async type(text: string): Promise<void> {
    this.press(text);
    await this.arrival();
  }

  press(text: string): void {
    this.session.keys([...this.#keys.push(new TextEncoder().encode(text)), ...this.#keys.flush()]);
  }

  /** Resolves when the cluster is where the lesson wants it. */
  async arrival(): Promise<void> {
    do await immediate();
    while (
      !this.state.isReady ||
      this.state.coming !== undefined ||
      this.state.lesson?.phase === 'moving' ||
      (this.state.lesson?.lesson.isGuided === false && this.state.lesson.missing === undefined) ||
      this.state.view?.time?.isRunning === true
    );
  }
}

/** As `demo` starts it, beside the first page. */
function startCluster(options: Partial<VirtualClusterOptions> = {}): Promise<VirtualCluster> {
  const { nodes, seed, eager } = at(PAGES, 0);
  return VirtualCluster.start({ breaker, nodes, seed, eager, ...options });
}

function ignore(): void {
  // The state is drawn instead.
}

function immediate(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

describe('the tour', () => {
  it('says at each moment what is so, and whoever presses what it shows comes to its end', async () => {
    const learner = await Learner.sitDown({ place: { lesson: TOUR, index: 0 } });
    const views = [
      { name: '80x24', size: SMALL, detail: 'few' },
      { name: '60x16', size: { columns: 60, rows: 16 }, detail: 'few' },
      { name: 'large-80x24', size: SMALL, detail: 'large' },
    ] as const;
    const frames = new Map<string, string[]>(views.map(({ name }) => [name, []]));
    for (let shown = shownLesson(learner.state); shown !== undefined; shown = shownLesson(learner.state)) {
      const [key = ''] = [...shown.keys.keys()];
      for (const { name, ...look } of views) {
        const frame = learner.draw(look);
        frames.get(name)?.push(frame);
        // Nothing is cut.
        const flat = frame.replaceAll(/\s+/g, ' ');
        for (const text of [shown.text, shown.question, shown.verdict?.text ?? '', `› ${key}`])
          expect(flat, name).toContain(text);
      }
      await learner.type(key === 'Enter' ? '\r' : key);
    }
    expect(learner.frame).toContain('What has happened');
    for (const [name, drawn] of frames) {
      expect(drawn.length).toBeGreaterThan(PAGES.length);
      await expect(`${drawn.join('\n\n')}\n`).toMatchFileSnapshot(`golden/tour-${name}.txt`);
    }
  }, 120_000);

  it('begins at any page, and leads back: to where the page began, and to the one before', async () => {
    const learner = await Learner.sitDown({ place: { lesson: TOUR, index: 6 } });
    const first = learner.frame;
    expect(first).toContain('Tour, 7 of');
    await learner.type('yc');
    expect(learner.frame).toContain('n2 ★ LEADER');
    await learner.type('\u001b[D');
    expect(learner.frame).toBe(first);
    await learner.type('\u001b[D');
    expect(learner.frame).toContain('Tour, 6 of');
  });

  it('looks as its page shows it, which leaves out empty lines', async () => {
    const learner = await Learner.sitDown({ place: { lesson: TOUR, index: 9 } });
    const readme = await readFile(new URL('../../../src/demo/lessons/README.md', import.meta.url), 'utf8');
    const [whole, frame] = [readme, learner.frame].map((text) => text.replaceAll(/\n+/g, '\n'));
    expect(whole).toContain(frame);
  });

  it('says whether a prediction was right, and what other keys would lead on', async () => {
    const learner = await Learner.sitDown({ place: { lesson: TOUR, index: 1 } });
    await learner.type('x');
    expect(learner.state.toast?.text).toContain('one of 1 2 3 4 5');
    await learner.type('4');
    expect(learner.frame).toContain('You said "n4". The answer is "n3".');
  });

  it('has on its tape what was cut before the learner came', async () => {
    const learner = await Learner.sitDown({ place: { lesson: TOUR, index: 7 } });
    await learner.type('3');
    await learner.type('\r');
    expect(marksOf([], learner.state.events).map(({ kind }) => kind)).toContain('cut');
  });

  it('names the value that is lost', async () => {
    const learner = await Learner.sitDown({ place: { lesson: TOUR, index: 10 } });
    expect(learner.frame).toContain('not safe yet: it is in the log');
    await learner.type('2h');
    expect(learner.frame).toContain('now lost: no client was told that');
    expect(learner.state.results[0]?.fate?.lostIndex).toBe(3);
  });

  it('asks before it ends, but for the first page, where nothing would be lost', async () => {
    const learner = await Learner.sitDown({ place: { lesson: TOUR, index: 2 } });
    await learner.type('q');
    expect(learner.frame).toContain('demo --tour 3');
    await learner.type('n');
    expect(learner.isOver).toBe(false);
    await learner.type('q\u001b[Bq');
    expect(learner.isOver).toBe(true);
    const other = await Learner.sitDown({ place: { lesson: TOUR, index: 0 } });
    await other.type('q');
    expect(other.isOver).toBe(true);
  });

  it('is where it was after T, whatever was done since', async () => {
    const learner = await Learner.sitDown({ place: { lesson: TOUR, index: 2 } });
    const { frame } = learner;
    await learner.type('\u001b');
    expect(learner.frame).toContain('What has happened');
    await learner.type('.');
    await learner.type('3c');
    await learner.type('T');
    expect(learner.frame).toBe(frame);
    expect(learner.state.events.map(({ text }) => text)).not.toContain('crash n3');
  });

  it('waits behind the words on the screen, and is there again after them', async () => {
    const learner = await Learner.sitDown({ place: { lesson: TOUR, index: 1 } });
    // The same key twice at once would be a held one.
    await learner.type('?\u001b[B?');
    expect(learner.frame).toContain('Words');
    expect(learner.frame).toContain('Esc back');
    await learner.type('c');
    expect(learner.frame).toContain('Words');
    await learner.type('\u001b');
    expect(learner.frame).toContain('Tour, 2 of');
  });

  it.each([
    ['Enter begins the tour', '\r', 'A moment', 'Tour, 2 of'],
    ['? lists the keys', '?', 'Time ', 'Time '],
    ['? twice explains the words', '?\u001b[B?', 'Words', 'Words'],
    ['Esc leads to free play', '\u001b', 'Starting 5 nodes', 'What has happened'],
  ])('does what a key says while the nodes still start: %s', async (_, keys, before, after) => {
    const cluster = startCluster();
    const learner = new Learner(cluster, SMALL);
    expect(learner.frame).toContain('Tour, 1 of');
    learner.press(keys);
    expect(learner.frame).toContain(before);
    await cluster;
    while (!learner.state.isReady || learner.state.coming !== undefined) await immediate();
    expect(learner.frame).toContain(after);
    // Nobody is led: time runs.
    expect(learner.state.lesson === undefined).toBe(keys === '\u001b');
  });
});

describe('a level', () => {
  it('is solved at the moment when its goals are met, and the next one follows', async () => {
    const learner = await Learner.sitDown({});
    await learner.type('gt');
    expect(learner.frame).toContain(`0 of ${LEVELS.length} done`);
    await learner.type('b');
    expect(learner.frame).toContain('Goal: two nodes believe that they lead. 0 acts, par 1.');
    await learner.type('z');
    await learner.type(' ');
    expect(learner.state.view?.leader).toBe(1);
    expect(learner.frame).toMatch(/Done: 1 act, par 1\.\s+n3 sleeps, and dreams/);
    await learner.type('gt');
    expect(learner.frame).toContain(`1 of ${LEVELS.length} done`);
    await learner.type('\u001b');
    await learner.type('\r');
    expect(learner.frame).toContain('Five can be too few, 3 of');
  });

  it('gives hints, the last of which is the next act of its solution, and begins again', async () => {
    const learner = await Learner.sitDown({});
    await learner.type('gta');
    for (const hint of LEVELS[0]?.hints ?? []) {
      await learner.type('i\u001b[C\u001b[D');
      expect(learner.frame.replaceAll(/\s+/g, ' ')).toContain(hint);
    }
    await learner.type('i');
    expect(learner.frame).toContain('Enter crash n3');
    // From here the solution does not go on.
    await learner.type('1c');
    expect(learner.frame).toContain('R begin again');
    await learner.type('R');
    // Who has read the hints keeps them.
    expect(learner.frame).toContain('Enter crash n3');
    expect(learner.frame).toContain('0 acts');
    expect(learner.state.solved.size).toBe(0);
  });
});
