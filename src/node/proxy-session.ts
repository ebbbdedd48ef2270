/**
 * The session (thesis §6.3) that a node uses on behalf of clients that have none. The store applies each write of a session only
 * once, so the node can retry writes that were in flight when a leader crashed.
 */
import { addSession, decodeCommand, encodeCommand, readSessionId } from '../kv/command-codec.ts';
import { defined } from '../lib/assert.ts';
import { Deque } from '../lib/deque.ts';
import {
  type ErrorReply,
  type Reply,
  type Request,
  type SubmitOptions,
  type WriteRequest,
  createErrorReply,
} from '../net/protocol.ts';
import { TIMED_OUT } from '../net/request-kinds.ts';
import { NODE_SESSION_ID_MIN, Session } from '../net/session.ts';

/**
 * The maximum number of writes that wait for the session, or for capacity in it. Further writes are rejected with `overloaded`.
 */
const WAITING_MAX = 65_536;

/** The reply to a client that writes in the session of a node. */
export const RESERVED_SESSION: ErrorReply = createErrorReply(
  'session_expired',
  'This session id is reserved for nodes: open a session, and use its id',
);

const OPEN_NODE_SESSION: WriteRequest = {
  kind: 'write',
  command: encodeCommand({ kind: 'openSession', id: NODE_SESSION_ID_MIN }),
};

/** Returns whether a command opens the session of a node. The id in the command is only a marker, which the leader replaces. */
export function opensNodeSession(bytes: Uint8Array): boolean {
  const command = decodeCommand(bytes);
  return command.kind === 'openSession' && command.id === NODE_SESSION_ID_MIN;
}

/** Returns whether a request is a write in the session of a node. Only nodes may send such a request. */
export function usesNodeSession(request: Request): boolean {
  return request.kind === 'write' && (readSessionId(request.command) ?? 0) >= NODE_SESSION_ID_MIN;
}

interface Write {
  readonly request: WriteRequest;
  readonly options: SubmitOptions;
  readonly done: (reply: Reply) => void;
}

type Submit = (request: WriteRequest, options: SubmitOptions, done: (reply: Reply) => void) => void;

/** The session is opened with the first write, and replaced after it has expired in the store. */
export class ProxySession {
  readonly #submit: Submit;
  readonly #openRequest: WriteRequest;
  #session: Session | undefined;
  #isOpening = false;
  #isSending = false;
  readonly #waiting: Deque<Write> = new Deque(WAITING_MAX);

  /** `submit` passes a write with its session to the node, which may retry it. `openRequest` opens the session. */
  constructor(submit: Submit, openRequest: WriteRequest = OPEN_NODE_SESSION) {
    this.#openRequest = openRequest;
    this.#submit = submit;
  }

  /** Submits a write that has no session. */
  submit(request: WriteRequest, options: SubmitOptions, done: (reply: Reply) => void): void {
    if (this.#waiting.push({ request, options, done })) this.#sendWaiting();
    else done(createErrorReply('overloaded', `Node has ${WAITING_MAX} writes waiting for its session`));
  }

  /** Fails the queued writes. They certainly had no effect. */
  failWaiting(rejection: ErrorReply): void {
    for (let next = this.#waiting.shift(); next !== undefined; next = this.#waiting.shift())
      next.done(rejection);
  }

  #sendWaiting(): void {
    // A write may be rejected at once, and its callback calls this method again.
    if (this.#isSending) return;
    this.#isSending = true;
    while (this.#waiting.length > 0) {
      const session = this.#session ?? this.#open();
      const seq = session?.allocateSeq();
      if (session === undefined || seq === undefined) break;
      this.#send(defined(this.#waiting.shift(), 'waiting write'), session, seq);
    }
    this.#isSending = false;
  }

  #send(write: Write, session: Session, seq: number): void {
    const command = addSession(write.request.command, session.createTag(seq));
    this.#submit({ kind: 'write', command }, write.options, (reply) => {
      session.end(seq);
      if (reply.kind === 'error' && reply.code === 'session_expired') {
        // If any attempt might have taken effect, the outcome would have been `unknown`. So it is safe to retry the write in a
        // new session.
        if (this.#session === session) this.#session = undefined;
        this.submit(write.request, write.options, write.done);
      } else write.done(reply);
      this.#sendWaiting();
    });
  }

  /** Opens a session, unless one is being opened. */
  #open(): undefined {
    if (this.#isOpening) return;
    this.#isOpening = true;
    this.#submit(this.#openRequest, { forward: true }, (reply) => {
      this.#isOpening = false;
      if (reply.kind === 'session') this.#session = new Session(reply.id);
      // If the session was opened and the reply was lost, no harm is done, because no write was sent in that session.
      else this.failWaiting(reply.kind === 'error' && reply.code !== 'unknown' ? reply : TIMED_OUT);
      this.#sendWaiting();
    });
  }
}
