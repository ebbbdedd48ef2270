/**
 * The profile `steady` checks that a cluster stays available while nothing fails. Its nodes have the settings of
 * `oxide-kv node`, and meet only ordinary adversity. No new term may begin, no renewed lock or lease may be lost, and
 * no small write may wait long.
 */

import {
  type Operation,
  type OperationResult,
  createLockTxn,
  createPut,
  createRangeQuery,
  createTxn,
  createExpiringPut,
} from '../../kv/operation.ts';
import { ALL_KEYS } from '../../lib/key-range.ts';
import { Random } from '../../lib/random.ts';
import { createWriteRequest } from '../../net/request-kinds.ts';
import type { NodeId } from '../../raft/entry.ts';
import { HEALTHY_DISK, type HostResult } from '../engine/host.ts';
import { type SteadyFaultKind, generateSteadyFaults } from './generate.ts';
import type { PathCoverage } from './report.ts';
import type { RunState } from './run-state.ts';
import type { InjectFault } from './target.ts';
import { fail } from './violation.ts';

/** The prefix of the paths that say which adversity really affected a run. */
export const ADVERSITY_PATH = 'adversity: ';
/** A run proves nothing if it has observed fewer kinds of adversity than this. */
const OBSERVED_KINDS_MIN = 3;

const SYNC_MS_MAX = 300;
const PAUSE_MS_MAX = 500;
/**
 * A pause is so short that it delays a message and its reply by at most this long, together with one sync at each end.
 */
const ROUND_TRIP_MS_MAX = 800;
/** A small write may take six round trips. README.md lists them. */
const WRITE_MS_MAX = 6 * ROUND_TRIP_MS_MAX;
/** The default time to live of the client's `lock()`. */
const TTL_MS = 10_000;

export class SteadyRun {
  readonly #run: RunState;
  readonly #paths: PathCoverage;
  readonly #random: Random;
  readonly #observations: Set<string> = new Set();
  /** The term of the first leader. Until that leader is elected, any term may begin. */
  #term = Infinity;
  #leader: NodeId = 0;
  /** The earliest time for the next fault of each kind. */
  readonly #notBeforeMs: Map<SteadyFaultKind, number> = new Map();

  constructor(run: RunState, paths: PathCoverage) {
    this.#run = run;
    this.#paths = paths;
    this.#random = new Random(`${run.plan.nodeSettings.seed}/steady`);
  }

  get isVacuous(): boolean {
    return this.#observations.size < OBSERVED_KINDS_MIN;
  }

  /** Starts the clients and schedules the faults. Call it once a leader is elected. */
  start(omittedFaults: ReadonlySet<number> | undefined): void {
    const { plan, scheduler, nemesis } = this.#run;
    this.#leader = scheduler.leader;
    this.#term = scheduler.node(scheduler.leader).observation?.raft.term ?? 0;
    // The first write at each node opens that node's session, which takes a commit of its own.
    for (const id of plan.nodes) this.#write(id, createPut('small', ''));
    this.#holdLock(this.#random.pick(plan.nodes));
    this.#holdLease(this.#random.pick(plan.nodes));
    this.#repeat(200, () => this.#writeSmallValue(this.#random.pick(plan.nodes)));
    const injectors = { ...this.#createDelays(), ...this.#createLoads() };
    nemesis.schedule.scheduleFaults(generateSteadyFaults(plan), omittedFaults, ({ number, kind }) => {
      if (scheduler.nowMs < (this.#notBeforeMs.get(kind) ?? 0)) return undefined;
      const random = new Random(`${plan.nodeSettings.seed}/fault/${number}`);
      const text = injectors[kind](random.chance(0.4) ? scheduler.leader : random.pick(plan.nodes), random);
      if (text !== undefined) scheduler.annotate(text);
      return text;
    });
  }

  checkTurn(id: NodeId, { observation, diskMs, events }: Extract<HostResult, { readonly kind: 'up' }>): void {
    const { term, role } = observation.raft;
    if (id === this.#leader && role !== 'leader') {
      fail('stable leader', `n${id} has stepped down, although nothing has failed`);
    }
    if (term > this.#term) fail('stable leader', `n${id} is in term ${term}, although nothing has failed`);
    if (diskMs > SYNC_MS_MAX / 2) this.#observe('a slow disk blocked a node');
    if (observation.pausedReadCount > 0) this.#observe('a list took several turns');
    if (events.some(({ kind }) => kind === 'snapshot' || kind === 'flush')) this.#observe('a snapshot was saved');
  }

  #observe(text: string): void {
    this.#observations.add(text);
    this.#paths.add(`${ADVERSITY_PATH}${text}`);
  }

  /** Skips the faults of these kinds for a while. */
  #suspend(durationMs: number, ...kinds: readonly SteadyFaultKind[]): void {
    for (const kind of kinds) this.#notBeforeMs.set(kind, this.#run.scheduler.nowMs + durationMs);
  }

  #repeat(intervalMs: number, callback: () => void): void {
    this.#run.nemesis.schedule.after(intervalMs, () => {
      callback();
      this.#repeat(intervalMs, callback);
    });
  }

  /** Sends a write, which must succeed. */
  #write(id: NodeId, operation: Operation, onResult?: (result: OperationResult) => void): void {
    const options = { forward: true, retryInNodeSession: true };
    this.#run.scheduler.submit(
      id,
      createWriteRequest(operation),
      (reply) => {
        if (reply !== 'lost' && reply.kind === 'done' && reply.result.kind !== 'rejected') onResult?.(reply.result);
        else fail('availability', `a ${operation.kind} at n${id} ended with ${JSON.stringify(reply)}`);
      },
      options,
    );
  }

  #writeSmallValue(id: NodeId): void {
    const { scheduler } = this.#run;
    let isDone = false;
    this.#write(id, createPut('small', 'v'), () => (isDone = true));
    scheduler.schedule(WRITE_MS_MAX, () => {
      if (!isDone) fail('availability', `a small write at n${id} has waited for ${WRITE_MS_MAX} ms`);
    });
  }

  /**
   * Holds a lock as client/lock.ts does, which gives it up two thirds of its time to live after it sent the last
   * renewal.
   */
  #holdLock(id: NodeId): void {
    const { scheduler } = this.#run;
    let token = 0;
    let renewedMs = scheduler.nowMs;
    const renew = (sentMs: number): void =>
      this.#write(id, createLockTxn('lock', TTL_MS, token), (result) => {
        if (result.kind !== 'txn' || !result.succeeded) fail('time to live', `the lock at n${id} has expired`);
        token ||= result.revision;
        renewedMs = Math.max(renewedMs, sentMs);
      });

    renew(renewedMs);
    this.#repeat(TTL_MS / 10, () => {
      if (scheduler.nowMs - renewedMs >= TTL_MS / 6) renew(scheduler.nowMs);
    });
    this.#repeat(TTL_MS / 100, () => {
      if (scheduler.nowMs - renewedMs >= (TTL_MS * 2) / 3) {
        fail('availability', `the lock at n${id} is lost, because it could not be renewed in time`);
      }
    });
  }

  /** Holds a lease as etcd's client does. */
  #holdLease(id: NodeId): void {
    this.#write(id, { kind: 'leaseGrant', id: 1n, ttlSeconds: TTL_MS / 1000 });
    this.#repeat(TTL_MS / 3, () =>
      this.#write(id, { kind: 'leaseKeepAlive', id: 1n }, (result) => {
        if (result.kind !== 'leaseKeepAlive' || result.ttlSeconds === 0) {
          fail('time to live', `the lease that is renewed at n${id} has expired`);
        }
      }),
    );
  }

  #awaitExpiry(id: NodeId, key: string): void {
    this.#repeat(1000, () =>
      this.#run.scheduler.submit(id, { kind: 'query', query: { kind: 'get', key } }, (reply) => {
        const result = reply !== 'lost' && reply.kind === 'read' ? reply.result : undefined;
        if (result?.kind === 'get' && result.keyValue === undefined) this.#observe('a thousand keys or more expired');
      }),
    );
  }

  #createDelays(): Record<'slowDisk' | 'pause' | 'reconnect', InjectFault> {
    const { plan, scheduler } = this.#run;
    return {
      slowDisk: (id, random) => {
        const syncMs = random.pick([30, 150, random.int(0, SYNC_MS_MAX), SYNC_MS_MAX]);
        this.#suspend(ROUND_TRIP_MS_MAX, 'pause');
        const ids = random.chance(0.7) ? plan.nodes : [id];
        for (const each of ids) scheduler.setDiskFaults(each, { ...HEALTHY_DISK, syncMs });
        return `let each sync of ${ids.map((each) => `n${each}`).join(' ')} take ${syncMs} ms`;
      },
      pause: (id, random) => {
        const [slowestMs = 0, secondMs = 0] = scheduler.nodes.map(({ syncMs }) => syncMs).toSorted((a, b) => b - a);
        const durationMs = Math.min(random.int(100, 700), PAUSE_MS_MAX, ROUND_TRIP_MS_MAX - slowestMs - secondMs);
        this.#suspend(durationMs + ROUND_TRIP_MS_MAX, 'pause', 'slowDisk');
        if (random.chance(0.5)) scheduler.pauseMidTurn(id, durationMs);
        else scheduler.pause(id, durationMs);
        this.#observe('a node was paused');
        return `pause n${id} for ${durationMs} ms`;
      },
      reconnect: (id, random) => {
        const other = random.pick(plan.nodes.filter((each) => each !== id));
        scheduler.reconnect(id, other);
        this.#observe('a connection was reset');
        return `reset the connection of n${id} and n${other}`;
      },
    };
  }

  #createLoads(): Record<'expiry' | 'snapshot' | 'lists' | 'burst', InjectFault> {
    const { plan, scheduler } = this.#run;
    return {
      expiry: (id, random) => {
        this.#suspend(Infinity, 'expiry');
        const txnCount = random.int(8, 32);
        const ttlMs = random.int(1000, 2000);
        for (let i = 0; i < txnCount; i++) {
          const puts = Array.from({ length: 125 }, (_, j) => createExpiringPut(`s${i}/${j}`, '', ttlMs));
          this.#write(id, createTxn([], puts), i === txnCount - 1 ? () => this.#awaitExpiry(id, `s${i}/0`) : undefined);
        }
        return `write ${txnCount * 125} keys that expire together at n${id}`;
      },
      snapshot: (id, random) => {
        const ids = random.chance(0.5) ? plan.nodes : [id];
        for (const each of ids) scheduler.submit(each, { kind: 'compact' });
        return `save a snapshot at ${ids.map((each) => `n${each}`).join(' ')}`;
      },
      lists: (id, random) => {
        const count = random.int(2, 6);
        for (let i = 0; i < count; i++) scheduler.submit(id, { kind: 'query', query: createRangeQuery(ALL_KEYS) });
        return `list all keys ${count} times at n${id}`;
      },
      burst: (id, random) => {
        const count = random.int(10, 40);
        let pendingCount = count;
        this.#suspend(Infinity, 'burst');
        for (let i = 0; i < count; i++) {
          this.#write(id, createPut('large', 'v'.repeat(20_000)), () => {
            pendingCount -= 1;
            if (pendingCount > 0) return;
            this.#suspend(0, 'burst');
            this.#observe('a burst of large writes was applied');
          });
        }
        return `write ${count} values of 20 KB at n${id}`;
      },
    };
  }
}
