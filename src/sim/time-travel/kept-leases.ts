/**
 * Leases that other programs keep alive. Their clients live in real time: if virtual time jumps by half an hour, they renew
 * nothing, and every lock expires. So the cluster sends the renewals for them, as often as etcd's clients do.
 */
import type { StoreClient } from '../../client/store-client.ts';
import { type VirtualTime, betweenSlices } from './virtual-time.ts';

/** Clients renew a lease after this fraction of its time to live. */
const RENEWAL_PART = 1 / 3;

interface Leap {
  readonly ms: number;
  readonly isDone: () => boolean;
  readonly clock: Pick<VirtualTime, 'nowMs' | 'runFor'>;
  readonly client: Pick<StoreClient, 'operate' | 'close'>;
}

export class KeptLeases {
  /** By lease: its time to live, and how many streams keep it alive. */
  readonly #leases: Map<bigint, { readonly ttlMs: number; streams: number }> = new Map();

  /** The present leap without renewals. */
  #silence: Promise<unknown> | undefined;

  /** A stream keeps this lease alive until the returned function is called. */
  add(lease: bigint, ttlMs: number): () => void {
    const kept = this.#leases.get(lease) ?? { ttlMs, streams: 0 };
    kept.streams += 1;
    this.#leases.set(lease, kept);
    return () => {
      kept.streams -= 1;
      if (kept.streams === 0) this.#leases.delete(lease);
    };
  }

  /** Lets time pass as if all clients had stalled: their renewals arrive afterwards. */
  async leapSilently(run: () => Promise<boolean>): Promise<boolean> {
    const leap = run();
    this.#silence = leap;
    try {
      return await leap;
    } finally {
      this.#silence = undefined;
    }
  }

  /** Calls `renew` at once, or after a silent leap. */
  admit(renew: () => void): void {
    if (this.#silence === undefined) renew();
    else void this.#silence.then(renew, renew);
  }

  /** Lets time pass, and renews leases meanwhile. See `TimeControl.runFor`. @param leap.client is closed at the end */
  async leap({ ms, isDone, clock, client }: Leap): Promise<boolean> {
    const untilMs = clock.nowMs() + ms;
    // A client may have closed its stream just before the command, on another connection.
    await betweenSlices();
    try {
      for (;;) {
        const nextMs = Math.min(untilMs, clock.nowMs() + this.#renewEveryMs);
        const hasReached = await clock.runFor(nextMs - clock.nowMs(), isDone);
        // An early end: the user has stopped time.
        if (hasReached || nextMs === untilMs || clock.nowMs() < nextMs) return hasReached;
        this.#renew(client);
      }
    } finally {
      void client.close();
    }
  }

  /** Infinity while no lease is kept. */
  get #renewEveryMs(): number {
    return RENEWAL_PART * Math.min(Infinity, ...Array.from(this.#leases.values(), ({ ttlMs }) => ttlMs));
  }

  /** Sends a renewal for each lease, and awaits none: the replies need time to advance. */
  #renew(client: Leap['client']): void {
    // A lease that was revoked or has expired fails here, and its client finds out by itself.
    for (const id of this.#leases.keys())
      void client.operate({ kind: 'leaseKeepAlive', id }).catch(() => undefined);
  }
}
