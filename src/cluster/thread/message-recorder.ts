/**
 * Records the messages that arrive at a node of the demo, so that the dashboard can draw them. It sees what the
 * transport delivers, and so it never sees a message that a fault has dropped.
 */
import { performance } from 'node:perf_hooks';
import { decodeCommand } from '../../kv/command-codec.ts';
import type { Envelope } from '../../net/protocol.ts';
import { summarizeEntry } from '../../node/status.ts';
import type { Entry } from '../../raft/entry.ts';
import type { Arrivals, EntryOutline, ReceivedMessage } from '../arrivals.ts';

/** In each window, a node records at most this many messages and entries together. It skips the rest. */
export const ITEMS_PER_WINDOW_MAX = 300;
const WINDOW_MS = 100;
/** Of a longer AppendEntries, only this many entries are described. */
const ENTRIES_MAX = 64;
/** Counts alone are posted at most this often, because each post wakes the supervisor. */
const COUNTS_INTERVAL_MS = 500;

export class MessageRecorder {
  readonly #node: number;
  readonly #post: (arrivals: Arrivals) => void;
  #windowEndMs = 0;
  #itemsLeft = 0;
  #heartbeatCount = 0;
  #skippedCount = 0;
  #postedAtMs = 0;

  constructor(node: number, post: (arrivals: Arrivals) => void) {
    this.#node = node;
    this.#post = post;
  }

  /**
   * Must be called before the node handles the envelopes. They are posted at once, and not with the next report. So the
   * supervisor has a request before its reply exists, even if this thread then stalls or crashes.
   *
   * @param term the present term of the node
   */
  record(from: number, envelopes: readonly Envelope[], term: number): void {
    const nowMs = performance.now();
    if (nowMs >= this.#windowEndMs) {
      this.#windowEndMs = nowMs + WINDOW_MS;
      this.#itemsLeft = ITEMS_PER_WINDOW_MAX;
    }

    const messages: ReceivedMessage[] = [];
    for (const envelope of envelopes) {
      if (isOrdinaryHeartbeat(envelope, term)) {
        this.#heartbeatCount += 1;
      } else if (isShown(envelope) && this.#itemsLeft <= 0) {
        this.#skippedCount += 1;
      } else if (isShown(envelope)) {
        const message = outlineMessage(from, envelope);
        this.#itemsLeft -= 1 + message.entries.length;
        messages.push(message);
      }
    }
    if (messages.length === 0 && nowMs < this.#postedAtMs + COUNTS_INTERVAL_MS) return;

    const counts = { heartbeatCount: this.#heartbeatCount, skippedCount: this.#skippedCount };
    this.#post({ atMs: performance.timeOrigin + nowMs, node: this.#node, term, messages, ...counts });
    this.#postedAtMs = nowMs;
    this.#heartbeatCount = 0;
    this.#skippedCount = 0;
  }
}

/** A heartbeat of another term is not ordinary, because it or its rejection makes a node change its term (§5.1). */
function isOrdinaryHeartbeat(envelope: Envelope, receiverTerm: number): boolean {
  if (envelope.kind !== 'raft') return false;
  const { kind, term } = envelope.message;
  return (kind === 'heartbeat' && term === receiverTerm) || (kind === 'heartbeatReply' && term <= receiverTerm);
}

type ShownEnvelope = Extract<Envelope, { readonly kind: ReceivedMessage['envelope']['kind'] }>;

/** Handshakes, forwarded requests and the reads of followers belong neither to elections nor to replication. */
function isShown(envelope: Envelope): envelope is ShownEnvelope {
  if (envelope.kind === 'raft') return envelope.message.kind !== 'readRequest' && envelope.message.kind !== 'readReply';
  return envelope.kind === 'snapshotPart' || envelope.kind === 'snapshotAck' || envelope.kind === 'snapshotEnd';
}

function outlineMessage(from: number, envelope: ShownEnvelope): ReceivedMessage {
  if (envelope.kind === 'snapshotPart') {
    return { from, envelope: { ...envelope, bytes: { length: envelope.bytes.length } }, entryCount: 0, entries: [] };
  }
  if (envelope.kind !== 'raft' || envelope.message.kind !== 'append') {
    return { from, envelope, entryCount: 0, entries: [] };
  }

  const { entries } = envelope.message;
  return {
    from,
    envelope: { kind: 'raft', message: { ...envelope.message, entries: [] } },
    entryCount: entries.length,
    entries: entries.slice(0, ENTRIES_MAX).map(outlineEntry),
  };
}

function outlineEntry(entry: Entry): EntryOutline {
  const command = entry.kind === 'command' ? decodeCommand(entry.payload) : undefined;
  const operation = command?.kind === 'operation' ? command.operation : undefined;
  return { text: summarizeEntry(entry), key: operation?.kind === 'put' ? operation.key : undefined };
}
