/** Formats what happens between simulated cores as lines of text, for the output of scripts. */

import { unreachable } from '../../src/lib/assert.ts';
import { decodeUtf8Lossy } from '../../src/lib/bytes.ts';
import type { Entry, NodeId, Term } from '../../src/raft/entry.ts';
import { decodeConfig, describeConfig } from '../../src/raft/membership.ts';
import type { Write, Message } from '../../src/raft/messages.ts';
import { getMessageKindName } from '../../src/sim/engine/selectors.ts';
import type { ModelSnapshot } from '../../src/sim/fuzz/core/model-log.ts';
import type { Replica } from '../../src/sim/fuzz/core/replica.ts';
import { formatPosition, formatMessageLine } from '../../src/sim/fuzz/core/trace.ts';

/**
 * A message, snapshot or report in flight. A `report` tells the sender of a snapshot whether the snapshot arrived, and
 * can be delayed like any message.
 */
export type Packet = {
  readonly from: NodeId;
  readonly to: NodeId;
} & (
  | { readonly kind: 'message'; readonly message: Message }
  | { readonly kind: 'snapshot'; readonly term: Term; readonly snapshot: ModelSnapshot }
  /** `bootId` is the boot id of the snapshot's sender. The sender ignores the report if it has restarted since. */
  | { readonly kind: 'report'; readonly ok: boolean; readonly bootId: number }
);

/** Formats a packet with an arrow, which is `→` for sent and `⇥` for lost. */
export function formatPacket(packet: Packet, arrow: string): string {
  const { from, to } = packet;
  switch (packet.kind) {
    case 'message':
      return formatMessageLine(packet.message, arrow);
    case 'snapshot':
      return `n${from}@${packet.term} ${arrow} n${to} snapshot ${formatPosition(packet.snapshot.position)}`;
    case 'report':
      return `n${from} ${arrow} n${to} snapshot ${packet.ok ? 'delivered' : 'lost'}`;
    default:
      return unreachable(packet);
  }
}

/** Returns the word by which selectors refer to the kind of a packet. */
export function classifyPacket(packet: Packet): string {
  return packet.kind === 'message' ? getMessageKindName(packet.message) : packet.kind;
}

/** Formats a node's log, as in `(..3@1) 4@1=x 5@2=no-op ¦ 6@2=y`. The entries before `¦` are committed. */
export function formatLog(node: Replica): string {
  const { log } = node.disk;
  const { baseIndex, baseTerm, entries } = node.raft === undefined ? log : node.memoryLog;
  const commit = node.raft?.status.commit ?? node.disk.hardState.commit;
  const committed = entries.filter((entry) => entry.index <= commit).map(formatEntry);
  const uncommitted = entries.filter((entry) => entry.index > commit).map(formatEntry);
  const start = baseIndex > 0 ? [`(..${baseIndex}@${baseTerm})`] : [];
  const parts = [...start, ...committed, ...(uncommitted.length > 0 ? ['¦', ...uncommitted] : [])];
  return parts.length === 0 ? 'empty' : parts.join(' ');
}

/** Formats a node's state as one line, followed by a line for each follower if the node leads. */
export function formatStatusLines(node: Replica): readonly string[] {
  const status = node.raft?.status;
  if (status === undefined) return [`n${node.id} down`];
  const { role, term, vote, leader, commit, applied, last, durable } = status;
  const nodeLine = `n${node.id} ${role} term=${term} vote=${vote} leader=${leader} commit=${commit} applied=${applied} last=${formatPosition(last)} durable=${durable}`;
  const peerLines = status.peers.map((peer) => `  n${peer.id} ${peer.mode} match=${peer.match} next=${peer.next}`);
  return [nodeLine, ...peerLines];
}

function formatEntry(entry: Entry): string {
  return `${formatPosition(entry)}=${formatPayload(entry)}`;
}

export function formatWrite(write: Write): string {
  const parts: string[] = [];
  if (write.snapshot !== undefined) {
    parts.push(
      `snapshot ${formatPosition(write.snapshot.position)}${write.snapshot.keepLog ? ' keeping the log' : ''}`,
    );
  }
  if (write.hardState !== undefined) parts.push(`term=${write.hardState.term} vote=${write.hardState.vote}`);
  if (write.append !== undefined) {
    parts.push(`after ${write.append.after} [${write.append.entries.map(formatPosition).join(' ')}]`);
  }
  return parts.join(', ');
}

export function formatPayload(entry: Entry): string {
  if (entry.kind === 'noop') return 'no-op';
  const config = entry.kind === 'config' ? decodeConfig(entry.payload) : undefined;
  // The first four bytes of a command hold the id of its request.
  return config === undefined ? decodeUtf8Lossy(entry.payload.subarray(4)) : `[${describeConfig(config)}]`;
}
