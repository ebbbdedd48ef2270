/** The calls on one connection to an etcd member. Adds the user's auth token, and renews it when it has expired. */
import { clearTimeout, setTimeout } from 'node:timers';
import { OxideError } from '../../lib/errors.ts';
import type { HeaderField } from '../../net/http2/frames.ts';
import { type Failure, call, framed } from '../../net/grpc-call.ts';
import { encodeRequestHeaders } from '../../net/grpc-frames.ts';
import type { Http2Connection, Http2Stream, StreamListener } from '../../net/http2/connection.ts';
import { LIMITS } from '../../net/protocol.ts';
import { type Call, MEMBERS, STATUS, TOKEN_PATH, tokenFor } from './codec.ts';
import { needsToken } from './failures.ts';

/** While calls are unanswered, the member is probed this often. */
const PROBE_MS = 500;
/** Concurrent calls: over TLS an etcd accepts 250 on a connection. */
const CALLS_MAX = 200;
/** More than a page, and than the reads of a transaction may bring. */
const ANSWER_BYTES_MAX = 2 * LIMITS.resultBytesMax;
/** With this field, a member that has no leader rejects calls and ends watches at once, instead of letting them wait. */
const WANTS_LEADER: HeaderField = { name: 'hasleader', value: 'true' };

/** The call that streams a backup. */
export const SNAPSHOT_PATH = '/etcdserverpb.Maintenance/Snapshot';
/** Calls that a member answers without a leader. */
const LOCAL: ReadonlySet<string> = new Set([MEMBERS.path, STATUS.path, SNAPSHOT_PATH]);

/** Credentials for an etcd with authentication enabled. */
export interface Login {
  readonly user: string;
  readonly password: string;
}

/** How a call ended: see `CallEnd`. */
export type CallResult<T> =
  | { readonly kind: 'answered'; readonly answer: T }
  | Failure
  | { readonly kind: 'unsent' | 'lost' };

/** Notices a dead member: knows whether an answer is due, and closes the connection if none comes. */
export interface Watchdog {
  expect(): void;
  heard(): void;
  relax(): void;
}

export class EtcdCalls {
  readonly #http2: Http2Connection;
  readonly #login: Login | undefined;
  readonly #watchdog: Watchdog;
  /** The heads of calls with the present token, by path. */
  #heads: Map<string, Uint8Array> = new Map();
  #token = '';
  #renewal: Promise<CallResult<string>> | undefined;
  /** Without an answer. */
  #count = 0;
  /** Calls that wait until another has ended. */
  readonly #queue: (() => void)[] = [];
  #isClosed = false;
  #probe: NodeJS.Timeout | undefined;

  constructor(http2: Http2Connection, login: Login | undefined, watchdog: Watchdog) {
    this.#http2 = http2;
    this.#login = login;
    this.#watchdog = watchdog;
  }

  /** The auth token; empty without a user. It is replaced when it has expired. */
  get token(): string {
    return this.#token;
  }

  /** Opens a bidirectional streaming call. */
  open(path: string, listener: StreamListener): Http2Stream {
    return this.#http2.request(this.#headOf(path), listener);
  }

  /** The header fields of a call. */
  #headOf(path: string): Uint8Array {
    let head = this.#heads.get(path);
    if (head === undefined) {
      // An etcd refuses an expired token even where another one is requested.
      const hasToken = this.#token !== '' && path !== TOKEN_PATH;
      const token = hasToken ? [{ name: 'token', value: this.#token }] : [];
      head = encodeRequestHeaders(path, LOCAL.has(path) ? token : [WANTS_LEADER, ...token]);
      this.#heads.set(path, head);
    }
    return head;
  }

  /** Makes a call. It is repeated once if it had no effect because the token has expired. */
  async ask<T>(request: Call<T>): Promise<CallResult<T>> {
    const token = this.#token;
    const outcome = await this.#askOnce(request);
    if (this.#login === undefined || outcome.kind !== 'failed' || !needsToken(outcome)) return outcome;
    if (token === this.#token) {
      const renewed = await this.renew();
      if (renewed.kind === 'failed') return renewed;
    }
    return await this.#askOnce(request);
  }

  /** Gets a token, if there is a user. */
  renew(): Promise<CallResult<string>> {
    this.#renewal ??= this.#authenticate().finally(() => (this.#renewal = undefined));
    return this.#renewal;
  }

  /** The connection is closed. */
  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#probe);
  }

  async #authenticate(): Promise<CallResult<string>> {
    if (this.#login === undefined) return { kind: 'answered', answer: '' };
    const outcome = await this.#askOnce(tokenFor(this.#login.user, this.#login.password));
    if (outcome.kind === 'answered') {
      this.#token = outcome.answer;
      this.#heads = new Map();
    }
    return outcome;
  }

  async #askOnce<T>(request: Call<T>): Promise<CallResult<T>> {
    while (this.#count >= CALLS_MAX) await new Promise<void>((go) => this.#queue.push(go));
    if (this.#isClosed) return { kind: 'unsent' };
    if (this.#count === 0) this.#watchdog.expect();
    this.#count += 1;
    this.#probe ??= this.#probeLater();
    const end = await this.#send(request);
    this.#count -= 1;
    this.#queue.shift()?.();
    if (this.#count === 0) this.#watchdog.relax();
    if (end.kind !== 'answered') return end;
    try {
      return { kind: 'answered', answer: request.read(end.message) };
    } catch (error) {
      if (!(error instanceof OxideError)) throw error;
      // It may have been carried out.
      return { kind: 'lost' };
    }
  }

  /** While a leader is elected, other calls may take seconds. A living member answers this one at once. */
  #probeLater(): NodeJS.Timeout {
    return setTimeout(() => {
      this.#probe = this.#count === 0 ? undefined : this.#probeLater();
      if (this.#count > 0) void this.#send(STATUS);
    }, PROBE_MS).unref();
  }

  async #send({ path, message }: Call<unknown>): ReturnType<typeof call> {
    const end = await call(this.#http2, this.#headOf(path), framed(message), ANSWER_BYTES_MAX);
    this.#watchdog.heard();
    return end;
  }
}
