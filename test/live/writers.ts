/**
 * Writers that keep a store busy and record their outcomes in a ledger, and a reader that checks the store against that
 * ledger.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import type { ClusterClient } from '../../src/client/api.ts';
import { decodeUtf8 } from '../../src/lib/bytes.ts';
import { OxideError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import { type Ledger, type WriteOutcome, buildValue } from './ledger.ts';

const KEYS_PER_GENERATION = 4;
/**
 * After a write with an unknown outcome, a write loop switches to a new set of keys, called a generation. This many
 * generations share a key prefix, so that `checkLedger()` can read them in one scan and stay far below `SCAN_LIMIT`.
 */
const GENERATIONS_PER_SCAN = 100;
const SCAN_LIMIT = 10_000;
/** The pause after a write that was not acknowledged. */
const ERROR_BACKOFF_MS = 20;

export const KEY_PREFIX = 'ledger/';

/** Runs several writers, each with its own keys. */
export class Writers {
  readonly #ledger: Ledger;
  readonly #clients: readonly ClusterClient[];
  readonly #violations: string[] = [];
  readonly #onAcknowledged: () => void;
  readonly #writeLoops: Promise<unknown>;
  #acknowledgementWaiters: (() => void)[] = [];
  #isStopping = false;

  /** Starts one writer for each client, and takes ownership of the clients. */
  constructor(options: {
    readonly ledger: Ledger;
    readonly clients: readonly ClusterClient[];
    readonly seed: string;
    /** The number of concurrent write loops per client. Each loop has its own keys. Default: 1. */
    readonly concurrency?: number;
    readonly onAcknowledged?: () => void;
  }) {
    const { ledger, clients, seed, concurrency = 1, onAcknowledged = () => undefined } = options;
    this.#onAcknowledged = onAcknowledged;
    this.#ledger = ledger;
    this.#clients = clients;
    this.#writeLoops = Promise.all(
      clients.flatMap((client, clientIndex) =>
        Array.from({ length: concurrency }, (_, loopIndex) =>
          this.#runWriteLoop(
            client,
            `${KEY_PREFIX}${clientIndex}/${loopIndex}`,
            new Random(`${seed}/${clientIndex}/${loopIndex}`),
          ),
        ),
      ),
    );
    // `stop()` reports the error.
    this.#writeLoops.catch(() => undefined);
  }

  /** The lost or duplicated writes that a failed compare-and-set has revealed. */
  get violations(): readonly string[] {
    return this.#violations;
  }

  waitForAcknowledgement(): Promise<void> {
    return new Promise((resolve) => this.#acknowledgementWaiters.push(resolve));
  }

  /** Waits for pending writes and closes the clients. Rejects if a writer got an unexpected error. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#writeLoops;
    await Promise.all(this.#clients.map((client) => client.close()));
  }

  async #runWriteLoop(client: ClusterClient, keyPrefix: string, random: Random): Promise<void> {
    let generation = 0;
    while (!this.#isStopping) {
      const scanIndex = Math.floor(generation / GENERATIONS_PER_SCAN);
      const key = `${keyPrefix}/${scanIndex}/${generation}/${random.int(1, KEYS_PER_GENERATION)}`;
      const outcome = await this.#writeOnce(client, key, random.chance(0.25));
      if (outcome === 'acknowledged') {
        const waiters = this.#acknowledgementWaiters;
        this.#acknowledgementWaiters = [];
        for (const resolve of waiters) resolve();
        this.#onAcknowledged();
      } else if (!this.#isStopping) {
        // A write with an unknown outcome may still be applied later, so the writer moves on to new keys.
        if (outcome === 'unknown') generation += 1;
        await sleep(ERROR_BACKOFF_MS);
      }
    }
  }

  async #writeOnce(client: ClusterClient, key: string, shouldUseCas: boolean): Promise<WriteOutcome> {
    const ledger = this.#ledger;
    const previousSeq = shouldUseCas ? ledger.getLastSeqIfAcknowledged(key) : undefined;
    const seq = ledger.beginWrite(key);
    const value = buildValue(key, seq);
    try {
      if (previousSeq === undefined) {
        await client.set(key, value);
      } else if (!(await client.cas(key, buildValue(key, previousSeq), value))) {
        // No other client writes this key, so the comparison fails only if our own write was lost or applied twice.
        this.#violations.push(
          `${key}: the compare-and-set of write ${seq} failed, although write ${previousSeq} was acknowledged`,
        );
        ledger.finishWrite(key, seq, 'rejected');
        return 'rejected';
      }
      ledger.finishWrite(key, seq, 'acknowledged');
      return 'acknowledged';
    } catch (error) {
      const outcome = classifyError(error);
      ledger.finishWrite(key, seq, outcome);
      return outcome;
    }
  }
}

/** Every error code except `unknown` and `closed` guarantees that the write had no effect. */
function classifyError(error: unknown): 'unknown' | 'rejected' {
  if (!(error instanceof OxideError)) throw error;
  return error.code === 'unknown' || error.code === 'closed' ? 'unknown' : 'rejected';
}

/** Reads all keys through `client` while the writers continue, and returns the violations. */
export async function checkLedger(client: ClusterClient, ledger: Ledger): Promise<readonly string[]> {
  const minSeqs = new Map(ledger.keys.map((key) => [key, ledger.getMinReadableSeq(key)]));
  const storedValues = new Map<string | undefined, string | undefined>();
  for (const scanPrefix of new Set(ledger.keys.map(getScanPrefix))) {
    const keyValues = await client.scan(scanPrefix, { limit: SCAN_LIMIT });
    for (const keyValue of keyValues) storedValues.set(decodeUtf8(keyValue.key), decodeUtf8(keyValue.value));
  }
  const violations = [...minSeqs].map(([key, minSeq]) => ledger.checkRead(key, storedValues.get(key), minSeq));
  return violations.filter((text) => text !== undefined);
}

/** Returns the prefix `ledger/CLIENT/LOOP/SCAN/`, with which `checkLedger()` scans for the key. */
function getScanPrefix(key: string): string {
  return key.split('/').slice(0, 4).join('/') + '/';
}
