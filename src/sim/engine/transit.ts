/** The frames that are on their way between nodes. Their messages can be listed, held and dropped. */

import type { Envelope } from '../../net/protocol.ts';
import type { NodeId } from '../../raft/entry.ts';
import {
  type NetworkFrame,
  type InFlightMessage,
  encodeFrameMessages,
  decodeFrameMessages,
  removeMessages,
} from './in-flight-message.ts';
import { MessageControl } from './message-control.ts';
import type { Network } from './network.ts';
import type { RunHash } from './run-hash.ts';

export interface FrameInFlight extends NetworkFrame {
  readonly kind: 'frame';
  readonly frameNumber: number;
  readonly atMs: number;
}

interface TransitContext {
  readonly nowMs: number;
  readonly network: Network;
  readonly hash: RunHash;
  deliver(from: NodeId, to: NodeId, envelopes: readonly Envelope[]): void;
}

/** The frames among the scheduler's events, in order of arrival. */
interface FrameQueue {
  add(frame: FrameInFlight): void;
  list(): readonly FrameInFlight[];
}

/**
 * Lost frames are kept for display, for about as long as they would have travelled. `LOST_FRAMES_MAX` limits their
 * number.
 */
const LOST_FRAME_MS = 5;
const LOST_FRAMES_MAX = 40;

export class Transit {
  /** Lets scripts, tests and the demo hold, drop and duplicate single messages. */
  readonly messages: MessageControl<InFlightMessage> = new MessageControl({
    extract: (filter, selection) => {
      const extractedMessages = removeMessages(this.#queue.list(), filter, selection);
      for (const { from, to } of extractedMessages) this.#context.hash.addText(`seize ${from}>${to}`);
      return extractedMessages;
    },
    deliver: (messages) => {
      for (const { from, to, envelope } of messages) this.#context.deliver(from, to, [envelope]);
    },
  });
  readonly #context: TransitContext;
  readonly #queue: FrameQueue;
  #lostFrames: readonly NetworkFrame[] = [];

  constructor(context: TransitContext, queue: FrameQueue) {
    this.#context = context;
    this.#queue = queue;
  }

  /** The messages in flight, in order of arrival. */
  get inFlightMessages(): readonly InFlightMessage[] {
    return this.#queue.list().flatMap(decodeFrameMessages);
  }

  /** The messages that the network lost a moment ago. Their `atMs` is roughly when they would have arrived. */
  get lostMessages(): readonly InFlightMessage[] {
    return this.#lostFrames.filter(({ atMs = 0 }) => atMs > this.#context.nowMs).flatMap(decodeFrameMessages);
  }

  send(from: NodeId, to: NodeId, originalBytes: Uint8Array): void {
    const { network, nowMs } = this.#context;
    // A client may add a member with an id for which no simulated node exists.
    if (!network.has(to)) return;
    const bytes = this.messages.isPassThrough ? originalBytes : this.#filterFrame(from, to, originalBytes);
    if (bytes.length === 0) return;
    const { frameNumber, arrivals } = network.send(from, to, bytes, nowMs);
    for (const arrival of arrivals) this.#queue.add({ kind: 'frame', from, to, frameNumber, ...arrival });
    if (arrivals.length > 0) return;
    const lostFrame = { from, to, bytes, atMs: nowMs + LOST_FRAME_MS };
    this.#lostFrames = [...this.#lostFrames.slice(1 - LOST_FRAMES_MAX), lostFrame];
  }

  /** Returns the frame without the messages that are held or dropped. */
  #filterFrame(from: NodeId, to: NodeId, bytes: Uint8Array): Uint8Array {
    const allMessages = decodeFrameMessages({ from, to, bytes });
    const admittedMessages = allMessages.filter((message) => this.messages.admit(message));
    return admittedMessages.length === allMessages.length ? bytes : encodeFrameMessages(admittedMessages);
  }
}
