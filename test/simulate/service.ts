/**
 * A realistic service on two servers: a rate limiter, idempotency keys, stock, an outbox, a job queue and a cron job.
 * Each part is either correct or has a race condition that is typical for it.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { OxideError } from '../../src/client.ts';
import type { ProcessContext, Simulation } from '../../src/simulate.ts';
import { captureFailure } from './failure.ts';

type Client = ProcessContext['client'];
/** The work that a part of the service repeats, and the check of its final state. */
interface Part {
  readonly work: (context: ProcessContext) => Promise<void>;
  readonly check: (client: Client) => Promise<void> | void;
}

const MEAN_WORK_INTERVAL_MS = 1000;
const FAULT_PHASE_MS = 12_000;
/**
 * How long the service runs without faults before it is checked. This is longer than any lock lasts, so that all work
 * gets done.
 */
const RECOVERY_MS = 15_000;

async function readNumber(store: { getText(key: string): Promise<string | undefined> }, key: string): Promise<number> {
  return Number((await store.getText(key)) ?? 0);
}

/** Allows at most three requests in ten seconds. */
function createRateLimiter(isCorrect: boolean): Part {
  const allowedCounts = new Map<string, number>();
  const tryAdmit = async (client: Client, key: string): Promise<boolean> => {
    if (isCorrect) {
      return client.transaction(async (tx) => {
        const count = await readNumber(tx, key);
        if (count < 3) tx.set(key, String(count + 1), { ttlMs: 60_000 });
        return count < 3;
      });
    }
    const count = await readNumber(client, key);
    if (count < 3) await client.set(key, String(count + 1), { ttlMs: 60_000 });
    return count < 3;
  };
  return {
    work: async ({ client }) => {
      const key = `requests/${Math.floor(Date.now() / 10_000)}`;
      if (await tryAdmit(client, key)) allowedCounts.set(key, (allowedCounts.get(key) ?? 0) + 1);
    },
    check: () => expect(Math.max(...allowedCounts.values()), 'requests in ten seconds').toBeLessThan(4),
  };
}

/**
 * Each order must be charged only once, although customers who get no response send it again, perhaps to the other
 * server.
 */
function createIdempotentCharging(isCorrect: boolean): Part {
  const charge = async (client: Client, id: string): Promise<void> => {
    if (isCorrect) {
      return client.transaction(async (tx) => {
        if ((await tx.get(`served/${id}`)) !== undefined) return;
        tx.set(`served/${id}`, 'yes', { ttlMs: 86_400_000 });
        tx.set('charged', String((await readNumber(tx, 'charged')) + 1));
      });
    }
    if ((await client.get(`served/${id}`)) !== undefined) return;
    await client.increment('charged');
    await client.set(`served/${id}`, 'yes', { ttlMs: 86_400_000 });
  };
  return {
    work: async ({ client }) => {
      for (const id of ['a', 'b']) await charge(client, id);
    },
    check: async (client) => expect(await readNumber(client, 'charged'), 'orders that were charged').toBe(2),
  };
}

/** Sells four apples, and must write exactly one bill for each. The key `apples` counts the apples that were sold. */
function createStock(isCorrect: boolean): Part {
  const sell = async (client: Client): Promise<void> => {
    if (isCorrect) {
      return client.transaction(async (tx) => {
        const apples = await readNumber(tx, 'apples');
        if (apples === 4) return;
        tx.set('apples', String(apples + 1));
        tx.set('bills', String((await readNumber(tx, 'bills')) + 1));
      });
    }
    const apples = await readNumber(client, 'apples');
    if (apples === 4) return;
    await client.set('apples', String(apples + 1));
    await client.increment('bills');
  };
  return {
    work: ({ client }) => sell(client),
    check: async (client) => expect(await readNumber(client, 'bills'), 'bills for four apples').toBe(4),
  };
}

/** Each order causes a message, which is sent by whichever server finds it in the outbox. */
function createOutbox(isCorrect: boolean): Part {
  const sentMessages = new Set<string>();
  const placeOrder = async (client: Client, id: string): Promise<void> => {
    if (isCorrect) {
      return client.transaction(async (tx) => {
        if ((await tx.get(`order/${id}`)) !== undefined) return;
        tx.set(`order/${id}`, 'tea');
        tx.set(`outbox/${id}`, 'thanks');
      });
    }
    if (!(await client.cas(`order/${id}`, undefined, 'tea'))) return;
    await client.set(`outbox/${id}`, 'thanks');
  };
  return {
    work: async ({ client }) => {
      await placeOrder(client, '1');
      for (const { key } of await client.scan('outbox/')) {
        await sleep(20);
        sentMessages.add(String(key));
        await client.delete(key);
      }
    },
    check: () => expect([...sentMessages], 'messages').toEqual(['outbox/1']),
  };
}

/** Each job must be done, even if a worker dies. */
function createJobQueue(isCorrect: boolean): Part {
  const claimOptions = isCorrect ? { ttlMs: 5000 } : {};
  return {
    work: async ({ name, client }) => {
      await client.cas('job/1', undefined, 'to do');
      if ((await client.getText('job/1')) !== 'to do') return;
      if (!(await client.cas('claim/1', undefined, name, claimOptions))) return;
      await sleep(20);
      await client.set('job/1', 'done');
    },
    check: async (client) => expect(await client.getText('job/1'), 'the job').toBe('done'),
  };
}

/** Each backup must be made by only one server. */
function createCronJob(isCorrect: boolean): Part {
  const backups: string[] = [];
  const tryClaim = async (client: Client, dueTime: string): Promise<boolean> => {
    if (isCorrect) return client.cas(`backup/${dueTime}`, undefined, 'mine', { ttlMs: 60_000 });
    if ((await client.getText('backup')) === dueTime) return false;
    await client.set('backup', dueTime);
    return true;
  };
  return {
    work: async ({ client }) => {
      const dueTime = new Date(Math.ceil(Date.now() / 5000) * 5000);
      await sleep(dueTime.getTime() - Date.now());
      if (await tryClaim(client, dueTime.toISOString())) backups.push(dueTime.toISOString());
    },
    check: () => expect(backups, 'backups').toEqual([...new Set(backups)]),
  };
}

const PARTS = {
  limiter: createRateLimiter,
  idempotency: createIdempotentCharging,
  stock: createStock,
  outbox: createOutbox,
  queue: createJobQueue,
  cron: createCronJob,
} as const;
export type PartName = keyof typeof PARTS;
export const PART_NAMES: readonly PartName[] = ['limiter', 'idempotency', 'stock', 'outbox', 'queue', 'cron'];

/** Repeats the work of a part forever. Errors of the store, such as rejected requests and timeouts, are ignored. */
async function repeat(context: ProcessContext, { work }: Part): Promise<never> {
  for (;;) {
    try {
      await work(context);
    } catch (error) {
      if (!(error instanceof OxideError)) throw error;
    }
    await sleep(MEAN_WORK_INTERVAL_MS * (0.5 + Math.random()));
  }
}

/**
 * Creates a test body that runs the service with the given parts. Those in `racyParts` use the version with the race
 * condition.
 */
export function createServiceTest(names: readonly PartName[], racyParts: readonly PartName[] = []) {
  return async ({ spawn, client, settle }: Simulation): Promise<void> => {
    const parts = names.map((name) => PARTS[name](!racyParts.includes(name)));
    const server = (context: ProcessContext): Promise<unknown> =>
      Promise.all(parts.map((part) => repeat(context, part)));
    for (const name of ['anna', 'ben']) spawn(name, server, { restarts: true });
    await sleep(FAULT_PHASE_MS);
    await settle();
    await sleep(RECOVERY_MS);
    for (const { check } of parts) await check(client);
  };
}

/** The message of the assertion that the race in each part violates. */
const SYMPTOMS: Readonly<Record<PartName, RegExp>> = {
  limiter: /^requests/,
  idempotency: /^orders/,
  stock: /^bills/,
  outbox: /^messages/,
  queue: /^the job/,
  cron: /^backups/,
};
/** The search is bounded by runs instead of time, so that its result does not depend on the machine. */
const SEARCH_SEED_COUNT = 100;

/** Expects that a simulation finds the race in this part. */
export async function expectRaceFound(name: PartName): Promise<void> {
  const error = await captureFailure({ seeds: SEARCH_SEED_COUNT }, createServiceTest([name], [name]));
  expect(error.message).toMatch(SYMPTOMS[name]);
}
