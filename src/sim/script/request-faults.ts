/** Faults that a test injects into the next client requests to the test server, whichever protocol they use. */
import type { Clock } from '../../client/clock.ts';
import type { Operation, Query } from '../../kv/operation.ts';
import { textToLatin1 } from '../../lib/bytes.ts';
import { throwBadRequest } from '../../lib/errors.ts';
import { type KeyRange, createSingleKeyRange, createPrefixRange, overlaps } from '../../lib/key-range.ts';
import { type NodeService, type Reply, type Request, createErrorReply } from '../../net/protocol.ts';
import { addsData, decodeWriteOperation } from '../../net/request-kinds.ts';

/**
 * The maximum number of requests that all pending faults together may affect. It also bounds the memory of delayed
 * requests.
 */
const REQUESTS_MAX = 100_000;
const INJECTED_FAILURE_REPLY = createErrorReply(
  'unavailable',
  'the test injected a failure, and the request had no effect',
);
const RESPONSE_LOST_REPLY = createErrorReply(
  'unknown',
  'The test has dropped the response: the write may or may not have happened',
);
const NO_SPACE_REPLY = createErrorReply('storage_full', 'The alarm NOSPACE is raised: run "etcdctl alarm disarm"');

/**
 * A fault for the next `count` requests. If `prefix` is not empty, only requests that may touch a key with that prefix
 * count.
 */
export type RequestFault = { readonly count: number; readonly prefix: string } & (
  | { readonly effect: 'fail' | 'loseResponse' }
  | { readonly effect: 'delay'; readonly delayMs: number }
);

export class RequestFaults {
  /** The ids of the members for which etcd's `NOSPACE` alarm is raised. See `TestControls.noSpaceAlarms`. */
  readonly noSpaceAlarms: Set<bigint> = new Set();
  readonly #clock: Clock;
  /** The pending faults, oldest first, each with the number of requests that it will still affect. */
  readonly #pendingFaults: Map<RequestFault, number> = new Map();
  /** For each delayed request, the function that fails it. */
  readonly #delayedRequests: Set<() => void> = new Set();
  #pendingWriteCount = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether a client is waiting for the response to a write. */
  get hasPendingWrites(): boolean {
    return this.#pendingWriteCount > 0;
  }

  /** @throws OxideError `bad_request` if the faults would affect too many requests */
  add(fault: RequestFault): void {
    const affectedCount = [...this.#pendingFaults.values()].reduce(
      (sum, remainingCount) => sum + remainingCount,
      this.#delayedRequests.size,
    );
    if (affectedCount + fault.count > REQUESTS_MAX) {
      throwBadRequest(
        `Pending faults can affect at most ${REQUESTS_MAX} requests: use a smaller count, or send "reset"`,
      );
    }
    this.#pendingFaults.set({ ...fault }, fault.count);
  }

  /** Removes all faults. Delayed requests fail, so that they cannot take effect during the next test. */
  clear(): void {
    this.#pendingFaults.clear();
    this.noSpaceAlarms.clear();
    this.failDelayedRequests();
  }

  failDelayedRequests(): void {
    for (const fail of this.#delayedRequests) fail();
  }

  /** Returns a `submit` function that applies the oldest matching fault to each request. */
  wrap(service: NodeService): NodeService['submit'] {
    return (request, options, onReply) => {
      if (this.noSpaceAlarms.size > 0 && addsData(request)) return onReply(NO_SPACE_REPLY);

      const writeCount = request.kind === 'write' ? 1 : 0;
      this.#pendingWriteCount += writeCount;
      const respond = (reply: Reply): void => {
        this.#pendingWriteCount -= writeCount;
        onReply(reply);
      };

      const isExempt = options.isInternal === true || service.testControls?.isDown() === true;
      const fault = this.#pendingFaults.size === 0 || isExempt ? undefined : this.#findFault(request);
      if (fault === undefined) return service.submit(request, options, respond);

      if (fault.effect === 'loseResponse') {
        return service.submit(request, options, (reply) => {
          // If the write was not applied, the fault is kept for the next write.
          const isApplied = reply.kind === 'done' && reply.result.kind !== 'rejected';
          const isLost = isApplied && this.#consumeFault(fault);
          respond(isLost ? RESPONSE_LOST_REPLY : reply);
        });
      }

      this.#consumeFault(fault);
      if (fault.effect === 'delay') {
        this.#delay(fault.delayMs, () => service.submit(request, options, respond), respond);
      } else {
        respond(INJECTED_FAILURE_REPLY);
      }
    };
  }

  /**
   * Finds the oldest matching fault. Background requests (lease renewals, sessions, status and health) are never
   * affected.
   */
  #findFault(request: Request): RequestFault | undefined {
    const call = request.kind === 'query' ? request.query : decodeWriteOperation(request)?.operation;
    if (call === undefined || call.kind === 'leaseKeepAlive') return undefined;
    const ranges = listRanges(call);
    // `loseResponse` applies only to writes to keys. etcd's Go client silently retries lease calls, so a test would not
    // notice their lost responses.
    const writesKeys = request.kind === 'write' && ranges.length > 0;
    return [...this.#pendingFaults.keys()].find(({ effect, prefix }) => {
      if (effect === 'loseResponse' && !writesKeys) return false;
      const prefixRange = createPrefixRange(textToLatin1(prefix));
      return prefix === '' || ranges.some((range) => overlaps(range, prefixRange));
    });
  }

  /** Counts a request against a fault. Returns false if the fault is used up. */
  #consumeFault(fault: RequestFault): boolean {
    const remainingCount = this.#pendingFaults.get(fault) ?? 0;
    if (remainingCount > 1) this.#pendingFaults.set(fault, remainingCount - 1);
    else this.#pendingFaults.delete(fault);
    return remainingCount > 0;
  }

  #delay(delayMs: number, submit: () => void, respond: (reply: Reply) => void): void {
    const endDelay = (next: () => void): void => {
      stopTimer();
      this.#delayedRequests.delete(fail);
      next();
    };
    const fail = (): void => endDelay(() => respond(INJECTED_FAILURE_REPLY));
    const stopTimer = this.#clock.runEvery(delayMs, () => endDelay(submit), false);
    this.#delayedRequests.add(fail);
  }
}

/**
 * Lists the keys that a call may read or write. For a transaction these are the keys of its compares and of both
 * branches.
 */
function listRanges(call: Operation | Query): readonly KeyRange[] {
  if (call.kind === 'txn') {
    return [...call.compares.map(({ range }) => range), ...[...call.success, ...call.failure].flatMap(listRanges)];
  }
  if ('range' in call) return [call.range];
  return 'key' in call ? [createSingleKeyRange(call.key)] : [];
}
