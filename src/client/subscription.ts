/**
 * The changes of a range for one reader. When its watch ends, because a node stops or loses leadership or a connection breaks, a
 * new watch resumes after the last changes that were read. So no change is missed or repeated.
 */
import type { Changes } from '../kv/operation.ts';
import { OxideError } from '../lib/errors.ts';
import type { WatchEvent, WatchRequest } from '../net/protocol.ts';
import { refusal } from '../net/rejection.ts';
import { type Clock, pause } from './clock.ts';
import type { Link, LinkWatch } from './link.ts';

/** Before the next attempt after a failure. */
export const PAUSE_MS = 100;
/** Of a timer that only keeps the process alive. */
const HOLD_MS = 2 ** 30;

export interface SubscriptionOptions {
  readonly link: Pick<Link, 'watch'>;
  readonly clock: Clock;
  /** Whether it keeps the process alive. */
  readonly holdsProcess: boolean;
}

export class Subscription {
  readonly #options: SubscriptionOptions;
  /** With the place after the last changes that were returned. */
  #request: WatchRequest;
  #watch: LinkWatch | undefined;
  /** Events of the watch that {@link next} has not taken. */
  readonly #events: WatchEvent[] = [];
  #onEvent: () => void = () => {};
  readonly #release: () => void;
  #isOver = false;

  constructor(request: WatchRequest, options: SubscriptionOptions) {
    this.#request = request;
    this.#options = options;
    this.#release = options.clock.every(HOLD_MS, () => undefined, options.holdsProcess);
  }

  /**
   * The next changes, which may be none. The call acknowledges the previous batch.
   *
   * @returns undefined after {@link end}
   * @throws OxideError `unavailable` when the next changes were compacted, or the store was replaced; `closed` when the client is
   * closed, or its only node was removed
   */
  async next(): Promise<Changes | undefined> {
    this.#watch?.more();
    let hasBegun = this.#watch !== undefined;
    while (!this.#isOver) {
      const event = await this.#nextEvent();
      if (event?.kind === 'refused') throw refusal(event, 'watch');
      if (event?.kind === 'changes') {
        const { revision: after, skip = 0 } = event;
        this.#request = { ...this.#request, after, skip };
        return event;
      }
      if (event?.kind === 'error') {
        const error = new OxideError(event.code, event.message);
        if (!mayPass(error)) throw error;
        this.#watch = undefined;
        // At once after a watch that worked: while it waits, the store may compact the next changes.
        if (!hasBegun) await pause(this.#options.clock, PAUSE_MS);
      }
      hasBegun = event?.kind === 'begun';
    }
    return undefined;
  }

  /** Ends it, also while a call of {@link next} is pending. Idempotent. */
  end(): void {
    this.#isOver = true;
    this.#release();
    this.#watch?.cancel();
    this.#onEvent();
  }

  /** @returns undefined when it is over */
  async #nextEvent(): Promise<WatchEvent | undefined> {
    this.#watch ??= this.#options.link.watch(this.#request, (event) => {
      this.#events.push(event);
      this.#onEvent();
    });
    if (this.#events.length === 0) await new Promise<void>((resolve) => (this.#onEvent = resolve));
    return this.#events.shift();
  }
}

/** Whether to try again after this failure: a store that is unreachable may come back. */
export function mayPass(error: unknown): boolean {
  return error instanceof OxideError && !['bad_request', 'too_large', 'closed'].includes(error.code);
}
