/**
 * Follows each message of a traced run from its sender to its receiver. Messages are told apart by the object identity
 * of their envelopes.
 */

import type { Envelope } from '../../net/protocol.ts';
import { type InFlightMessage, decodeFrameMessages } from '../engine/in-flight-message.ts';
import type { InProcessHost } from '../engine/in-process-host.ts';
import type { Scheduler } from '../engine/scheduler.ts';
import { getEnvelopeKindName, formatOrdinal } from '../engine/selectors.ts';
import { describeEnvelope, omitOldConfiguration } from './trace-messages.ts';
import type { Frame, Message, PendingMessage } from './trace.ts';

export class MessageTracer {
  readonly #scheduler: Scheduler;
  readonly #host: InProcessHost;
  readonly #hasJointConsensus: boolean;
  /** The latest description of every message that is shown. */
  readonly #messages: WeakMap<Envelope, Message> = new WeakMap();
  /**
   * When each Raft message was sent. A duplicated message has a new envelope but the same message object, so it gets
   * the send time of the original.
   */
  readonly #sentMs: WeakMap<object, number> = new WeakMap();
  #pendingMessages: readonly PendingMessage[] = [];
  /** The ids of the messages that are in a receiver's inbox and have not been processed yet. */
  #arrivedIds: ReadonlySet<number> = new Set();
  #lastId = 0;

  constructor(scheduler: Scheduler, host: InProcessHost, hasJointConsensus: boolean) {
    this.#host = host;
    this.#scheduler = scheduler;
    this.#hasJointConsensus = hasJointConsensus;
  }

  /**
   * Returns the traffic since the last call.
   *
   * @param activeServerId the server that has just taken a turn, or 0 if there is none
   */
  collectTraffic(activeServerId: number): Pick<Frame, 'pending' | 'received' | 'sent'> {
    const { transit, nodes, nowMs } = this.#scheduler;
    const { inFlightMessages, lostMessages, messages } = transit;
    const previousById = new Map(this.#pendingMessages.map((pending) => [pending.message.id, pending]));
    const pending: PendingMessage[] = [];
    const sent: Message[] = [];
    const selectorCounts = new Map<string, number>();

    const addPending = (
      networkMessage: InFlightMessage,
      status: PendingMessage['status'],
      dueMs: number | undefined,
      canSelect: boolean,
    ): number => {
      const isNew = !this.#messages.has(networkMessage.envelope);
      const message = this.#describe(networkMessage, dueMs);
      if (message === undefined) return 0;
      if (isNew) sent.push(message);

      const selector = canSelect ? createSelector(networkMessage, selectorCounts) : undefined;
      const previous = previousById.get(message.id);
      previousById.delete(message.id);
      const lacksHandshake =
        this.#host
          .node(networkMessage.to)
          .node?.inspector.lacksHandshake(networkMessage.from, networkMessage.envelope) === true;
      const isSame = previous?.message === message && previous.status === status && previous.selector === selector;
      pending.push(
        isSame && previous.lacksHandshake === lacksHandshake ? previous : { message, status, selector, lacksHandshake },
      );
      return message.id;
    };

    const inboxMessages = nodes.flatMap(({ id, inboxFrames }) =>
      inboxFrames.flatMap((frame) => decodeFrameMessages({ ...frame, to: id })),
    );
    const arrivedIds = inboxMessages.map((networkMessage) => {
      const dueMs = Math.min(nowMs, this.#messages.get(networkMessage.envelope)?.dueMs ?? nowMs);
      return addPending(networkMessage, 'inFlight', dueMs, false);
    });
    for (const networkMessage of inFlightMessages) addPending(networkMessage, 'inFlight', networkMessage.atMs, true);
    for (const networkMessage of messages.heldMessages) addPending(networkMessage, 'held', undefined, true);
    for (const networkMessage of lostMessages) addPending(networkMessage, 'lost', networkMessage.atMs, false);

    // The messages that remain in `previousById` have left the network: they were either received or lost.
    const received: Message[] = [];
    for (const vanishedMessage of previousById.values()) {
      const { message, status } = vanishedMessage;
      if (message.to === activeServerId && this.#arrivedIds.has(message.id)) {
        received.push(message);
      } else if (status !== 'lost') {
        const dueMs = message.dueMs ?? nowMs;
        pending.push({ message: { ...message, dueMs }, status: 'lost', selector: undefined });
      } else if ((message.dueMs ?? 0) > nowMs) {
        pending.push(vanishedMessage);
      }
    }

    this.#arrivedIds = new Set(arrivedIds);
    this.#pendingMessages = pending;
    return { pending, received, sent };
  }

  #describe({ from, to, envelope }: InFlightMessage, dueMs: number | undefined): Message | undefined {
    let message = this.#messages.get(envelope);
    if (message === undefined) {
      const { term = 0, leader = 0 } = this.#scheduler.node(from).observation?.raft ?? {};
      const content = describeEnvelope(envelope, { id: from, term, leader });
      if (content === undefined) return undefined;
      const original = envelope.kind === 'raft' ? envelope.message : envelope;
      const sentMs = this.#sentMs.get(original) ?? this.#scheduler.nowMs;
      this.#sentMs.set(original, sentMs);
      this.#lastId += 1;
      const entries = this.#hasJointConsensus ? content.entries : content.entries.map(omitOldConfiguration);
      message = { id: this.#lastId, from, to, ...content, entries, sentMs, dueMs };
    } else if (message.dueMs !== dueMs) {
      message = { ...message, dueMs };
    }
    this.#messages.set(envelope, message);
    return message;
  }
}

/**
 * Builds the selector of a message, which is the text by which a command refers to it, such as `next vote n1>n2`.
 * Messages of the same kind on the same link are numbered, starting with the messages in flight and ending with the
 * held messages.
 *
 * @param counts the number of messages seen so far for each kind and link, which this call updates
 */
function createSelector({ from, to, envelope }: InFlightMessage, counts: Map<string, number>): string {
  const name = `${getEnvelopeKindName(envelope)} n${from}>n${to}`;
  const count = (counts.get(name) ?? 0) + 1;
  counts.set(name, count);
  return `${count === 1 ? 'next' : formatOrdinal(count)} ${name}`;
}
