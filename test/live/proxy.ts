/**
 * One directed link between two nodes, as a TCP proxy on loopback that can be cut, delayed and reset. A node dials the proxy
 * instead of its peer. With one proxy per pair and direction, each link can fail independently. The peer's responses on the same
 * connection are forwarded while the link is open, because an HTTP/2 sender would soon stall without them.
 */
import { type Server, type Socket, connect, createServer } from 'node:net';
import type { Random } from '../../src/lib/random.ts';

const HOST = '127.0.0.1';
/** The most bytes in transit on a slow link. Above this limit, the proxy stops reading from the sender. */
const DELAYED_BYTES_MAX = 4 * 1024 * 1024;

/**
 * The behavior of a link.
 * - `open` forwards everything in order. With a delay, each chunk is split in two, and each part takes 0.5 to 1.5 times the
 *   delay.
 * - `held` forwards nothing and loses nothing. The data arrives when the link opens, as in a short outage that TCP survives.
 * - `lost` discards everything. Neither end is notified, even if the other one dies. When the link opens, its connections are
 *   reset, as in a long outage that TCP does not survive.
 */
export type LinkState =
  | { readonly kind: 'open'; readonly delayMs: number }
  | { readonly kind: 'held' }
  | { readonly kind: 'lost' };

export const OPEN: LinkState = { kind: 'open', delayMs: 0 };

/** Listens on its own port, and forwards what it receives to one other port. */
export class LinkProxy {
  readonly #upstreamPort: number;
  readonly #random: Random;
  readonly #server: Server;
  readonly #pipes: Set<Pipe> = new Set();
  #state: LinkState = OPEN;
  #port = 0;

  private constructor(upstreamPort: number, random: Random) {
    this.#upstreamPort = upstreamPort;
    this.#random = random;
    this.#server = createServer({ allowHalfOpen: true }, (socket) => this.#accept(socket));
  }

  /** Listens on a free port, and forwards to `upstreamPort`, on which nothing needs to listen yet. */
  static async listen(upstreamPort: number, random: Random): Promise<LinkProxy> {
    const proxy = new LinkProxy(upstreamPort, random);
    await new Promise<void>((resolve, reject) => {
      proxy.#server.once('error', reject);
      proxy.#server.listen(0, HOST, () => {
        const address = proxy.#server.address();
        if (address !== null && typeof address === 'object') proxy.#port = address.port;
        resolve();
      });
    });
    return proxy;
  }

  /** The port that the sending node dials. */
  get port(): number {
    return this.#port;
  }

  get connectionCount(): number {
    return this.#pipes.size;
  }

  /** Changes the state of the link, for current and future connections. */
  set(state: LinkState): void {
    const wasLost = this.#state.kind === 'lost';
    this.#state = state;
    for (const pipe of this.#pipes) {
      // The stream has lost data, so the connection cannot continue.
      if (wasLost && state.kind !== 'lost') pipe.reset();
      else pipe.set(state);
    }
  }

  /** Resets every connection in the middle of the next chunk that passes, or at once if the link is cut. */
  tear(): void {
    for (const pipe of this.#pipes) pipe.tear();
  }

  /** Resets every connection and stops listening. */
  async close(): Promise<void> {
    for (const pipe of this.#pipes) pipe.reset();
    await new Promise<void>((resolve) => void this.#server.close(() => resolve()));
  }

  #accept(socket: Socket): void {
    const options = { caller: socket, upstreamPort: this.#upstreamPort, random: this.#random };
    const pipe: Pipe = new Pipe(options, this.#state, () => this.#pipes.delete(pipe));
    this.#pipes.add(pipe);
  }
}

interface Delayed {
  readonly chunk: Uint8Array;
  readonly dueMs: number;
}

/** One connection through a proxy. It dials the peer once the link is open. */
class Pipe {
  readonly #caller: Socket;
  readonly #upstreamPort: number;
  readonly #random: Random;
  readonly #ended: () => void;
  #state: LinkState;
  #upstream: Socket | undefined;
  #delayed: Delayed[] = [];
  #delayedBytes = 0;
  #timer: NodeJS.Timeout | undefined;
  /** Whether the caller has finished sending. */
  #isEnding = false;
  /** Whether one end has closed. The other end learns of that when the link is open. */
  #isBroken = false;
  #tearing: 'no' | 'next chunk' | 'done' = 'no';
  #isOver = false;

  constructor(
    options: { readonly caller: Socket; readonly upstreamPort: number; readonly random: Random },
    state: LinkState,
    ended: () => void,
  ) {
    this.#caller = options.caller;
    this.#upstreamPort = options.upstreamPort;
    this.#random = options.random;
    this.#ended = ended;
    this.#state = state;
    this.#caller.setNoDelay(true);
    this.#caller.on('data', (chunk) => this.#take(chunk));
    for (const event of ['error', 'close']) this.#caller.on(event, () => this.#markBroken());
    this.#caller.on('end', () => {
      this.#isEnding = true;
      this.#flush();
    });
    this.set(state);
  }

  set(state: LinkState): void {
    this.#state = state;
    if (this.#isOver) return;
    // From now on, responses wait at the peer's end.
    this.#upstream?.unpipe(this.#caller);
    if (state.kind !== 'open') {
      clearTimeout(this.#timer);
      if (state.kind === 'held') this.#caller.pause();
      else this.#lose();
      return;
    }
    if (this.#isBroken) {
      this.reset();
      return;
    }
    this.#dial().pipe(this.#caller, { end: false });
    this.#flush();
  }

  tear(): void {
    if (this.#state.kind !== 'open') this.reset();
    else if (this.#tearing === 'no') this.#tearing = 'next chunk';
  }

  /** Resets both sides at once. */
  reset(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    clearTimeout(this.#timer);
    this.#delayed = [];
    hangUp(this.#caller);
    if (this.#upstream !== undefined) hangUp(this.#upstream);
    this.#ended();
  }

  #dial(): Socket {
    if (this.#upstream !== undefined) return this.#upstream;
    const upstream = connect({ host: HOST, port: this.#upstreamPort, noDelay: true });
    this.#upstream = upstream;
    upstream.on('drain', () => this.#flush());
    for (const event of ['error', 'end', 'close']) upstream.on(event, () => this.#markBroken());
    return upstream;
  }

  #lose(): void {
    this.#delayed = [];
    this.#delayedBytes = 0;
    this.#caller.resume();
    this.#upstream?.resume();
  }

  #markBroken(): void {
    this.#isBroken = true;
    if (this.#state.kind === 'open') this.reset();
  }

  #take(chunk: Uint8Array): void {
    if (this.#isOver || this.#state.kind === 'lost') return;
    const delayMs = this.#state.kind === 'open' ? this.#state.delayMs : 0;
    // The chunk is split because the receiver must handle frames in any fragmentation.
    const cut = delayMs === 0 ? 0 : this.#random.int(0, chunk.length);
    for (const part of [chunk.subarray(0, cut), chunk.subarray(cut)]) {
      if (part.length === 0) continue;
      const earliestMs = this.#delayed.at(-1)?.dueMs ?? 0;
      const dueMs = performance.now() + delayMs * (0.5 + this.#random.ratio());
      this.#delayed.push({ chunk: part, dueMs: Math.max(earliestMs, delayMs === 0 ? 0 : dueMs) });
      this.#delayedBytes += part.length;
    }
    this.#flush();
  }

  /** Forwards the chunks that are due, and keeps reading unless the buffer is full. */
  #flush(): void {
    clearTimeout(this.#timer);
    const upstream = this.#upstream;
    if (this.#isOver || this.#state.kind !== 'open' || upstream === undefined) return;
    if (this.#tearing === 'done') return;
    const nowMs = performance.now();
    let sent = 0;
    for (const { chunk, dueMs } of this.#delayed) {
      if (dueMs > nowMs || upstream.writableNeedDrain) break;
      sent += 1;
      this.#delayedBytes -= chunk.length;
      if (this.#tearing === 'next chunk') {
        this.#tearing = 'done';
        upstream.write(chunk.subarray(0, chunk.length >> 1), () => this.reset());
        return;
      }
      upstream.write(chunk);
    }
    this.#delayed.splice(0, sent);
    if (this.#delayed.length === 0 && this.#isEnding) return void upstream.end();
    const [next] = this.#delayed;
    if (next !== undefined && next.dueMs > nowMs) {
      this.#timer = setTimeout(() => this.#flush(), next.dueMs - nowMs);
    }
    if (this.#delayedBytes > DELAYED_BYTES_MAX) this.#caller.pause();
    else this.#caller.resume();
  }
}

/**
 * Resets a socket. A socket that is connecting or shutting down cannot be reset and Node.js would leave it open, so it is
 * destroyed.
 */
function hangUp(socket: Socket): void {
  if (socket.connecting || socket.writableEnded) socket.destroy();
  else socket.resetAndDestroy();
}
