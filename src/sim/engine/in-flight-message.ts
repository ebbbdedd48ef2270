/** Individual messages between simulated nodes, and the frames that carry them. */

import { ENVELOPES_CODEC } from '../../net/codec.ts';
import type { Envelope } from '../../net/protocol.ts';
import type { NodeId } from '../../raft/entry.ts';
import { type MessageFilter, selectItems, type MatchSelection } from './message-control.ts';

export interface InFlightMessage {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly envelope: Envelope;
  /** When the message arrives, or undefined if it has not been sent yet. */
  readonly atMs?: number | undefined;
}

/** An encoded batch of messages from one node to another. */
export interface NetworkFrame {
  readonly from: NodeId;
  readonly to: NodeId;
  bytes: Uint8Array;
  /** See {@link InFlightMessage}. */
  readonly atMs?: number;
}

/**
 * Caches the envelopes of decoded frames. An envelope therefore stays the same object from sender to receiver, and can
 * be tracked by identity.
 */
const envelopeCache: WeakMap<Uint8Array, readonly Envelope[]> = new WeakMap();

export function decodeFrameMessages({ from, to, bytes, atMs }: Readonly<NetworkFrame>): readonly InFlightMessage[] {
  if (bytes.length === 0) return [];
  const envelopes = envelopeCache.get(bytes) ?? ENVELOPES_CODEC.decode(bytes);
  envelopeCache.set(bytes, envelopes);
  return envelopes.map((envelope) => ({ from, to, envelope, atMs }));
}

/** Removes the selected messages from their frames and returns them. */
export function removeMessages(
  frames: readonly NetworkFrame[],
  filter: MessageFilter<InFlightMessage>,
  selection: MatchSelection,
): readonly InFlightMessage[] {
  const allMessages = frames.flatMap((frame) => decodeFrameMessages(frame).map((message) => ({ frame, message })));
  const matches = allMessages.filter(({ message }) => filter(message));
  const removedMessages = new Set(selectItems(selection, matches));
  for (const { frame } of removedMessages) {
    const remainingMessages = allMessages.filter((each) => each.frame === frame && !removedMessages.has(each));
    frame.bytes = encodeFrameMessages(remainingMessages.map(({ message }) => message));
  }
  return [...removedMessages].map(({ message }) => message);
}

/** Encodes messages as a frame. The frame is empty if there are no messages. */
export function encodeFrameMessages(messages: readonly InFlightMessage[]): Uint8Array {
  if (messages.length === 0) return new Uint8Array(0);
  const envelopes = messages.map(({ envelope }) => envelope);
  const bytes = ENVELOPES_CODEC.encode(envelopes);
  envelopeCache.set(bytes, envelopes);
  return bytes;
}
