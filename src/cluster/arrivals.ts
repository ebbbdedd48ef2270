/** The messages that a node of the demo has received from its peers, as plain data for the dashboard. */
import type { EnvelopeOf } from '../net/protocol.ts';

/** A message without its bulk: an AppendEntries has no entries, and a part of a snapshot has only their length. */
export type EnvelopeOutline =
  | EnvelopeOf<'raft' | 'snapshotAck' | 'snapshotEnd'>
  | (Omit<EnvelopeOf<'snapshotPart'>, 'bytes'> & { readonly bytes: { readonly length: number } });

export interface EntryOutline {
  /** A few words, such as `x=5` or `no-op`. They are not sanitized. */
  readonly text: string;
  /** The key, if the entry is a put. */
  readonly key: string | undefined;
}

export interface ReceivedMessage {
  readonly from: number;
  readonly envelope: EnvelopeOutline;
  /** The number of entries in an AppendEntries, and 0 in other messages. */
  readonly entryCount: number;
  /** The first of those entries. A long AppendEntries has more than are listed. */
  readonly entries: readonly EntryOutline[];
}

/** The messages that have arrived together at one node. */
export interface Arrivals {
  /** The time of the arrival. A thread gives it as an epoch time, and the cluster as it does for a `ClusterEvent`. */
  readonly atMs: number;
  /** The receiver. */
  readonly node: number;
  /** The term of the receiver before it handles the messages. */
  readonly term: number;
  readonly messages: readonly ReceivedMessage[];
  /** The number of ordinary heartbeats, and replies to them, since the node's previous arrivals. */
  readonly heartbeatCount: number;
  /** The number of other messages since then that were not recorded, because there were too many. */
  readonly skippedCount: number;
}
