/**
 * Tests that a callback runs as the process that it belongs to, and that a pass says which processes the faults have
 * missed.
 */
import { EventEmitter } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { type ProcessContext, type Simulation, simulate } from '../../src/simulate.ts';
import { captureWarnings } from './failure.ts';

const ONE_RUN = { seeds: 1, nodes: 1 };

test.each([
  ['a plain emitter', false],
  ['a service', true],
])('a listener on %s runs as its process, waits while that is paused, and dies with it', async (_, isWrapped) => {
  await simulate(ONE_RUN, async ({ spawn, service }) => {
    const bus = isWrapped ? service(new EventEmitter()) : new EventEmitter();
    const calls: string[] = [];
    const removed = (): void => void calls.push('removed');
    const anna = spawn('anna', () => {
      const { pid } = process;
      bus.on('job', (job: string) => calls.push(`${job} ${process.pid === pid}`));
      bus.once('job', () => calls.push('once'));
      bus.on('job', removed);
      bus.once('job', removed);
      bus.off('job', removed);
      bus.off('job', removed);
    });
    await anna.done;
    bus.emit('job', 'first');
    expect(bus.listenerCount('job')).toBe(1);
    anna.freeze();
    bus.emit('job', 'second');
    await sleep(100);
    expect(calls).toEqual(['first true', 'once']);
    anna.thaw();
    await sleep(100);
    anna.crash();
    bus.emit('job', 'third');
    await sleep(100);
    expect(calls).toEqual(['first true', 'once', 'second true']);
  });
});

test('a listener gets its events in order, even if one is emitted at the moment when a pause ends', async () => {
  await simulate(ONE_RUN, async ({ spawn }) => {
    const bus = new EventEmitter();
    const jobs: number[] = [];
    const anna = spawn('anna', () => bus.on('job', (job: number) => jobs.push(job)));
    await anna.done;
    anna.freeze();
    bus.emit('job', 1);
    await sleep(100);
    bus.emit('job', 2);
    anna.thaw();
    bus.emit('job', 3);
    await sleep(100);
    expect(jobs).toEqual([1, 2, 3]);
  });
});

test('a listener that removes itself is not called again for the events of a pause', async () => {
  await simulate(ONE_RUN, async ({ spawn }) => {
    const bus = new EventEmitter();
    const calls: string[] = [];
    const takeOne = (job: string): void => {
      bus.off('job', takeOne);
      calls.push(job);
    };
    const anna = spawn('anna', () => bus.on('job', takeOne).once('job', () => calls.push('once')));
    await anna.done;
    anna.freeze();
    for (const job of ['first', 'second']) bus.emit('job', job);
    anna.thaw();
    await sleep(100);
    expect(calls).toEqual(['first', 'once']);
  });
});

test.each(['on', 'once', 'addListener', 'prependListener', 'prependOnceListener'] as const)(
  'a listener that was added with %s() dies with its process',
  async (method) => {
    await simulate(ONE_RUN, async ({ spawn }) => {
      const bus = new EventEmitter();
      const anna = spawn('anna', () => bus[method]('job', () => expect.unreachable()));
      await anna.done;
      anna.crash();
      expect(bus.emit('job')).toBe(true);
      await sleep(100);
    });
  },
);

const add = (a: number, b: number): number => a + b;

test('a service sees the properties of a callback, and gets built-in classes as they are', async () => {
  await simulate(ONE_RUN, async ({ spawn, service }) => {
    const registry = service({
      describe: (handler: { name: string; length: number; topic: string }) => [
        handler.name,
        handler.length,
        handler.topic,
      ],
      isNumeric: (schema: { age: unknown }) => schema.age === Number,
    });
    await spawn('anna', () => {
      expect(registry.describe(Object.assign(add, { topic: 'sums' }))).toEqual(['add', 2, 'sums']);
      expect(registry.isNumeric({ age: Number })).toBe(true);
    }).done;
  });
});

test('a service sees a rejection if a process is killed during its callback', async () => {
  await simulate(ONE_RUN, async ({ spawn, service }) => {
    const events: string[] = [];
    const database = service({
      transaction: (work: () => Promise<unknown>) => work().catch((error: unknown) => events.push(String(error))),
    });
    const anna = spawn('anna', () => database.transaction(() => sleep(100).then(() => events.push('goes on'))));
    await sleep(50);
    anna.crash();
    await sleep(200);
    expect(events).toEqual(['Error: anna was killed']);
  });
});

test('a service never gets a promise instead of the result of a synchronous callback, whatever the fault', async () => {
  const { faults } = await simulate({ seeds: 8, nodes: 1 }, async ({ spawn, service }) => {
    let count = 0;
    const counter = service({
      async update(change: (n: number) => number) {
        await sleep(5);
        count = change(count);
        expect(count).toBeTypeOf('number');
      },
    });
    const server = (): Promise<unknown> => Promise.all([sleep(1), counter.update((n) => n + 1)]);
    await spawn('anna', server, { restarts: true }).done;
  });
  expect(faults['anna']).toBeGreaterThan(3);
});

/** Calls a handler of anna directly, so that it runs as the test. */
const callHandler =
  (start: (context: ProcessContext) => unknown) =>
  async ({ spawn }: Simulation): Promise<void> => {
    const handlers: (() => Promise<unknown>)[] = [];
    await spawn('anna', async (context) => {
      await start(context);
      handlers.push(() => context.client.increment('n'));
    }).done;
    for (const handler of handlers) await handler();
  };

const search = (options: object, start: (context: ProcessContext) => unknown, count: number): Promise<string> =>
  captureWarnings(async () => {
    const { faults } = await simulate({ seeds: 3, nodes: 1, ...options }, callHandler(start));
    expect(faults).toEqual({ anna: count });
  });

test('a pass counts the faults of each process, and warns about code that they have missed', async () => {
  expect(await search({}, () => undefined, 0)).toMatch(/^The simulation passed, but anna met no fault\..*\n.*$/);
  expect(await search({}, () => sleep(1), 1)).toMatch(/^[^\n]* the test itself used the client of anna\..*\n.*$/);
  expect(await search({ faults: false }, () => undefined, 0)).toBe('');
});
