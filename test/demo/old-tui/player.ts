/** Somebody who plays levels at the screen by keys alone, and waits until time stops. */
import { breaker } from '../../../src/sim/mutants/index.ts';
import { PLACES } from '../../../src/demo/lessons/address.ts';
import { defined } from '../../../src/lib/assert.ts';
import type { Key } from '../../../src/demo/old-tui/keys.ts';
import { shownLesson, type ShownLesson } from '../../../src/demo/old-tui/positions.ts';
import { ScreenSession } from '../../../src/demo/old-tui/session.ts';
import type { LessonPlace, State } from '../../../src/demo/old-tui/state.ts';
import { VirtualCluster } from '../../../src/sim/time-travel/virtual-cluster.ts';
import { immediate } from './typist.ts';

/** A frame is drawn 20 ms after a key, and the screen looks with each. */
const FRAME_MS = 25;

/** The same key twice at once would be a held one. */
const ASIDE: readonly Key[] = [
  { kind: 'named', name: 'right' },
  { kind: 'named', name: 'left' },
];

export class Player {
  readonly #cluster: VirtualCluster;
  #session: ScreenSession | undefined;

  private constructor(cluster: VirtualCluster) {
    this.#cluster = cluster;
  }

  /** The caller lets them {@link leave}. */
  static async sitDown(): Promise<Player> {
    const cluster = await VirtualCluster.start({ nodes: 5, seed: 1, breaker });
    // Nobody watches.
    for (let i = 0; i < 5; i++) cluster.time.steer('faster');
    return new Player(cluster);
  }

  get state(): State {
    return defined(this.#session, 'session').state;
  }

  get lesson(): LessonPlace {
    return defined(this.state.lesson, 'lesson');
  }

  get shown(): ShownLesson {
    return defined(shownLesson(this.state), 'lesson');
  }

  /** Begins a level, on the cluster of the one before. */
  async open(name: string): Promise<void> {
    this.#session?.close();
    this.#session = new ScreenSession({
      cluster: Promise.resolve(this.#cluster),
      nodes: 5,
      place: defined(PLACES.get(name), name),
      ascii: false,
      size: { columns: 80, rows: 24 },
      show: () => undefined,
    });
    void this.#session.run();
    await this.#rest();
  }

  /** Presses keys, one after the other, each when time has stopped. */
  async press(...names: readonly string[]): Promise<void> {
    for (const name of names) {
      const key: Key = name === 'Enter' ? { kind: 'named', name: 'enter' } : { kind: 'char', char: name };
      this.#session?.keys([...ASIDE, key]);
      await this.#rest();
    }
  }

  /** Reads all hints, and one more: the next act. */
  async readHints(count: number): Promise<void> {
    for (let i = 0; i <= count; i++) this.#session?.keys([{ kind: 'char', char: 'i' }]);
    await this.#rest();
  }

  /** Types a command. */
  async say(command: string): Promise<void> {
    this.#session?.line(command);
    await this.#rest();
  }

  async leave(): Promise<void> {
    this.#session?.close();
    await this.#cluster.stop();
  }

  async #rest(): Promise<void> {
    do await immediate();
    while (
      !this.state.isReady ||
      this.state.coming !== undefined ||
      this.#cluster.view().time?.isRunning === true
    );
    this.#session?.keys([]);
    await new Promise((resolve) => setTimeout(resolve, FRAME_MS));
  }
}
