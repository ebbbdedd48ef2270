/**
 * Checks that keys with a time to live do not expire early. The checker writes its own keys, which the other simulated
 * clients do not use, and renews them at random times.
 */

import { type Put, createExpiringPut } from '../../kv/operation.ts';
import type { Random } from '../../lib/random.ts';
import { createWriteRequest } from '../../net/request-kinds.ts';
import type { NodeId } from '../../raft/entry.ts';
import { fail } from './violation.ts';
import type { WorkloadOptions } from './workload.ts';

/** The maximum number of keys that are renewed and read. Beyond this number, the oldest key is no longer tracked. */
const TRACKED_KEYS_MAX = 20;

interface ExpiringKey {
  readonly key: string;
  readonly ttlMs: number;
  /** The key must not expire before this time. */
  earliestExpiryMs: number;
}

interface ExpiringKeysOptions extends Pick<WorkloadOptions, 'nowMs' | 'send'> {
  /** How much faster than real time the clock of a node may run: 0.1 for 10 %. */
  readonly clockDriftMax: number;
}

type ResponseCallback = Parameters<WorkloadOptions['send']>[2];

export class ExpiringKeys {
  readonly #random: Random;
  readonly #options: ExpiringKeysOptions;
  readonly #keys: ExpiringKey[] = [];
  #keyCount = 0;
  /** The time at which {@link tick} next has something to do. */
  deadlineMs = 0;

  constructor(random: Random, options: ExpiringKeysOptions) {
    this.#random = random;
    this.#options = options;
  }

  /**
   * Writes, renews or reads a key, if a request is due.
   *
   * @param runningNodes the nodes that may receive the request
   */
  tick(runningNodes: readonly NodeId[]): void {
    const random = this.#random;
    const nowMs = this.#options.nowMs();
    if (nowMs < this.deadlineMs) return;
    this.deadlineMs = nowMs + random.int(50, 400);
    const node = runningNodes[random.int(0, Math.max(0, runningNodes.length - 1))];
    if (node === undefined) return;
    const trackedKey = this.#keys[random.int(0, TRACKED_KEYS_MAX)];
    if (trackedKey === undefined) this.#createKey(node);
    else if (random.chance(0.4)) this.#put(node, trackedKey, true);
    else this.#read(node, trackedKey);
  }

  #createKey(node: NodeId): void {
    const ttlMs = this.#random.int(200, this.#random.chance(0.5) ? 3000 : 60_000);
    this.#put(node, { key: `x${++this.#keyCount}`, ttlMs, earliestExpiryMs: 0 }, false);
  }

  #put(node: NodeId, expiringKey: ExpiringKey, isRenewal: boolean): void {
    const sentMs = this.#options.nowMs();
    const value = isRenewal ? '' : 'v';
    const put: Put = {
      ...createExpiringPut(expiringKey.key, value, expiringKey.ttlMs),
      ignoreValue: isRenewal,
    };
    const onResponse: ResponseCallback = (response) => {
      if (response === 'lost' || response.kind !== 'done') return;
      if (response.result.kind !== 'put') return;
      expiringKey.earliestExpiryMs = Math.max(
        expiringKey.earliestExpiryMs,
        sentMs + expiringKey.ttlMs / (1 + this.#options.clockDriftMax),
      );
      if (!isRenewal && this.#keys.push(expiringKey) > TRACKED_KEYS_MAX) this.#keys.shift();
    };
    this.#options.send(node, createWriteRequest(put), onResponse, { forward: true, retryInNodeSession: true });
  }

  #read(node: NodeId, expiringKey: ExpiringKey): void {
    const onResponse: ResponseCallback = (response) => {
      if (response === 'lost' || response.kind !== 'read') return;
      if (response.result.kind !== 'get' || response.result.keyValue !== undefined) return;
      const earlyMs = expiringKey.earliestExpiryMs - this.#options.nowMs();
      if (earlyMs > 0) fail('time to live', `${expiringKey.key} expired ${Math.ceil(earlyMs)} ms early`);
    };
    this.#options.send(node, { kind: 'query', query: { kind: 'get', key: expiringKey.key } }, onResponse, {
      forward: true,
    });
  }
}
