/**
 * Messages that wait until a write is durable (Figure 2, "persistent state"), and are then sent in order. Of several messages with
 * the same purpose that wait for the same write, only the newest is kept, so that their number is bounded however slow the disk is.
 */
import type { NodeId, Term } from './entry.ts';
import type { Message } from './messages.ts';

interface HeldMessage {
  readonly message: Message;
  /** The write that must be durable first. It is undefined until the next drain assigns it. */
  readonly seq: number | undefined;
}

export class HeldMessages {
  #held: HeldMessage[] = [];

  get isEmpty(): boolean {
    return this.#held.length === 0;
  }

  /** Holds a message until all changes so far are durable. */
  hold(message: Message): void {
    const last = this.#held.at(-1);
    // If several acknowledgements are produced before the next drain, the leader needs only the newest.
    if (
      message.kind === 'appendReply' &&
      last?.seq === undefined &&
      last?.message.kind === 'appendReply' &&
      last.message.to === message.to &&
      last.message.term === message.term &&
      last.message.match <= message.match
    ) {
      this.#held.pop();
    }
    this.#held.push({ message, seq: undefined });
  }

  /**
   * Makes the messages held since the last call wait for write `seq`. If that write is not durable yet, each of them replaces an
   * earlier message with the same purpose.
   */
  assignWrite(seq: number, isDurable: boolean): void {
    const first = this.#held.findIndex((held) => held.seq === undefined);
    if (first === -1) return;
    for (const { message } of this.#held.splice(first)) {
      const replacedIndex = isDurable ? -1 : this.#indexOfReplaced(message, seq);
      const [earlier] = replacedIndex === -1 ? [] : this.#held.splice(replacedIndex, 1);
      this.#held.push({
        message: earlier === undefined ? message : mergeMessages(earlier.message, message),
        seq,
      });
    }
  }

  /**
   * Takes the messages that may be sent now, in order. Drops messages of a term before `term`, which the receiver would ignore,
   * except replies to pre-votes.
   */
  release(term: Term, canSend: (seq: number) => boolean): readonly Message[] {
    const waiting: HeldMessage[] = [];
    const releasedMessages: Message[] = [];
    for (const held of this.#held) {
      const { message, seq } = held;
      if (message.term < term && !(message.kind === 'voteReply' && message.pre)) continue;
      if (seq === undefined || !canSend(seq)) waiting.push(held);
      else releasedMessages.push(message);
    }
    this.#held = waiting;
    return releasedMessages;
  }

  clear(): void {
    this.#held = [];
  }

  #indexOfReplaced(message: Message, seq: number): number {
    for (let i = this.#held.length - 1; i >= 0 && this.#held[i]?.seq === seq; i--) {
      const earlier = this.#held[i]?.message;
      if (earlier !== undefined && canReplace(message, earlier)) return i;
    }
    return -1;
  }
}

function hasSameRecipientAndTerm(a: { readonly to: NodeId; readonly term: Term }, b: typeof a): boolean {
  return a.to === b.to && a.term === b.term;
}

/** Whether the later of two messages replaces the earlier one, when both would be sent at the same moment. */
function canReplace(later: Message, earlier: Message): boolean {
  if (earlier.kind !== later.kind || !hasSameRecipientAndTerm(earlier, later)) return false;
  if (earlier.kind === 'voteReply' && later.kind === 'voteReply')
    return earlier.pre === later.pre && earlier.granted === later.granted;
  if (earlier.kind === 'vote' && later.kind === 'vote') return earlier.pre === later.pre;
  return true;
}

/** Merges two messages with the same purpose. Appends may have arrived out of order, so the highest index and round are kept. */
function mergeMessages(earlier: Message, later: Message): Message {
  if (earlier.kind === 'appendReply' && later.kind === 'appendReply') {
    const match = Math.max(earlier.match, later.match);
    return { ...later, match, round: Math.max(earlier.round, later.round) };
  }
  if (earlier.kind === 'heartbeatReply' && later.kind === 'heartbeatReply')
    return { ...later, round: Math.max(earlier.round, later.round) };
  return later;
}
