/**
 * Multiplexes all watches on one etcd member over a single stream. A slow listener does not delay the others, because its changes
 * are buffered here. When the buffer is full, the watch is cancelled at the member, and reopened once the listener has drained
 * the buffer.
 */
import { type Change, type HistoryPosition, NEWEST_REVISION } from '../../kv/operation.ts';
import { OxideError } from '../../lib/errors.ts';
import { Http2Code } from '../../net/http2/frames.ts';
import type { TypeOf } from '../../lib/codec/schema.ts';
import * as m from '../../net/etcd-messages.ts';
import { type Failure, parseFailure, encodeWithPrefix } from '../../net/grpc-call.ts';
import { MessageSplitter } from '../../net/grpc-frames.ts';
import type { Http2Stream } from '../../net/http2/connection.ts';
import {
  type ErrorReply,
  LIMITS,
  type WatchEvent,
  type WatchRequest,
  createErrorReply,
} from '../../net/protocol.ts';
import type { EtcdCalls } from './calls.ts';
import { encodeKeyRange, buildReadCall, decodeKeyValue } from './codec.ts';
import { translateFailure } from './failures.ts';
import type { TransportWatch } from '../transport.ts';

const PATH = '/etcdserverpb.Watch/Watch';
const PERMISSION_DENIED_TEXT = 'permission denied';
/** The size of the buffer for one listener. */
const BUFFER_BYTES_MAX = 1_048_576;
/** A fragment of a long response holds 1.5 MB plus one change, unless etcd's limits were raised. */
const RESPONSE_BYTES_MAX: number = 4 * LIMITS.resultBytesMax;

type Position = Required<HistoryPosition>;
type Response = TypeOf<typeof m.WatchResponse>;

class OpenWatch {
  readonly request: WatchRequest;
  readonly onEvent: (event: WatchEvent) => void;
  /** The watch id on the stream, or 0 while the watch is not open at the member. */
  id = 0;
  /** The position after the last change received. It is undefined until the member has reported the start revision. */
  position: Position | undefined;
  /**
   * The position up to which the member has sent changes since the watch was last opened. A watch can only be opened at the start
   * of a revision, so the changes up to {@link position} are duplicates.
   */
  sent: Position = { after: 0, skip: 0 };
  /** Whether the listener has received `begun`. */
  hasBegun = false;
  /** Whether the listener has received changes and has not asked for more yet. */
  isBusy = false;
  /** Whether {@link position} has moved since the last event for the listener. */
  hasProgress = false;
  changes: Change[] = [];
  bytes = 0;

  constructor(request: WatchRequest, onEvent: (event: WatchEvent) => void) {
    this.request = request;
    this.onEvent = onEvent;
    const { after, skip = 0 } = request;
    if (after !== undefined) this.position = { after, skip };
  }
}

type WatchCalls = Pick<EtcdCalls, 'invoke' | 'open' | 'token'>;

export class EtcdWatches {
  readonly #watches: Set<OpenWatch> = new Set();
  readonly #watchesById: Map<number, OpenWatch> = new Map();
  readonly #getCalls: () => WatchCalls | undefined;
  #stream: Http2Stream | undefined;
  /** The auth token with which the stream was opened. */
  #token = '';
  #nextId = 1;

  /** @param calls returns the calls of the connection, or undefined until the connection is established */
  constructor(calls: () => WatchCalls | undefined) {
    this.#getCalls = calls;
  }

  get size(): number {
    return this.#watches.size;
  }

  /** See `ClientTransport.watch`. */
  add(request: WatchRequest, onEvent: (event: WatchEvent) => void): TransportWatch {
    const watch = new OpenWatch(request, onEvent);
    this.#watches.add(watch);
    this.#open(watch);
    return {
      more: () => {
        watch.isBusy = false;
        this.#deliver(watch);
      },
      cancel: () => {
        if (this.#watches.delete(watch)) this.#close(watch);
      },
    };
  }

  /** Opens the watches that were added before the connection was established. */
  begin(): void {
    for (const watch of this.#watches) this.#open(watch);
  }

  /** Ends all watches. Buffered changes are dropped, since the listeners get them again from the next member. */
  end(why: ErrorReply): void {
    const stream = this.#stream;
    this.#stream = undefined;
    stream?.reset(Http2Code.cancelled);
    this.#watchesById.clear();
    const watches = [...this.#watches];
    this.#watches.clear();
    for (const { onEvent } of watches) onEvent(why);
  }

  /** Returns the stream that all watches share, and opens it on first use. */
  #openStream(): Http2Stream | undefined {
    if (this.#stream !== undefined) return this.#stream;
    const calls = this.#getCalls();
    if (calls === undefined) return undefined;
    const responses = new MessageSplitter(RESPONSE_BYTES_MAX, (bytes) =>
      this.#handleResponse(m.WatchResponse.decode(bytes)),
    );
    let failure: Failure | undefined;
    const stream = calls.open(PATH, {
      head: (fields) => (failure ??= parseFailure(fields)),
      data: (chunk) => {
        try {
          responses.push(chunk);
        } catch (error) {
          if (!(error instanceof OxideError)) throw error;
          this.end(createErrorReply('unavailable', error.message));
        }
      },
      end: () => undefined,
      close: () => {
        if (this.#stream === stream)
          this.end(createErrorReply('unavailable', failure?.text ?? 'The etcd ended the watches'));
      },
    });
    this.#token = calls.token;
    if (!stream.isClosed) this.#stream = stream;
    else this.end(createErrorReply('unavailable', 'The etcd accepts no more calls on this connection'));
    return this.#stream;
  }

  #open(watch: OpenWatch): void {
    const stream = watch.id === 0 ? this.#openStream() : undefined;
    if (stream === undefined) return;
    watch.id = this.#nextId++;
    this.#watchesById.set(watch.id, watch);
    const { position, request } = watch;
    if (position !== undefined) watch.sent = { after: position.after, skip: 0 };
    const create = {
      ...encodeKeyRange(request.range),
      start_revision: position === undefined ? 0 : position.after + 1,
      progress_notify: true,
      prev_kv: request.prevKv,
      watch_id: watch.id,
      fragment: true,
    };
    stream.write(
      encodeWithPrefix((reservedBytes) => m.WatchRequest.encode({ create_request: create }, reservedBytes)),
    );
  }

  #close(watch: OpenWatch): void {
    if (watch.id === 0) return;
    this.#watchesById.delete(watch.id);
    const cancel = { cancel_request: { watch_id: watch.id } };
    this.#stream?.write(encodeWithPrefix((reservedBytes) => m.WatchRequest.encode(cancel, reservedBytes)));
    watch.id = 0;
  }

  #handleResponse(response: Response): void {
    const watch = this.#watchesById.get(response.watch_id);
    if (watch === undefined) return;
    const revision = response.header?.revision ?? 0;
    if (response.canceled) {
      this.#watchesById.delete(watch.id);
      watch.id = 0;
      const cancelEvent = toCancelEvent(response, revision);
      if (this.#token !== '' && response.cancel_reason.includes(PERMISSION_DENIED_TEXT))
        return void this.#handlePermissionDenied(watch, cancelEvent);
      this.#watches.delete(watch);
      return watch.onEvent(cancelEvent);
    }
    if (!response.created) return this.#bufferChanges(watch, response, revision);
    if (watch.position === undefined) watch.position = watch.sent = { after: revision, skip: 0 };
    if (watch.hasBegun) return;
    watch.hasBegun = true;
    watch.onEvent({ kind: 'begun', revision });
  }

  /**
   * Handles a "permission denied" error. The member checks a new watch against the stream's token, which may merely have expired.
   * Any unary call detects that, and renews the token.
   */
  async #handlePermissionDenied(watch: OpenWatch, cancelEvent: WatchEvent): Promise<void> {
    const calls = this.#getCalls();
    await calls?.invoke(buildReadCall({ kind: 'query', query: NEWEST_REVISION }));
    if (calls?.token !== this.#token)
      this.end(createErrorReply('unavailable', 'The token of the user has expired'));
    else if (this.#watches.delete(watch)) watch.onEvent(cancelEvent);
  }

  #bufferChanges(watch: OpenWatch, { events, fragment }: Response, revision: number): void {
    for (const { kv, prev_kv: previous } of events) {
      if (kv === undefined) continue;
      watch.sent = advancePosition(watch.sent, kv.mod_revision);
      if (!isBefore(watch.position, watch.sent)) continue;
      watch.position = watch.sent;
      watch.changes.push(
        previous === undefined
          ? decodeKeyValue(kv)
          : { ...decodeKeyValue(kv), previous: decodeKeyValue(previous) },
      );
      watch.bytes += kv.key.length + kv.value.length + (previous?.value.length ?? 0);
    }
    // A fragment may end in the middle of a revision. The revision in the header shows the progress of the watch only if the
    // response has no events.
    const { after } = watch.sent;
    if (!fragment) watch.sent = { after: events.length > 0 ? after + 1 : Math.max(after, revision), skip: 0 };
    if (isBefore(watch.position, watch.sent)) watch.position = watch.sent;
    watch.hasProgress = true;
    this.#deliver(watch);
    if (watch.bytes > BUFFER_BYTES_MAX) this.#close(watch);
  }

  /** Gives the listener the buffered changes, if it has requested more. */
  #deliver(watch: OpenWatch): void {
    const { position, changes } = watch;
    if (watch.isBusy || !watch.hasProgress || position === undefined) return;
    watch.isBusy = true;
    watch.hasProgress = false;
    watch.changes = [];
    watch.bytes = 0;
    if (this.#watches.has(watch)) this.#open(watch);
    const { after: revision, skip } = position;
    watch.onEvent({ kind: 'changes', revision, ...(skip > 0 ? { skip } : {}), changes });
  }
}

/** Returns the position after one more change. */
function advancePosition({ after, skip }: Position, revision: number): Position {
  return revision === after + 1 ? { after, skip: skip + 1 } : { after: revision - 1, skip: 1 };
}

function isBefore(one: Position | undefined, other: Position): boolean {
  if (one === undefined || one.after !== other.after) return one === undefined || one.after < other.after;
  return one.skip < other.skip;
}

/** Converts etcd's reason for cancelling a watch to an event. */
function toCancelEvent(
  { compact_revision: compactedRevision, cancel_reason: text }: Response,
  revision: number,
): WatchEvent {
  if (compactedRevision > 0) return { kind: 'refused', reason: 'compacted', revision, compactedRevision };
  const failure = translateFailure(
    { kind: 'failed', code: 0, text: text.replace(/^rpc error: .* desc = /, '') },
    true,
  );
  if (typeof failure === 'string')
    return { kind: 'refused', reason: failure, revision, compactedRevision: 0 };
  return failure;
}
