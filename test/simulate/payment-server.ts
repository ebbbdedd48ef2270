/** The guide's payment job, and a server module that runs it. */
import { setTimeout as sleep } from 'node:timers/promises';
import { OxideError, connect } from '../../src/client.ts';
import type { ProcessContext } from '../../src/simulate.ts';

/** A fake of a bank, with random latency. It fails the run at the second payment of an order. */
export class Bank {
  readonly #paidOrders: Set<string> = new Set();

  async pay(order: string, isIdempotent: boolean): Promise<void> {
    await sleep(200 * Math.random());
    if (this.#paidOrders.has(order) && !isIdempotent) throw new Error(`${order} was paid twice`);
    this.#paidOrders.add(order);
  }
}

export type Pay = (order: string) => Promise<void>;

/** Pays the open orders. An error of the store ends the attempt. */
export async function payOrders(client: ProcessContext['client'], pay: Pay): Promise<void> {
  try {
    for (const { key } of await client.scan('order/')) {
      const order = String(key);
      if (!(await client.cas(`claim/${order}`, undefined, 'mine', { ttlMs: 3000 }))) continue;
      if ((await client.get(order)) === undefined) continue;
      await pay(order);
      await client.delete(order);
    }
  } catch (error) {
    if (!(error instanceof OxideError)) throw error;
  }
}

export async function startServer(pay: Pay): Promise<void> {
  const client = await connect('db.example.com:7000');
  setInterval(() => void payOrders(client, pay), 1500);
}
