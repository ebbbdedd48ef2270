/**
 * Back-pressure for one client that speaks HTTP. Its requests wait here while it leaves earlier answers unread, so that it costs a bounded
 * amount of memory, whatever it requests.
 */
import { Deque } from '../lib/deque.ts';
import type { ServerLimits } from './connection.ts';
import { MemoryBudget } from './memory-budget.ts';

/** Expected size of the first answers. */
const ANSWER_BYTES = 1_048_576;
/** The overhead of a piece of a request: it is a buffer of its own. */
const PIECE_BYTES = 256;

interface Answer {
  readonly unsentBytes: number;
}

/** A request on its way through the gate. */
export class Pass {
  readonly begin: () => void;
  readonly answer: Answer;
  state: 'waiting' | 'begun' | 'over' = 'waiting';

  constructor(answer: Answer, begin: () => void) {
    this.answer = answer;
    this.begin = begin;
  }
}

/** The gates of one connection that speaks HTTP. */
export class Gates {
  readonly limits: ServerLimits;
  /** Shared by all clients. */
  readonly budget: MemoryBudget;
  readonly requests: Gate;
  /** For open-ended calls, such as watches. Their unread answers count here only, so that no other request waits for them. */
  readonly streams: Gate;
  readonly #open: Set<Answer> = new Set();
  #heldBytes = 0;

  /** @param unsentBytes of all answers @param budget shared by all clients; default: one for this client alone */
  constructor(
    limits: ServerLimits,
    unsentBytes: () => number,
    budget: MemoryBudget = new MemoryBudget(limits),
  ) {
    this.limits = limits;
    this.budget = budget;
    const inStreams = (): number => {
      let bytes = 0;
      for (const answer of this.#open) bytes += answer.unsentBytes;
      return bytes;
    };
    this.requests = new Gate(limits, () => unsentBytes() - inStreams(), budget);
    this.streams = new Gate(limits, inStreams, budget);
  }

  /** Registers an open-ended call, until {@link closeStream}. */
  openStream(answer: Answer): void {
    this.#open.add(answer);
  }

  closeStream(answer: Answer): void {
    this.#open.delete(answer);
  }

  /** Begins the waiting requests that the limits allow. To be called when the client has read something. */
  look(): void {
    this.requests.look();
    this.streams.look();
  }

  /** The client has disconnected: drops its waiting requests. To be called before its requests {@link Gate.leave}. */
  close(): void {
    this.requests.close();
    this.streams.close();
  }

  /**
   * Keeps a piece of a request that is not complete.
   *
   * @returns the bytes for {@link release}; undefined when a limit is reached, and the request must be rejected
   */
  hold(pieceBytes: number): number | undefined {
    const bytes = pieceBytes + PIECE_BYTES;
    const isOver = this.#heldBytes + bytes > this.limits.readBufferBytesMax;
    if (isOver || !this.budget.hold(bytes)) return undefined;
    this.#heldBytes += bytes;
    return bytes;
  }

  release(bytes: number): void {
    this.#heldBytes -= bytes;
    this.budget.release(bytes);
  }
}

/** Admits requests as long as the client keeps reading the responses. */
export class Gate {
  readonly #budget: MemoryBudget;
  readonly #limits: ServerLimits;
  readonly #unsentBytes: () => number;
  readonly #waiting: Deque<Pass> = new Deque(Infinity);
  readonly #begun: Set<Pass> = new Set();
  /** Expected size of the next answer: the size of the last one, but at least half of the previous estimate. */
  #expectedBytes = ANSWER_BYTES;
  #isLooking = false;

  /** @param unsentBytes of all answers @param budget see {@link Gates} */
  constructor(
    limits: ServerLimits,
    unsentBytes: () => number,
    budget: MemoryBudget = new MemoryBudget(limits),
  ) {
    this.#budget = budget;
    this.#limits = limits;
    this.#unsentBytes = unsentBytes;
  }

  /** Begins a request now, or once the limits allow it. It must {@link leave}. */
  enter(pass: Pass): void {
    this.#waiting.push(pass);
    this.look();
  }

  /** The request is over, and its answer is handed to the connection. */
  leave(pass: Pass, answerBytes: number): void {
    if (this.#begun.delete(pass)) {
      this.#expectedBytes = Math.max(answerBytes, this.#expectedBytes / 2);
    }
    pass.state = 'over';
    this.look();
  }

  /** See {@link Gates.close}. */
  close(): void {
    this.#waiting.clear();
  }

  /** See {@link Gates.look}. */
  look(): void {
    if (this.#isLooking) return; // a request was answered at once, and the loop below goes on
    this.#isLooking = true;
    for (let next = this.#waiting.peek(); next !== undefined; next = this.#waiting.peek()) {
      if (next.state === 'waiting' && !this.#hasCapacity()) break;
      this.#waiting.shift();
      if (next.state !== 'waiting') continue;
      next.state = 'begun';
      this.#begun.add(next);
      next.begin();
    }
    this.#isLooking = false;
  }

  /** Whether further messages of streaming responses, such as the events of a watch, must {@link enter} first. */
  get isFull(): boolean {
    const unsentBytes = this.#unsentBytes();
    if (unsentBytes > 0 && this.#budget.isFull) return true;
    return unsentBytes - this.#longest().unsentBytes >= this.#limits.writeBufferBytesMax;
  }

  #hasCapacity(): boolean {
    const { inFlightMax, writeBufferBytesMax: bytesMax } = this.#limits;
    if (this.#begun.size >= inFlightMax) return false;
    const unsentBytes = this.#unsentBytes();
    // All clients together leave too much unread: each has to read its answers before there are more.
    if (unsentBytes > 0 && this.#budget.isFull) return false;
    if (unsentBytes + this.#begun.size * this.#expectedBytes < bytesMax) return true;
    const longest = this.#longest();
    return unsentBytes - longest.unsentBytes + longest.unansweredCount * this.#expectedBytes < bytesMax;
  }

  /** The longest answer does not count: it may be a long list, and other requests should not wait for that. */
  #longest(): { readonly unsentBytes: number; readonly unansweredCount: number } {
    let longestBytes = 0;
    let unansweredCount = 0;
    for (const { answer } of this.#begun) {
      longestBytes = Math.max(longestBytes, answer.unsentBytes);
      if (answer.unsentBytes === 0) unansweredCount += 1;
    }
    return { unsentBytes: longestBytes, unansweredCount };
  }
}
