import { EventEmitter } from 'node:events';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { converse } from '../../../src/demo/old-tui/conversation.ts';
import { newsOf } from '../../../src/demo/old-tui/spoken.ts';
import { FakeCluster } from './fake-cluster.ts';
import { Bench } from './harness.ts';

const ENOUGH_MS = 300;

/** A listener at a cluster: what was said, and a keyboard to answer with. */
class Listener {
  readonly cluster = new FakeCluster(5);
  readonly said: string[] = [];
  readonly ended: Promise<void>;
  readonly #input = new EventEmitter();

  constructor() {
    this.ended = converse({
      cluster: Promise.resolve(this.cluster),
      nodes: 5,
      input: this.#input,
      say: (sentence) => void this.said.push(sentence),
      stopped: new Promise(() => undefined),
    });
  }

  /** @returns what is said to it */
  async type(line: string): Promise<readonly string[]> {
    const before = this.said.length;
    this.#input.emit('data', new TextEncoder().encode(`${line}\n`));
    await vi.advanceTimersByTimeAsync(ENOUGH_MS);
    return this.said.slice(before);
  }

  hangUp(): void {
    this.#input.emit('end');
  }
}

async function listen(): Promise<Listener> {
  const listener = new Listener();
  await vi.advanceTimersByTimeAsync(ENOUGH_MS);
  return listener;
}

beforeEach(() => {
  vi.useFakeTimers();
});

afterEach(() => {
  expect(vi.getTimerCount()).toBe(0);
  vi.useRealTimers();
});

describe('converse()', () => {
  it('says what happens once, answers commands, and ends with quit', async () => {
    const listener = await listen();
    expect(listener.said[0]).toBe('Starting 5 nodes. Type help for the commands, quit to end.');
    expect(listener.said).toContain('The cluster is ready.');
    expect(await listener.type('crash n2')).toEqual(['n2 has crashed.']);
    expect(await listener.type('crash n2')).toEqual(['n2 is crashed already: type restart n2.']);
    expect(await listener.type('write color red')).toEqual([
      expect.stringMatching(/^write color red: at index \d+\.$/),
    ]);
    expect(await listener.type('read color')).toEqual(['read color: red.']);
    expect(await listener.type('crsh n1')).toEqual(['There is no command "crsh": did you mean "crash"?']);
    expect(await listener.type('status')).toContainEqual(
      expect.stringMatching(/^n2: crashed, term \d+, log up to \d+, committed up to \d+\.$/),
    );
    expect(await listener.type('help')).toContain('crash n1: crash it; its disk survives.');
    await listener.type('quit');
    await listener.ended;
  });

  it('says nothing while nothing changes, draws nothing, and ends with its input', async () => {
    const listener = await listen();
    const before = listener.said.length;
    for (let i = 0; i < 50; i++) listener.cluster.advance(100);
    await vi.advanceTimersByTimeAsync(ENOUGH_MS);
    expect(listener.said.slice(before)).toEqual([]);
    for (const sentence of [
      ...listener.said,
      ...(await listener.type('status')),
      ...(await listener.type('help')),
    ])
      expect(sentence).toMatch(/^[\u0020-\u007e]+[.?!]$/);
    listener.hangUp();
    await listener.ended;
  });
});

describe('newsOf()', () => {
  it('tells of the loss of the majority, and of links', () => {
    const bench = new Bench({ columns: 80, rows: 24 }, 3);
    const cluster = new FakeCluster(3);
    bench.attach(cluster);
    const before = bench.state;
    void cluster.node(1).crash();
    void cluster.node(2).crash();
    expect(newsOf(before, bench.state)).toContain('No majority runs: nothing can be written.');
    const crashed = bench.state;
    cluster.partition([[1], [2, 3]]);
    cluster.publish();
    expect(newsOf(crashed, bench.state)).toEqual(['Some links are cut or disturbed.']);
    bench.close();
  });
});
