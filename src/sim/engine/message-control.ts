/**
 * Control over individual messages of a simulated cluster. Scripts, tests and the demo use it to drop, hold, duplicate, reorder
 * and deliver messages. A held message is taken out of the network and has no arrival time.
 */

export type MessageFilter<M> = (message: M) => boolean;

/** Which of the matching messages to take: all, the next to arrive, the last, or the nth (counted from 1). */
export type Which = 'all' | 'next' | 'last' | number;

/** The underlying network. */
export interface Wire<M> {
  /** Removes matching messages from the network and returns them in order of arrival. */
  readonly extract: (filter: MessageFilter<M>, which: Which) => readonly M[];
  /** Delivers messages now. */
  readonly deliver: (messages: readonly M[]) => void;
}

/** Holds and drops the messages of one cluster. */
export class MessageControl<M> {
  /** The held messages, oldest first. */
  held: readonly M[] = [];
  readonly #wire: Wire<M>;
  #listeners: readonly ((message: M) => void)[] = [];
  #dropFilters: readonly MessageFilter<M>[] = [];
  #holdFilters: readonly MessageFilter<M>[] = [];
  #copyFilters: readonly MessageFilter<M>[] = [];

  constructor(wire: Wire<M>) {
    this.#wire = wire;
  }

  /** Whether no message is watched, dropped, held or copied. */
  get isIdle(): boolean {
    return (
      this.#listeners.length +
        this.#dropFilters.length +
        this.#holdFilters.length +
        this.#copyFilters.length ===
      0
    );
  }

  /** Calls the listener with every message that is sent. */
  watch(listener: (message: M) => void): void {
    this.#listeners = [...this.#listeners, listener];
  }

  /** Drops matching messages from now on, until {@link stopLosing}. */
  lose(filter: MessageFilter<M>): void {
    this.#dropFilters = [...this.#dropFilters, filter];
  }

  stopLosing(): void {
    this.#dropFilters = [];
  }

  /** Holds matching messages from now on, until {@link stopHolding}. */
  hold(filter: MessageFilter<M>): void {
    this.#holdFilters = [...this.#holdFilters, filter];
  }

  /** Keeps copies of matching messages from now on, until {@link stopHolding}. */
  copy(filter: MessageFilter<M>): void {
    this.#copyFilters = [...this.#copyFilters, filter];
  }

  isHeld(message: M): boolean {
    return this.#holdFilters.some((filter) => filter(message));
  }

  stopHolding(): void {
    this.#holdFilters = [];
    this.#copyFilters = [];
  }

  /** Delivers all held messages, and stops holding. */
  release(isReversed = false): void {
    this.stopHolding();
    this.deliver(isReversed ? this.held.toReversed() : this.held);
  }

  /** Returns whether the message would be dropped if it were sent now. */
  isLost(message: M): boolean {
    return this.#dropFilters.some((filter) => filter(message));
  }

  /** Adds a message to the end of the held messages. */
  take(message: M): void {
    this.held = [...this.held, message];
  }

  /** Must be called for each message that is sent. Returns false if the message is dropped or held. */
  admit(message: M): boolean {
    for (const listener of this.#listeners) listener(message);
    if (this.isLost(message)) return false;
    const isHeld = this.isHeld(message);
    if (isHeld || this.#copyFilters.some((filter) => filter(message))) this.take(message);
    return !isHeld;
  }

  /** Selects matching messages, and holds them. A number in `which` counts messages in flight first, then held ones. */
  pick(filter: MessageFilter<M>, which: Which): readonly M[] {
    if (typeof which === 'number') {
      let count = 0;
      return this.pick((message) => filter(message) && ++count === which, 'next');
    }
    const extractedMessages = this.#wire.extract(filter, which);
    this.held = [...this.held, ...extractedMessages];
    return which !== 'all' && extractedMessages.length > 0
      ? extractedMessages
      : selectItems(which, this.held.filter(filter));
  }

  /** Drops held messages. */
  drop(messages: readonly M[]): void {
    this.held = this.held.filter((message) => !messages.includes(message));
  }

  /** Delivers held messages now, in this order. */
  deliver(messages: readonly M[]): void {
    this.drop(messages);
    this.#wire.deliver(messages);
  }

  /** Adds copies of these messages to the end of the held messages. */
  duplicate(messages: readonly M[]): void {
    this.held = [...this.held, ...messages.map((message) => ({ ...message }))];
  }

  /** Reverses the order of messages, and moves them to the end of the held ones. */
  reverse(messages: readonly M[]): void {
    this.drop(messages);
    this.held = [...this.held, ...messages.toReversed()];
  }
}

/** Returns the items that `which` selects from a list that is sorted by arrival. */
export function selectItems<T>(which: Which, list: readonly T[]): readonly T[] {
  if (typeof which === 'number') return list.slice(which - 1, which);
  return which === 'all' ? list : which === 'next' ? list.slice(0, 1) : list.slice(-1);
}
