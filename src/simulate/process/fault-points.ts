/**
 * Finds the fault points in a run without faults. A step is a fault point if the process does something there for the
 * first time: it resumes at a new place in the code, continues to a new place, or gets the response to a new pair of
 * consecutive requests. Numbers and random ids in requests are ignored, so the iterations of a loop share their points.
 *
 * A place in the code is recognized by its stack trace. So a loop that reaches the same `await` many times counts as
 * one place to inject a fault.
 */
import type { Request } from '../../net/protocol.ts';
import { type StoreCall, TIMER_LABEL, formatStoreCall, formatRequest, isProgramWrite } from '../events/event-log.ts';
import { IdNormalizer } from '../runtime/ids.ts';
import { captureStack } from '../stacks.ts';

interface Step {
  readonly number: number;
  readonly atMs: number;
  /** Describes the request that caused the step, or is `TIMER_LABEL`. */
  readonly label: string;
  readonly place: string;
  sendsRequest: boolean;
}

export interface NumberedRequest {
  /** Counts the requests of a process from 1, across its restarts. */
  readonly number: number;
  /** The place in the code that caused the request. */
  readonly place: string;
}

function createLabel(requestText: string): string {
  return new IdNormalizer().normalize(requestText).replaceAll(/\d+/g, '#');
}

export class FaultPoints {
  /** The steps that are fault points, with the TTLs of the locks that the process held there. */
  readonly ttlsByStep: Map<Step, readonly number[]> = new Map();
  /** The longest time after which a timer caused the same request again, such as the period of a cron job. */
  periodMs = 0;
  /** The first request of each kind, by its place in the code, its text and whether it changed a key. */
  readonly requests: Map<string, { readonly kind: 'read' | 'write'; readonly number: number }> = new Map();
  /** The place in the code that last called a client. */
  lastRequestPlace = '';
  /** The places that have called a client since requests were last sent. */
  #unsentPlaces: string[] = [];
  /** The time at which the program last changed a key, if it did. */
  lastChangeMs: number | undefined;
  readonly #lastSeenMs: Map<string, number> = new Map();
  readonly #run: { nowMs(): number; listTtls(): readonly number[] };
  #step: Step | undefined;

  constructor(nowMs: () => number, listTtls: () => readonly number[]) {
    this.#run = { nowMs, listTtls };
  }

  /** @param cause the request that has completed, or the place in the code that set the timer or passed the callback */
  recordStep(number: number, cause: Request | string): void {
    const previousLabel = this.#step?.label;
    const label = typeof cause === 'string' ? TIMER_LABEL : createLabel(formatRequest(cause));
    const place = typeof cause === 'string' ? cause : label;
    this.#step = { number, atMs: this.#run.nowMs(), label, place, sendsRequest: false };
    for (const key of [`${previousLabel} → ${label}`, this.#step.place]) this.#visit(this.#step, key);
  }

  /**
   * Returns a place for each request of a batch. The requests belong to the latest calls, in order. A call such as
   * `increment()` sends further requests later, which get the place of the last call.
   */
  takeRequestPlaces(count: number): readonly string[] {
    const places = this.#unsentPlaces;
    this.#unsentPlaces = [];
    return Array.from({ length: count }, (_, i) => places.at(i - count) ?? this.lastRequestPlace);
  }

  recordRead({ number, place }: NumberedRequest, call: StoreCall): void {
    const key = `${place} ${createLabel(formatStoreCall(call))}`;
    if (!this.requests.has(key)) this.requests.set(key, { kind: 'read', number });
  }

  /** Records a write that the store has executed. */
  recordWrite({ number, place }: NumberedRequest, request: Request, hasChangedKey: boolean): void {
    if (!isProgramWrite(request)) return;
    if (hasChangedKey) this.lastChangeMs = this.#run.nowMs();

    const key = `${place} ${createLabel(formatRequest(request))} ${hasChangedKey}`;
    if (!this.requests.has(key)) this.requests.set(key, { kind: 'write', number });
  }

  /** Records that the running code sets a timer, or calls a service or a client. Returns the place of that code. */
  recordCall(isRequest = false): string {
    // A place consists of all callers, including those that await it. Repeated frames are ignored because of recursion.
    // The frames of Node.js, and those below `SimProcess`, are ignored because they depend on how the event loop
    // reached the code.
    const [frames = ''] = captureStack(false).split('#runAndReportErrors');
    const place = [...new Set(frames.match(/(?<=[( ])(?!node:)[^( ]+:\d+:\d+/g))].join(' ');
    if (isRequest) {
      this.lastRequestPlace = place;
      this.#unsentPlaces.push(place);
    }
    if (this.#step === undefined) return place;
    this.#step.sendsRequest ||= isRequest;
    const gapMs = this.#visit(this.#step, `${this.#step.place} → ${place}`);
    if (isRequest && this.#step.label === TIMER_LABEL) this.periodMs = Math.max(this.periodMs, gapMs);
    return place;
  }

  /** Makes the step a fault point if the key is new. Returns the time since the key's last visit. */
  #visit(step: Step, key: string): number {
    const atMs = this.#run.nowMs();
    const lastSeenMs = this.#lastSeenMs.get(key);
    if (lastSeenMs === undefined) this.ttlsByStep.set(step, this.#run.listTtls());
    this.#lastSeenMs.set(key, atMs);
    return atMs - (lastSeenMs ?? atMs);
  }
}
