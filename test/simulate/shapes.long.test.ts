/**
 * Tests that the planned single faults find a bug whatever the shape of the program is, and that the corrected program
 * passes.
 */
import { EventEmitter } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { ProcessContext, Simulation, SimulationReport } from '../../src/simulate.ts';
import { captureError, simulatePlannedFaults } from './failure.ts';
import { Bank, type Pay, payOrders } from './payment-server.ts';
import { sampleRows } from '../support/tags.ts';

/** Creates the function of a server, and whatever the servers share. */
type Shape = (pay: Pay, simulation: Simulation) => (context: ProcessContext) => unknown;

async function repeat(work: () => Promise<unknown>): Promise<never> {
  for (;;) {
    await work();
    await sleep(1500);
  }
}

const query = (): Promise<void> => sleep(5 * Math.random());

const loop: Shape =
  (pay) =>
  ({ client }) =>
    repeat(() => payOrders(client, pay));

const cron: Shape =
  (pay) =>
  ({ client }) => {
    const schedule = (): void =>
      void setTimeout(() => void payOrders(client, pay).then(schedule), 10_000 - (Date.now() % 10_000));
    schedule();
  };

/** A fake of a message queue, which hands each message to the next consumer. */
class Queue {
  readonly #consumers: (() => Promise<void>)[] = [];
  #sentCount = 0;

  consume({ eachMessage }: { readonly eachMessage: () => Promise<void> }): void {
    this.#consumers.push(eachMessage);
  }

  send(): void {
    void this.#consumers[this.#sentCount++ % this.#consumers.length]?.();
  }
}

const SHAPES: Readonly<Record<string, Shape>> = {
  'a loop': loop,
  'an interval':
    (pay) =>
    ({ client }) =>
      void setInterval(() => void payOrders(client, pay), 1500),
  'a cron job': cron,
  'a listener': (pay) => {
    const bus = new EventEmitter();
    setInterval(() => bus.emit('tick'), 1500);
    return ({ client }) => bus.on('tick', () => void payOrders(client, pay));
  },
  'a transaction callback': (pay, { service }) => {
    const database = service({ transaction: (work: () => Promise<void>) => query().then(work) });
    return ({ client }) => repeat(() => database.transaction(() => payOrders(client, pay)));
  },
  'a queue': (pay, { service }) => {
    const queue = service(new Queue());
    setInterval(() => queue.send(), 1000);
    return ({ client }) => queue.consume({ eachMessage: () => payOrders(client, pay) });
  },
  'a job with further queries before it': (pay) => {
    let isPaid = false;
    const work = async (): Promise<void> => {
      await query();
      await query();
      await query();
      if (isPaid) return;
      await pay('order/17');
      await query();
      isPaid = true;
    };
    return ({ client }) => repeat(() => client.lock('payments', work, { ttlMs: 2000 }));
  },
  'an imported module': (pay) => async () => (await import('./payment-server.ts')).startServer(pay),
  'a job that exits after each round': (pay, { client: testClient }) => {
    setTimeout(() => void testClient.set('open', 'yes'), 2000);
    return async ({ client }) => {
      await sleep(1500);
      if ((await client.get('open')) !== undefined) await payOrders(client, pay);
      process.exit(0);
    };
  },
};

interface Program {
  readonly shape: Shape;
  readonly names?: readonly string[];
  readonly restarts?: boolean;
}

function trySingleFaults(program: Program, isCorrect: boolean): Promise<SimulationReport> {
  const { shape, names = ['anna', 'ben'], restarts = true } = program;
  return simulatePlannedFaults({}, async (simulation) => {
    const bank = new Bank();
    await simulation.client.set('order/17', 'open');
    const server = shape((order) => bank.pay(order, isCorrect), simulation);
    for (const name of names) simulation.spawn(name, server, { restarts });
    await sleep(shape === cron ? 40_000 : 12_000);
  });
}

const PROGRAMS: readonly (readonly [string, Program])[] = [
  ...Object.entries(SHAPES).map(([name, shape]) => [name, { shape }] as const),
  ['a cron job that is never killed', { shape: cron, restarts: false }],
  ['a loop in a single worker', { shape: loop, names: ['anna'] }],
];

test.each(PROGRAMS)('a single fault finds the double payment in %s', async (_, program) => {
  const { message } = await captureError(trySingleFaults(program, false));
  expect(message).toMatch(/^order\/17 was paid twice\n\nSeed \d+ fails [^\n]* with 1 fault:/);
});

test.each(sampleRows(PROGRAMS, 4))('an idempotent payment passes in %s', async (_, program) => {
  const { faults } = await trySingleFaults(program, true);
  for (const name of program.names ?? ['anna', 'ben']) expect(faults[name]).toBeGreaterThan(2);
});
