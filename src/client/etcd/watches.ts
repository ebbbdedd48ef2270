/**
 * All watches on one etcd member, in one stream. A slow listener delays no other: its changes are buffered here, up to a limit.
 * Then its watch is cancelled at the member, and opened again once the listener has drained the buffer.
 */
import { type Change, type HistoryPosition, NEWEST_REVISION } from '../../kv/operation.ts';
import { OxideError } from '../../lib/errors.ts';
import { Http2Code } from '../../net/http2/frames.ts';
import type { TypeOf } from '../../lib/codec/schema.ts';
import * as m from '../../net/etcd-messages.ts';
import { type Failure, failureIn, framed } from '../../net/grpc-call.ts';
import { MessageSplitter } from '../../net/grpc-frames.ts';
import type { Http2Stream } from '../../net/http2/connection.ts';
import { type ErrorReply, LIMITS, type WatchEvent, type WatchRequest, failed } from '../../net/protocol.ts';
import type { EtcdCalls } from './calls.ts';
import { rangeIn, readCall, rowOf } from './codec.ts';
import { failureOf } from './failures.ts';
import type { LinkWatch } from '../link.ts';

const PATH = '/etcdserverpb.Watch/Watch';
const DENIED = 'permission denied';
/** Changes buffered for one listener. */
const WAITING_BYTES_MAX = 1_048_576;
/** Parts of long answers have 1.5 MB and one change, unless the limits of the etcd were raised. */
const ANSWER_BYTES_MAX: number = 4 * LIMITS.resultBytesMax;

type Position = Required<HistoryPosition>;
type Response = TypeOf<typeof m.WatchResponse>;

class OpenWatch {
  readonly request: WatchRequest;
  readonly onEvent: (event: WatchEvent) => void;
  /** Its number in the call; 0 while it is not open at the member. */
  id = 0;
  /** After the last change received; undefined until the member has reported the start. */
  position: Position | undefined;
  /** How far the member has got with the present opening, which begins at a whole revision: before {@link position}, it repeats itself. */
  sent: Position = { after: 0, skip: 0 };
  /** Whether the listener has received `begun`. */
  hasBegun = false;
  /** Whether the listener has changes, and has not requested more. */
  isBusy = false;
  /** Whether {@link position} has moved since the last event for the listener. */
  hasNews = false;
  changes: Change[] = [];
  bytes = 0;

  constructor(request: WatchRequest, onEvent: (event: WatchEvent) => void) {
    this.request = request;
    this.onEvent = onEvent;
    const { after, skip = 0 } = request;
    if (after !== undefined) this.position = { after, skip };
  }
}

type WatchCalls = Pick<EtcdCalls, 'ask' | 'open' | 'token'>;

export class EtcdWatches {
  readonly #watches: Set<OpenWatch> = new Set();
  readonly #byId: Map<number, OpenWatch> = new Map();
  readonly #calls: () => WatchCalls | undefined;
  #stream: Http2Stream | undefined;
  /** With which its call has begun. */
  #token = '';
  #nextId = 1;

  /** @param calls returns the calls of the connection; undefined until it is established */
  constructor(calls: () => WatchCalls | undefined) {
    this.#calls = calls;
  }

  get size(): number {
    return this.#watches.size;
  }

  /** See `Link.watch`. */
  add(request: WatchRequest, onEvent: (event: WatchEvent) => void): LinkWatch {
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

  /** Opens the watches that wait for the connection. */
  begin(): void {
    for (const watch of this.#watches) this.#open(watch);
  }

  /** Ends all watches. Their listeners get the buffered changes from the next member. */
  end(why: ErrorReply): void {
    const stream = this.#stream;
    this.#stream = undefined;
    stream?.reset(Http2Code.cancelled);
    this.#byId.clear();
    const watches = [...this.#watches];
    this.#watches.clear();
    for (const { onEvent } of watches) onEvent(why);
  }

  /** The call for all watches, which begins with the first. */
  #openStream(): Http2Stream | undefined {
    if (this.#stream !== undefined) return this.#stream;
    const calls = this.#calls();
    if (calls === undefined) return undefined;
    const answers = new MessageSplitter(ANSWER_BYTES_MAX, (bytes) =>
      this.#take(m.WatchResponse.decode(bytes)),
    );
    let failure: Failure | undefined;
    const stream = calls.open(PATH, {
      head: (fields) => (failure ??= failureIn(fields)),
      data: (chunk) => {
        try {
          answers.push(chunk);
        } catch (error) {
          if (!(error instanceof OxideError)) throw error;
          this.end(failed('unavailable', error.message));
        }
      },
      end: () => undefined,
      close: () => {
        if (this.#stream === stream)
          this.end(failed('unavailable', failure?.text ?? 'The etcd ended the watches'));
      },
    });
    this.#token = calls.token;
    if (!stream.isClosed) this.#stream = stream;
    else this.end(failed('unavailable', 'The etcd accepts no more calls on this connection'));
    return this.#stream;
  }

  #open(watch: OpenWatch): void {
    const stream = watch.id === 0 ? this.#openStream() : undefined;
    if (stream === undefined) return;
    watch.id = this.#nextId++;
    this.#byId.set(watch.id, watch);
    const { position, request } = watch;
    if (position !== undefined) watch.sent = { after: position.after, skip: 0 };
    const create = {
      ...rangeIn(request.range),
      start_revision: position === undefined ? 0 : position.after + 1,
      progress_notify: true,
      prev_kv: request.prevKv,
      watch_id: watch.id,
      fragment: true,
    };
    stream.write(framed((reservedBytes) => m.WatchRequest.encode({ create_request: create }, reservedBytes)));
  }

  #close(watch: OpenWatch): void {
    if (watch.id === 0) return;
    this.#byId.delete(watch.id);
    const cancel = { cancel_request: { watch_id: watch.id } };
    this.#stream?.write(framed((reservedBytes) => m.WatchRequest.encode(cancel, reservedBytes)));
    watch.id = 0;
  }

  #take(answer: Response): void {
    const watch = this.#byId.get(answer.watch_id);
    if (watch === undefined) return;
    const revision = answer.header?.revision ?? 0;
    if (answer.canceled) {
      this.#byId.delete(watch.id);
      watch.id = 0;
      const end = endOf(answer, revision);
      if (this.#token !== '' && answer.cancel_reason.includes(DENIED)) return void this.#denied(watch, end);
      this.#watches.delete(watch);
      return watch.onEvent(end);
    }
    if (!answer.created) return this.#takeChanges(watch, answer, revision);
    if (watch.position === undefined) watch.position = watch.sent = { after: revision, skip: 0 };
    if (watch.hasBegun) return;
    watch.hasBegun = true;
    watch.onEvent({ kind: 'begun', revision });
  }

  /** The member checks a new watch with the token of the call, which may have expired. Any request finds out, and renews it. */
  async #denied(watch: OpenWatch, end: WatchEvent): Promise<void> {
    const calls = this.#calls();
    await calls?.ask(readCall({ kind: 'query', query: NEWEST_REVISION }));
    if (calls?.token !== this.#token) this.end(failed('unavailable', 'The token of the user has expired'));
    else if (this.#watches.delete(watch)) watch.onEvent(end);
  }

  #takeChanges(watch: OpenWatch, { events, fragment }: Response, revision: number): void {
    for (const { kv, prev_kv: previous } of events) {
      if (kv === undefined) continue;
      watch.sent = next(watch.sent, kv.mod_revision);
      if (!isBefore(watch.position, watch.sent)) continue;
      watch.position = watch.sent;
      watch.changes.push(previous === undefined ? rowOf(kv) : { ...rowOf(kv), previous: rowOf(previous) });
      watch.bytes += kv.key.length + kv.value.length + (previous?.value.length ?? 0);
    }
    // A part may end in the middle of a revision. Without changes the revision says how far the store is, and with some it does not.
    const { after } = watch.sent;
    if (!fragment) watch.sent = { after: events.length > 0 ? after + 1 : Math.max(after, revision), skip: 0 };
    if (isBefore(watch.position, watch.sent)) watch.position = watch.sent;
    watch.hasNews = true;
    this.#deliver(watch);
    if (watch.bytes > WAITING_BYTES_MAX) this.#close(watch);
  }

  /** Gives the listener the buffered changes, if it has requested more. */
  #deliver(watch: OpenWatch): void {
    const { position, changes } = watch;
    if (watch.isBusy || !watch.hasNews || position === undefined) return;
    watch.isBusy = true;
    watch.hasNews = false;
    watch.changes = [];
    watch.bytes = 0;
    if (this.#watches.has(watch)) this.#open(watch);
    const { after: revision, skip } = position;
    watch.onEvent({ kind: 'changes', revision, ...(skip > 0 ? { skip } : {}), changes });
  }
}

/** The position after one more change. */
function next({ after, skip }: Position, revision: number): Position {
  return revision === after + 1 ? { after, skip: skip + 1 } : { after: revision - 1, skip: 1 };
}

function isBefore(one: Position | undefined, other: Position): boolean {
  if (one === undefined || one.after !== other.after) return one === undefined || one.after < other.after;
  return one.skip < other.skip;
}

/** Why the etcd has ended a watch. */
function endOf(
  { compact_revision: compactedRevision, cancel_reason: text }: Response,
  revision: number,
): WatchEvent {
  if (compactedRevision > 0) return { kind: 'refused', reason: 'compacted', revision, compactedRevision };
  const failure = failureOf(
    { kind: 'failed', code: 0, text: text.replace(/^rpc error: .* desc = /, '') },
    true,
  );
  if (typeof failure === 'string')
    return { kind: 'refused', reason: failure, revision, compactedRevision: 0 };
  return failure;
}
