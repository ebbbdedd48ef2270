/**
 * Serves a client that speaks JSON lines. Requests go to the node, and replies are sent in the order of the requests.
 * Socket events only feed the splitter and the queue of replies; the server periodically calls {@link JsonConnection.check}.
 *
 *   socket ─► LineSplitter ─► decodeRequest ─► NodeService.submit
 *                                   │                 │ done
 *                                   ▼                 ▼
 *   socket ◄─ one write at a time ◄─ slots, oldest first
 */
import type { Duplex } from 'node:stream';
import type { HistoryPosition } from '../../kv/operation.ts';
import { assert } from '../../lib/assert.ts';
import { Deque } from '../../lib/deque.ts';
import { OxideError } from '../../lib/errors.ts';
import { LineSplitter } from '../../lib/line-splitter.ts';
import {
  type ErrorReply,
  type Reply,
  type Request,
  type Watch,
  type WatchEvent,
  createErrorReply,
} from '../../net/protocol.ts';
import { getEffectName } from '../../net/request-kinds.ts';
import { MEMORY_EXHAUSTED, type Connection, type ConnectionHost, isProbeRequest } from '../connection.ts';
import { ConnectionAdmission, Permit } from '../admission.ts';
import { FairSocket } from '../turns.ts';
import { decodeRequest } from './codec.ts';
import type { ParsedRequest, ParsedWatch } from './operations.ts';
import { encodeReply } from './replies.ts';
import { measureChanges } from '../response-bytes.ts';

/** The position of one request in the order of replies. */
interface Slot {
  /** The encoded reply, or undefined until there is one. */
  text: string | undefined;
  /** The memory that is reserved for the request until there is a reply. */
  readonly requestBytes: number;
}

/**
 * While the input is `open`, the connection reads requests. It has `ended` when the client half-closes or the server closes, and
 * pending replies are still sent. Further input is ignored after a malformed line (`refused`) and during a watch (`watching`).
 */
type Input = 'open' | 'ended' | 'refused' | 'watching';

/** The node answers requests of the same phase in their order. */
type Phase = 'write' | 'read' | 'serializableRead';

const WRITE_BYTES_MAX = 262_144;
/** Once unanswered requests take this many bytes, further lines wait. */
const REQUEST_BYTES_MAX = 8_388_608;
/** JSON escapes a control character in six bytes, as in `\u0001`. */
const ESCAPE_EXPANSION = 6;

export class JsonConnection implements Connection {
  readonly #host: ConnectionHost;
  readonly #socket: Duplex;
  readonly #admission: ConnectionAdmission;
  readonly #lines: LineSplitter;
  readonly #slots: Deque<Slot>;
  /** Requests that wait for those before them. */
  readonly #waitingRequests: { readonly parsed: ParsedRequest; readonly slot: Slot }[] = [];
  /** The number of requests in flight at the node, not counting concurrent ones. They all belong to one {@link Phase}. */
  #inFlightCount = 0;
  #phase: Phase = 'write';
  #requestBytes = 0;
  /** Whether the connection is waiting in admission control. */
  #isAwaitingAdmission = false;
  #input: Input = 'open';
  #peerEnded = false;
  #outputEnded = false;
  #isDestroyed = false;
  /** The length of the replies that are complete but not yet written. */
  #waitingChars = 0;
  #isWriting = false;
  /** The rest of a batch that is longer than one write. */
  #unwrittenRest: Buffer | undefined;
  #watch: Watch | undefined;
  #beginWatch: (() => void) | undefined;
  /**
   * Whether changes of the watch are still unwritten. The watch gets no more until then, so a slow reader costs no extra memory.
   */
  #hasUnwrittenChanges = false;
  #isFlushScheduled = false;
  #activeAtMs: number;
  #lineBegunAtMs: number | undefined;
  /** The part of the memory budget that the unfinished line takes. */
  #heldBytes = 0;
  #writeBegunAtMs = 0;
  #endedAtMs = 0;

  constructor(socket: Duplex, host: ConnectionHost) {
    this.#host = host;
    this.#socket = socket;
    const owner = {
      unsentBytes: () => this.#unsentBytes,
      destroy: () => this.destroy(),
      expansion: ESCAPE_EXPANSION,
    };
    this.#admission = new ConnectionAdmission(host.limits, owner, host.budget);
    this.#lines = new LineSplitter(host.limits.lineBytesMax);
    // The extra slots hold the rejection of a malformed line, or the changes and the end of a watch.
    this.#slots = new Deque(host.limits.inFlightMax + 2);
    this.#activeAtMs = host.nowMs();
    socket.on('data', (chunk) => this.#onData(chunk));
    socket.on('end', () => this.#onEnd());
    socket.on('error', () => {
      // A client may reset its connection. The 'close' event follows and cleans up.
    });
    socket.on('close', () => {
      this.#isDestroyed = true;
      this.#reserveLineBytes(0);
      host.budget.release(this.#requestBytes);
      this.#admission.close();
      this.#watch?.cancel();
    });
  }

  /** Sends `reply` without a request and closes the connection. The server calls this when it has too many clients. */
  reject(reply: Reply): void {
    this.#input = 'refused';
    this.#respond(reply);
  }

  finish(): void {
    if (this.#input !== 'refused') this.#input = 'ended';
    this.#endIfDone();
  }

  destroy(): void {
    this.#socket.destroy();
  }

  get #unsentBytes(): number {
    // The unwritten rest of a batch retains the whole batch in memory.
    const batchBytes = this.#unwrittenRest?.buffer.byteLength ?? 0;
    return this.#waitingChars + batchBytes + this.#socket.writableLength;
  }

  check(): void {
    const { limits } = this.#host;
    const nowMs = this.#host.nowMs();
    const inputMs = this.#readInputClock();
    this.#admission.poll();
    if (this.#outputEnded) {
      if (nowMs - this.#endedAtMs > limits.lingerMs) this.destroy();
    } else if (this.#isWriting) {
      if (nowMs - this.#writeBegunAtMs > limits.writeStallMs) this.destroy();
    } else if (this.#input === 'open' && this.#lineBegunAtMs !== undefined) {
      if (inputMs - this.#lineBegunAtMs > limits.lineMs)
        this.#fail(`line not finished within ${limits.lineMs} ms`);
    } else if (this.#input === 'watching') {
      // A client that has half-closed may be gone. If so, writing an empty line provokes a reset.
      if (this.#peerEnded && nowMs - this.#activeAtMs > limits.writeStallMs) this.#write('\n');
    } else if (this.#slots.length === 0 && nowMs - this.#activeAtMs > limits.idleMs) {
      this.finish();
    }
  }

  /** A rejected connection has a plain socket, whose input never waits for a turn. */
  #readInputClock(): number {
    const nowMs = this.#host.nowMs();
    return this.#socket instanceof FairSocket ? this.#socket.readInputClock(nowMs) : nowMs;
  }

  #onData(chunk: Buffer): void {
    this.#activeAtMs = this.#host.nowMs();
    if (this.#input !== 'open') return; // Discard it: unread bytes would turn the close into a reset.
    this.#lines.push(chunk);
    this.#processLines();
  }

  #onEnd(): void {
    this.#peerEnded = true;
    this.#processLines();
    this.#endIfDone();
  }

  /** Processes requests while the limits allow, and otherwise pauses the socket. */
  #processLines(): void {
    if (this.#isDestroyed) return;
    while (this.#input === 'open' && this.#canAcceptRequest()) {
      const line = this.#lines.next();
      if (line === undefined) {
        this.#checkUnfinishedLine();
        break;
      }
      this.#lineBegunAtMs = undefined;
      this.#handleLine(line);
      this.#reserveLineBytes(0);
    }
    if (this.#input === 'open' && !this.#canAcceptRequest()) {
      this.#lineBegunAtMs = undefined; // The client is not late while the server does not read.
      this.#socket.pause();
      this.#awaitAdmission();
    } else {
      this.#socket.resume();
    }
  }

  #awaitAdmission(): void {
    const admission = this.#admission.requests;
    if (admission.isOpen || this.#isAwaitingAdmission) return;
    this.#isAwaitingAdmission = true;
    const permit: Permit = new Permit(() => {
      this.#isAwaitingAdmission = false;
      admission.leave(permit);
      // The permit may be granted while a line is being handled.
      queueMicrotask(() => this.#processLines());
    });
    admission.enter(permit);
  }

  /** Checks the size and the first byte of a line that has no newline yet, and reserves memory for the line. */
  #checkUnfinishedLine(): void {
    const { limits } = this.#host;
    if (this.#lines.hasOverflowed) {
      const message = `Cannot read request: the line is over lineBytesMax, which is ${limits.lineBytesMax}`;
      return this.#rejectInput('too_large', message);
    }
    const rest = this.#lines.unfinishedLine;
    if (!this.#reserveLineBytes(rest.length))
      return this.#rejectInput(MEMORY_EXHAUSTED.code, MEMORY_EXHAUSTED.message);
    if (rest.length === 0) this.#lineBegunAtMs = undefined;
    else if (!canBeginLine(rest[0])) return this.#fail(describeUnknownProtocol(rest));
    else this.#lineBegunAtMs ??= this.#readInputClock();
    if (!this.#peerEnded) return;
    // `printf '"Status"' | nc` sends no newline. Accepting the line is safe, because a truncated request does not parse.
    this.#handleLine(rest);
    if (this.#input === 'open') this.#input = 'ended';
  }

  #handleLine(line: Uint8Array): void {
    if (line.every(isSpace)) return;
    if (!canBeginLine(line[0])) return this.#fail(describeUnknownProtocol(line));
    const parsed = this.#decode(line);
    if (parsed === undefined) return;
    // A line that has already reserved memory is served even if the budget is now full.
    const isExempt = this.#heldBytes > 0 || ('request' in parsed && isProbeRequest(parsed.request));
    const { budget } = this.#host;
    if (!isExempt && budget.isFull) return this.#respond(MEMORY_EXHAUSTED);
    if ('watch' in parsed) return this.#awaitWatch(parsed, this.#claimSlot());
    this.#reserveLineBytes(0);
    const requestBytes = isProbeRequest(parsed.request) ? 0 : line.length;
    if (requestBytes > 0 && !budget.hold(requestBytes, this.#requestBytes))
      return this.#respond(MEMORY_EXHAUSTED);
    this.#requestBytes += requestBytes;
    this.#submit(parsed, this.#claimSlot(requestBytes));
  }

  /** Replaces the reservation for the unfinished line. Returns false if the memory budget is exhausted. */
  #reserveLineBytes(lineBytes: number): boolean {
    const { budget } = this.#host;
    budget.release(this.#heldBytes);
    const isHeld = budget.hold(lineBytes, this.#requestBytes);
    this.#heldBytes = isHeld ? lineBytes : 0;
    return isHeld;
  }

  /** Begins a watch once everything that was sent before it is done. */
  #awaitWatch({ watch, encode }: ParsedWatch, first: Slot): void {
    const { service, forward } = this.#host;
    this.#input = 'watching';
    let slot: Slot | undefined = first;
    const admission = this.#admission.streams;
    const { after, skip = 0 } = watch;
    let sent: HistoryPosition | undefined = after === undefined ? undefined : { after, skip };
    let permit: Permit | undefined;
    const onEvent = (event: WatchEvent): void => {
      // The server is closing, so only the first line of the watch is still sent.
      if (slot === undefined && this.#input !== 'watching') return;
      const bytes = event.kind === 'changes' ? measureChanges(event.changes) : 0;
      const isDropped = event.kind === 'changes' && !admission.reserve(bytes, permit);
      if (permit !== undefined) admission.leave(permit);
      // The node does not queue changes for a watch, so it reads dropped changes again from the store.
      permit = isDropped
        ? new Permit(() => queueMicrotask(() => this.#watch?.requestMore(sent)), bytes)
        : undefined;
      if (permit !== undefined) return admission.enter(permit);
      if (event.kind === 'changes') {
        this.#hasUnwrittenChanges = true;
        sent = { after: event.revision, skip: event.skip ?? 0 };
      } else if (event.kind === 'begun') sent ??= { after: event.revision };
      else this.#input = 'ended';
      this.#complete(slot ?? this.#claimSlot(), encode(event));
      slot = undefined;
    };
    const measure = (): number => this.#unsentBytes;
    this.#beginWatch = () => {
      this.#beginWatch = undefined;
      this.#admission.openStream({
        get unsentBytes() {
          return measure();
        },
      });
      if (!this.#isDestroyed) this.#watch = admission.watch(service, watch, { forward }, onEvent);
    };
    this.#submitNext();
  }

  #submit(parsed: ParsedRequest, slot: Slot): void {
    const { service, forward } = this.#host;
    if (parsed.isConcurrent === true)
      return this.#admission.requests.submit(service, parsed.request, { forward, repeat: true }, (reply) =>
        this.#complete(slot, parsed.encode(reply)),
      );
    this.#waitingRequests.push({ parsed, slot });
    this.#submitNext();
  }

  /**
   * Requests take effect in the order in which they were sent: a Get sent right after a Set must read its value.
   * The node keeps the order of writes, so they may be in flight together, and so may reads.
   */
  #submitNext(): void {
    const { service, forward } = this.#host;
    for (let next = this.#waitingRequests[0]; next !== undefined; next = this.#waitingRequests[0]) {
      const { parsed, slot } = next;
      const phase = classify(parsed.request);
      if (this.#inFlightCount > 0 && phase !== this.#phase) return;
      this.#waitingRequests.shift();
      this.#phase = phase;
      this.#inFlightCount += 1;
      this.#admission.requests.submit(service, parsed.request, { forward, repeat: true }, (reply) => {
        this.#inFlightCount -= 1;
        this.#complete(slot, parsed.encode(reply));
        this.#submitNext();
      });
    }
    if (this.#inFlightCount === 0) this.#beginWatch?.();
  }

  /** Decodes a line. If the line is invalid, sends the error and returns undefined. */
  #decode(line: Uint8Array): ParsedRequest | ParsedWatch | undefined {
    try {
      return decodeRequest(line);
    } catch (error) {
      if (!(error instanceof OxideError)) throw error;
      if (error.code === 'too_large') this.#respond(createErrorReply(error.code, error.message));
      else this.#rejectInput(error.code, error.message);
      return undefined;
    }
  }

  /** Takes the next slot in the order of replies. */
  #claimSlot(requestBytes = 0): Slot {
    const slot: Slot = { text: undefined, requestBytes };
    const isClaimed = this.#slots.push(slot);
    assert(isClaimed, 'A request was taken beyond the limit of replies');
    return slot;
  }

  #fail(what: string): void {
    this.#rejectInput('bad_request', `Cannot read request: ${what}`);
  }

  /** Sends the last response of this connection. Nothing after the offending bytes is executed. */
  #rejectInput(code: ErrorReply['code'], message: string): void {
    this.#input = 'refused';
    this.#respond({ kind: 'error', code, message });
  }

  /** Sends a reply that does not come from the node. */
  #respond(reply: Reply): void {
    this.#complete(this.#claimSlot(), encodeReply(reply));
  }

  #complete(slot: Slot, text: string): void {
    assert(slot.text === undefined, 'A request was answered twice');
    if (this.#isDestroyed) return;
    this.#requestBytes -= slot.requestBytes;
    this.#host.budget.release(slot.requestBytes);
    slot.text = text;
    this.#waitingChars += text.length;
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    queueMicrotask(() => {
      this.#isFlushScheduled = false;
      this.#flush();
    });
  }

  /** Writes all replies that are ready and next in order as one batch. Only one write is in progress at a time. */
  #flush(): void {
    if (this.#isWriting || this.#isDestroyed) return;
    let batch = '';
    while (batch.length < WRITE_BYTES_MAX) {
      const slot = this.#slots.peek();
      if (slot?.text === undefined) break;
      this.#slots.shift();
      this.#waitingChars -= slot.text.length;
      // The changes of a watch may be an empty list.
      if (slot.text !== '') batch += `${slot.text}\n`;
    }
    if (batch === '') {
      if (this.#input !== 'watching' || !this.#hasUnwrittenChanges) return this.#endIfDone();
      this.#hasUnwrittenChanges = false;
      return this.#watch?.requestMore();
    }
    this.#write(batch.length <= WRITE_BYTES_MAX ? batch : Buffer.from(batch));
    this.#processLines();
  }

  /** Writes a batch in chunks, so that a slow reader of a long reply still shows progress. */
  #write(batch: string | Buffer): void {
    const isLong = typeof batch !== 'string' && batch.length > WRITE_BYTES_MAX;
    this.#unwrittenRest = isLong ? batch.subarray(WRITE_BYTES_MAX) : undefined;
    this.#isWriting = true;
    this.#writeBegunAtMs = this.#host.nowMs();
    this.#socket.write(isLong ? batch.subarray(0, WRITE_BYTES_MAX) : batch, (error) =>
      this.#onWritten(error),
    );
  }

  #onWritten(error: Error | null | undefined): void {
    this.#isWriting = false;
    if (error) return; // The socket is being destroyed.
    this.#activeAtMs = this.#host.nowMs();
    const rest = this.#unwrittenRest;
    if (rest === undefined) return this.#flush();
    // With a fast reader every write completes at once, so the connection must yield or it would block the thread's other work.
    this.#isWriting = true;
    setImmediate(() => this.#write(rest));
  }

  #endIfDone(): void {
    if (this.#input === 'open' || this.#input === 'watching') return;
    if (this.#outputEnded || this.#isWriting || this.#slots.length > 0) return;
    this.#outputEnded = true;
    this.#endedAtMs = this.#host.nowMs();
    this.#socket.end();
    this.#socket.resume();
  }

  #canAcceptRequest(): boolean {
    const isBusy =
      this.#slots.length >= this.#host.limits.inFlightMax || this.#requestBytes >= REQUEST_BYTES_MAX;
    return !isBusy && this.#admission.requests.isOpen;
  }
}

function classify(request: Request): Phase {
  if (getEffectName(request) !== undefined) return 'write';
  return request.kind === 'query' && request.serializable === true ? 'serializableRead' : 'read';
}

/**
 * A line begins with an object, a string or whitespace. Checking the first byte rejects garbage without waiting for a newline.
 */
function canBeginLine(byte: number | undefined): boolean {
  return byte === 0x7b || byte === 0x22 || isSpace(byte);
}

function isSpace(byte: number | undefined): boolean {
  return byte === 0x20 || byte === 0x09 || byte === 0x0d;
}

/** Returns the error message for a client whose protocol the server does not know. */
function describeUnknownProtocol(bytes: Uint8Array): string {
  const firstBytes = Buffer.from(bytes.subarray(0, 16)).toString('latin1');
  if (firstBytes.startsWith('\u0016\u0003')) return 'this port does not use TLS';
  if (firstBytes.startsWith('\u00ef\u00bb\u00bf'))
    return 'it begins with a byte order mark, which JSON does not allow';
  return 'this port speaks gRPC, HTTP and JSON lines, and a line begins with { or "';
}
