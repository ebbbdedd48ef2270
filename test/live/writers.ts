/**
 * Writers that keep a store busy and record their outcomes in a ledger, and a reader that checks the store against that ledger.
 */
import type { ClusterClient } from '../../src/client/api.ts';
import { decodeUtf8 } from '../../src/lib/bytes.ts';
import { OxideError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import { type Ledger, type Outcome, buildValue } from './ledger.ts';

const KEYS_PER_WRITER = 4;
/** The number of key generations that one scan reads. The result stays far below the limit of a scan. */
const GENERATIONS_PER_BLOCK = 100;
const ROWS_MAX = 10_000;
/** The pause after a write that was not acknowledged. */
const PAUSE_MS = 20;

export const KEY_PREFIX = 'ledger/';

/** Runs several writers, each with its own keys. */
export class Writers {
  readonly #ledger: Ledger;
  readonly #clients: readonly ClusterClient[];
  readonly #violations: string[] = [];
  readonly #acknowledged: () => void;
  readonly #running: Promise<unknown>;
  #listeners: (() => void)[] = [];
  #isStopping = false;

  /** Starts one writer for each client, and takes ownership of the clients. */
  constructor(options: {
    readonly ledger: Ledger;
    readonly clients: readonly ClusterClient[];
    readonly seed: string;
    /** The number of writes that one writer has in flight, each to a different key. Default: 1. */
    readonly lanes?: number;
    readonly acknowledged?: () => void;
  }) {
    const { ledger, clients, seed, lanes = 1, acknowledged = () => undefined } = options;
    this.#acknowledged = acknowledged;
    this.#ledger = ledger;
    this.#clients = clients;
    this.#running = Promise.all(
      clients.flatMap((client, writer) =>
        Array.from({ length: lanes }, (_, lane) =>
          this.#write(client, `${KEY_PREFIX}${writer}/${lane}`, new Random(`${seed}/${writer}/${lane}`)),
        ),
      ),
    );
    // `stop()` reports the error.
    this.#running.catch(() => undefined);
  }

  /** The lost or duplicated writes that a failed compare-and-set has revealed. */
  get violations(): readonly string[] {
    return this.#violations;
  }

  /** Resolves with the next acknowledged write. */
  nextAcknowledgement(): Promise<void> {
    return new Promise((resolve) => this.#listeners.push(resolve));
  }

  /** Waits for pending writes and closes the clients. Rejects if a writer got an unexpected error. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#running;
    await Promise.all(this.#clients.map((client) => client.close()));
  }

  async #write(client: ClusterClient, lane: string, random: Random): Promise<void> {
    let generation = 0;
    while (!this.#isStopping) {
      const block = Math.floor(generation / GENERATIONS_PER_BLOCK);
      const key = `${lane}/${block}/${generation}/${random.int(1, KEYS_PER_WRITER)}`;
      const outcome = await this.#writeOnce(client, key, random.chance(0.25));
      if (outcome === 'acknowledged') {
        const listeners = this.#listeners;
        this.#listeners = [];
        for (const listener of listeners) listener();
        this.#acknowledged();
      } else if (!this.#isStopping) {
        // A write with an unknown outcome may still be applied later, so the writer moves on to new keys.
        if (outcome === 'unknown') generation += 1;
        await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
      }
    }
  }

  async #writeOnce(client: ClusterClient, key: string, asCas: boolean): Promise<Outcome> {
    const ledger = this.#ledger;
    const before = asCas ? ledger.getCertainWrite(key) : undefined;
    const seq = ledger.begin(key);
    const value = buildValue(key, seq);
    try {
      if (before === undefined) await client.set(key, value);
      else if (!(await client.cas(key, buildValue(key, before), value))) {
        // No other client writes this key, so the comparison fails only if our own write was lost or applied twice.
        this.#violations.push(`${key}: write ${seq} does not find write ${before}, which was acknowledged`);
        ledger.settle(key, seq, 'refused');
        return 'refused';
      }
      ledger.settle(key, seq, 'acknowledged');
      return 'acknowledged';
    } catch (error) {
      const outcome = classifyError(error);
      ledger.settle(key, seq, outcome);
      return outcome;
    }
  }
}

/** Every error code except `unknown` and `closed` guarantees that the write had no effect. */
function classifyError(error: unknown): 'unknown' | 'refused' {
  if (!(error instanceof OxideError)) throw error;
  return error.code === 'unknown' || error.code === 'closed' ? 'unknown' : 'refused';
}

/** Reads all keys through `client` while the writers continue, and returns the violations. */
export async function checkLedger(client: ClusterClient, ledger: Ledger): Promise<readonly string[]> {
  const floors = new Map(ledger.keys.map((key) => [key, ledger.floor(key)]));
  const found = new Map<string | undefined, string | undefined>();
  for (const block of new Set(ledger.keys.map(getBlockPrefix))) {
    const rows = await client.scan(block, { limit: ROWS_MAX });
    for (const row of rows) found.set(decodeUtf8(row.key), decodeUtf8(row.value));
  }
  const wrong = [...floors].map(([key, floor]) => ledger.checkRead(key, found.get(key), floor));
  return wrong.filter((text) => text !== undefined);
}

/** Returns the prefix that a key shares with its block. */
function getBlockPrefix(key: string): string {
  return key.split('/').slice(0, 4).join('/') + '/';
}
