/**
 * Control over individual messages of a simulated cluster. Scripts, tests and the demo use it to drop, hold, copy and
 * deliver messages. A held message is taken out of the network and has no arrival time.
 */

export type MessageFilter<M> = (message: M) => boolean;

/** Which of the matching messages to take: all, the next to arrive, the last, or the nth (counted from 1). */
export type MatchSelection = 'all' | 'next' | 'last' | number;

interface MessageNetwork<M> {
  /** Removes matching messages from the network and returns them in order of arrival. */
  readonly extract: (filter: MessageFilter<M>, selection: MatchSelection) => readonly M[];
  /** Delivers messages now. */
  readonly deliver: (messages: readonly M[]) => void;
}

/** Holds and drops the messages of one cluster. */
export class MessageControl<M> {
  /** The held messages, oldest first. */
  heldMessages: readonly M[] = [];
  readonly #network: MessageNetwork<M>;
  #listeners: readonly ((message: M) => void)[] = [];
  #dropFilters: readonly MessageFilter<M>[] = [];
  #holdFilters: readonly MessageFilter<M>[] = [];
  #copyFilters: readonly MessageFilter<M>[] = [];

  constructor(network: MessageNetwork<M>) {
    this.#network = network;
  }

  /** Whether there are no listeners and no filters, so that messages can bypass {@link admit}. */
  get isPassThrough(): boolean {
    return (
      this.#listeners.length + this.#dropFilters.length + this.#holdFilters.length + this.#copyFilters.length === 0
    );
  }

  /** Calls the listener with every message that is sent. */
  addListener(listener: (message: M) => void): void {
    this.#listeners = [...this.#listeners, listener];
  }

  /** Drops matching messages from now on, until {@link stopDropping}. */
  startDropping(filter: MessageFilter<M>): void {
    this.#dropFilters = [...this.#dropFilters, filter];
  }

  stopDropping(): void {
    this.#dropFilters = [];
  }

  /** Holds matching messages from now on, until {@link stopHolding}. */
  startHolding(filter: MessageFilter<M>): void {
    this.#holdFilters = [...this.#holdFilters, filter];
  }

  /** Holds a copy of each matching message from now on, until {@link stopHolding}. The original is still delivered. */
  startCopying(filter: MessageFilter<M>): void {
    this.#copyFilters = [...this.#copyFilters, filter];
  }

  shouldHold(message: M): boolean {
    return this.#holdFilters.some((filter) => filter(message));
  }

  stopHolding(): void {
    this.#holdFilters = [];
    this.#copyFilters = [];
  }

  /** Delivers all held messages, and stops holding. */
  release(isReversed = false): void {
    this.stopHolding();
    this.deliver(isReversed ? this.heldMessages.toReversed() : this.heldMessages);
  }

  /** Returns whether the message would be dropped if it were sent now. */
  shouldDrop(message: M): boolean {
    return this.#dropFilters.some((filter) => filter(message));
  }

  /** Adds a message to the end of the held messages. */
  holdMessage(message: M): void {
    this.heldMessages = [...this.heldMessages, message];
  }

  /** Must be called for each message that is sent. Returns false if the message is dropped or held. */
  admit(message: M): boolean {
    for (const listener of this.#listeners) listener(message);
    if (this.shouldDrop(message)) return false;
    const isHeld = this.shouldHold(message);
    if (isHeld || this.#copyFilters.some((filter) => filter(message))) this.holdMessage(message);
    return !isHeld;
  }

  /**
   * Holds the selected messages and returns them. The selection applies to the messages in flight first, and then to
   * those that are already held.
   */
  selectAndHold(filter: MessageFilter<M>, selection: MatchSelection): readonly M[] {
    if (typeof selection === 'number') {
      let count = 0;
      return this.selectAndHold((message) => filter(message) && ++count === selection, 'next');
    }
    const extractedMessages = this.#network.extract(filter, selection);
    this.heldMessages = [...this.heldMessages, ...extractedMessages];
    return selection !== 'all' && extractedMessages.length > 0
      ? extractedMessages
      : selectItems(selection, this.heldMessages.filter(filter));
  }

  /** Drops held messages. */
  drop(messages: readonly M[]): void {
    this.heldMessages = this.heldMessages.filter((message) => !messages.includes(message));
  }

  /** Delivers held messages now, in this order. */
  deliver(messages: readonly M[]): void {
    this.drop(messages);
    this.#network.deliver(messages);
  }
}

/** Returns the items that `selection` selects from a list that is sorted by arrival. */
export function selectItems<T>(selection: MatchSelection, list: readonly T[]): readonly T[] {
  if (typeof selection === 'number') return list.slice(selection - 1, selection);
  if (selection === 'all') return list;
  return selection === 'next' ? list.slice(0, 1) : list.slice(-1);
}
