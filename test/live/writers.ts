/**
 * Writers that keep a store busy and record their outcomes in a ledger, and a reader that checks the store against that ledger.
 */
import type { ClusterClient } from '../../src/client/api.ts';
import { decodeUtf8 } from '../../src/lib/bytes.ts';
import { OxideError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import { type Ledger, type WriteOutcome, buildValue } from './ledger.ts';

const KEYS_PER_WRITER = 4;
/**
 * A writer moves to a new set of keys, called a generation, after a write with an unknown outcome. The check reads a block of
 * this many generations with one scan. The number of keys in a block stays far below `SCAN_LIMIT`.
 */
const GENERATIONS_PER_BLOCK = 100;
const SCAN_LIMIT = 10_000;
/** The pause after a write that was not acknowledged. */
const PAUSE_MS = 20;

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
    /** The number of writes that one writer has in flight, each to a different key. Default: 1. */
    readonly lanes?: number;
    readonly onAcknowledged?: () => void;
  }) {
    const { ledger, clients, seed, lanes = 1, onAcknowledged = () => undefined } = options;
    this.#onAcknowledged = onAcknowledged;
    this.#ledger = ledger;
    this.#clients = clients;
    this.#writeLoops = Promise.all(
      clients.flatMap((client, writer) =>
        Array.from({ length: lanes }, (_, lane) =>
          this.#runWriteLoop(client, `${KEY_PREFIX}${writer}/${lane}`, new Random(`${seed}/${writer}/${lane}`)),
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

  async #runWriteLoop(client: ClusterClient, lanePrefix: string, random: Random): Promise<void> {
    let generation = 0;
    while (!this.#isStopping) {
      const block = Math.floor(generation / GENERATIONS_PER_BLOCK);
      const key = `${lanePrefix}/${block}/${generation}/${random.int(1, KEYS_PER_WRITER)}`;
      const outcome = await this.#writeOnce(client, key, random.chance(0.25));
      if (outcome === 'acknowledged') {
        const waiters = this.#acknowledgementWaiters;
        this.#acknowledgementWaiters = [];
        for (const resolve of waiters) resolve();
        this.#onAcknowledged();
      } else if (!this.#isStopping) {
        // A write with an unknown outcome may still be applied later, so the writer moves on to new keys.
        if (outcome === 'unknown') generation += 1;
        await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
      }
    }
  }

  async #writeOnce(client: ClusterClient, key: string, shouldUseCas: boolean): Promise<WriteOutcome> {
    const ledger = this.#ledger;
    const previousSeq = shouldUseCas ? ledger.getCertainSeq(key) : undefined;
    const seq = ledger.beginWrite(key);
    const value = buildValue(key, seq);
    try {
      if (previousSeq === undefined) await client.set(key, value);
      else if (!(await client.cas(key, buildValue(key, previousSeq), value))) {
        // No other client writes this key, so the comparison fails only if our own write was lost or applied twice.
        this.#violations.push(`${key}: write ${seq} does not find write ${previousSeq}, which was acknowledged`);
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
  const minSeqs = new Map(ledger.keys.map((key) => [key, ledger.getMinSeq(key)]));
  const storedValues = new Map<string | undefined, string | undefined>();
  for (const block of new Set(ledger.keys.map(getBlockPrefix))) {
    const keyValues = await client.scan(block, { limit: SCAN_LIMIT });
    for (const keyValue of keyValues) storedValues.set(decodeUtf8(keyValue.key), decodeUtf8(keyValue.value));
  }
  const violations = [...minSeqs].map(([key, minSeq]) => ledger.checkRead(key, storedValues.get(key), minSeq));
  return violations.filter((text) => text !== undefined);
}

/** Returns the prefix `ledger/WRITER/LANE/BLOCK/`, which all keys of a block share. */
function getBlockPrefix(key: string): string {
  return key.split('/').slice(0, 4).join('/') + '/';
}
