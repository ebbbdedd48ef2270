/** Makes the gRPC calls on one connection to an etcd member. Adds the user's auth token, and renews it when it has expired. */
import { clearTimeout, setTimeout } from 'node:timers';
import { OxideError } from '../../lib/errors.ts';
import type { HeaderField } from '../../net/http2/frames.ts';
import { type Failure, call, encodeWithPrefix } from '../../net/grpc-call.ts';
import { encodeRequestHeaders } from '../../net/grpc-frames.ts';
import type { Http2Connection, Http2Stream, StreamListener } from '../../net/http2/connection.ts';
import { LIMITS } from '../../net/protocol.ts';
import { type Call, MEMBERS, STATUS, TOKEN_PATH, buildAuthenticateCall } from './codec.ts';
import { needsToken } from './failures.ts';

/** While calls are pending, the member is probed at this interval. */
const PROBE_MS = 500;
/** The limit on concurrent calls. Over TLS, etcd accepts 250 per connection. */
const CALLS_MAX = 200;
/** This limit exceeds both the size of a page and what the reads of a transaction may return. */
const RESPONSE_BYTES_MAX = 2 * LIMITS.resultBytesMax;
/** With this header, a member without a leader rejects calls and ends watches at once, instead of letting them wait. */
const REQUIRE_LEADER_HEADER: HeaderField = { name: 'hasleader', value: 'true' };

export const SNAPSHOT_PATH = '/etcdserverpb.Maintenance/Snapshot';
/** The calls that a member can serve without a leader. */
const LEADERLESS_PATHS: ReadonlySet<string> = new Set([MEMBERS.path, STATUS.path, SNAPSHOT_PATH]);

/** Credentials for an etcd with authentication enabled. */
export interface Login {
  readonly user: string;
  readonly password: string;
}

/** The result of a call. See `CallOutcome` for the cases. */
export type CallResult<T> =
  | { readonly kind: 'answered'; readonly answer: T }
  | Failure
  | { readonly kind: 'unsent' | 'lost' };

/** Detects a dead member by closing the connection when an expected response does not arrive. */
export interface Watchdog {
  startTimeout(): void;
  restartTimeout(): void;
  stopTimeout(): void;
}

export class EtcdCalls {
  readonly #http2: Http2Connection;
  readonly #login: Login | undefined;
  readonly #watchdog: Watchdog;
  /** Caches the encoded request headers for the current token, by path. */
  #headersByPath: Map<string, Uint8Array> = new Map();
  #token = '';
  #renewal: Promise<CallResult<string>> | undefined;
  /** The number of calls in flight. */
  #inFlightCount = 0;
  /** The calls that are waiting because `CALLS_MAX` is reached. */
  readonly #queue: (() => void)[] = [];
  #isClosed = false;
  #probeTimer: NodeJS.Timeout | undefined;

  constructor(http2: Http2Connection, login: Login | undefined, watchdog: Watchdog) {
    this.#http2 = http2;
    this.#login = login;
    this.#watchdog = watchdog;
  }

  /** The auth token, which is replaced when it has expired. It is empty if there is no user. */
  get token(): string {
    return this.#token;
  }

  /** Opens a bidirectional streaming call. */
  open(path: string, listener: StreamListener): Http2Stream {
    return this.#http2.request(this.#getHeaders(path), listener);
  }

  #getHeaders(path: string): Uint8Array {
    let headers = this.#headersByPath.get(path);
    if (headers === undefined) {
      // etcd rejects an expired token even on the call that requests a new one.
      const hasToken = this.#token !== '' && path !== TOKEN_PATH;
      const token = hasToken ? [{ name: 'token', value: this.#token }] : [];
      headers = encodeRequestHeaders(
        path,
        LEADERLESS_PATHS.has(path) ? token : [REQUIRE_LEADER_HEADER, ...token],
      );
      this.#headersByPath.set(path, headers);
    }
    return headers;
  }

  /** Makes a unary call, and retries it once if it was rejected because the token has expired. */
  async invoke<T>(request: Call<T>): Promise<CallResult<T>> {
    const token = this.#token;
    const outcome = await this.#callOnce(request);
    if (this.#login === undefined || outcome.kind !== 'failed' || !needsToken(outcome)) return outcome;
    if (token === this.#token) {
      const renewed = await this.renew();
      if (renewed.kind === 'failed') return renewed;
    }
    return await this.#callOnce(request);
  }

  /** Fetches a new token if there is a user. Concurrent callers share one request. */
  renew(): Promise<CallResult<string>> {
    this.#renewal ??= this.#authenticate().finally(() => (this.#renewal = undefined));
    return this.#renewal;
  }

  /** Must be called when the connection has closed. */
  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#probeTimer);
  }

  async #authenticate(): Promise<CallResult<string>> {
    if (this.#login === undefined) return { kind: 'answered', answer: '' };
    const outcome = await this.#callOnce(buildAuthenticateCall(this.#login.user, this.#login.password));
    if (outcome.kind === 'answered') {
      this.#token = outcome.answer;
      this.#headersByPath = new Map();
    }
    return outcome;
  }

  async #callOnce<T>(request: Call<T>): Promise<CallResult<T>> {
    while (this.#inFlightCount >= CALLS_MAX) await new Promise<void>((go) => this.#queue.push(go));
    if (this.#isClosed) return { kind: 'unsent' };
    if (this.#inFlightCount === 0) this.#watchdog.startTimeout();
    this.#inFlightCount += 1;
    this.#probeTimer ??= this.#scheduleProbe();
    const end = await this.#send(request);
    this.#inFlightCount -= 1;
    this.#queue.shift()?.();
    if (this.#inFlightCount === 0) this.#watchdog.stopTimeout();
    if (end.kind !== 'answered') return end;
    try {
      return { kind: 'answered', answer: request.read(end.message) };
    } catch (error) {
      if (!(error instanceof OxideError)) throw error;
      // The response is malformed, but the call may have taken effect.
      return { kind: 'lost' };
    }
  }

  /** Schedules a status call. A live member responds to it at once, whereas other calls may take seconds during an election. */
  #scheduleProbe(): NodeJS.Timeout {
    return setTimeout(() => {
      this.#probeTimer = this.#inFlightCount === 0 ? undefined : this.#scheduleProbe();
      if (this.#inFlightCount > 0) void this.#send(STATUS);
    }, PROBE_MS).unref();
  }

  async #send({ path, message }: Call<unknown>): ReturnType<typeof call> {
    const end = await call(
      this.#http2,
      this.#getHeaders(path),
      encodeWithPrefix(message),
      RESPONSE_BYTES_MAX,
    );
    this.#watchdog.restartTimeout();
    return end;
  }
}
