/**
 * The demo for a whole class: a small HTTP server that shows its cluster to all browsers, and at `/own` gives each a private
 * cluster. It trusts no client, and accepts only GET requests for the paths below.
 */
import { readFileSync } from 'node:fs';
import { type IncomingMessage, type Server, type ServerResponse, createServer } from 'node:http';
import { hostname, networkInterfaces } from 'node:os';
import { gzipSync } from 'node:zlib';
import { packageFile } from '../../cluster/package-files.ts';
import { FREE, PLACES, WRITTEN } from '../lessons/address.ts';
import { type Answers, readAnswers } from '../lessons/answers.ts';
import { utf8 } from '../../lib/bytes.ts';
import { messageOf } from '../../lib/errors.ts';
import type { RoomView } from '../old-tui/audience.ts';
import type { State } from '../old-tui/state.ts';
import { packed } from '../../sim/time-travel/run-text.ts';
import { codeOf } from './code.ts';
import { isOfThisMachine, isOwnHost } from './own-host.ts';
import { watchedText } from './shown.ts';

/** The default port. If it is in use, the server takes the next free one. */
export const WEB_PORT = 9080;
const PORTS_TRIED = 10;
/** Each browser keeps one open, and needs a few more to load the page. */
const CONNECTIONS_MAX = 400;
const HEADER_BYTES_MAX = 8192;
/** The delay until a browser reconnects. */
const RETRY_MS = 1000;
/** The TCP keep-alive delay. A browser that vanishes counts for about twice as long. */
const SILENCE_MS = 10_000;
/** The width of monospaced lines. */
const CELLS = 100;
/** The valid names of a learner's position. */
const NAMES: ReadonlySet<string> = new Set([FREE, WRITTEN, ...PLACES.keys()]);

/** The progress that a learner's browser has reported. It counts while the connection is open. */
interface Learner {
  readonly place: string;
  readonly answers: Answers;
}

/** Sent with every response. No other site may read or embed the page, whose own policy forbids it to load anything. */
const HEADERS: Readonly<Record<string, string>> = {
  'Cross-Origin-Resource-Policy': 'same-origin',
  'X-Content-Type-Options': 'nosniff',
  'Referrer-Policy': 'no-referrer',
  'Cache-Control': 'no-cache',
};

export interface RoomOptions {
  /** Host name or address to listen at. */
  readonly host: string;
  /** 0: any; undefined: {@link WEB_PORT} or one of the next. */
  readonly port: number | undefined;
  /** Another host name of the server, as behind a proxy. */
  readonly name?: string | undefined;
}

/** The server of one demo. Browsers see the first frame once there is one. */
export class Room {
  /** The URL for browsers. */
  readonly address: string;
  /** Called when {@link view} changes. */
  onChange: (() => void) | undefined;
  readonly #server: Server;
  readonly #names: ReadonlySet<string>;
  /** The compressed pages, to watch and for a cluster of one's own. */
  readonly #pages: Readonly<Record<'watch' | 'own', Uint8Array>>;
  readonly #watching: Set<ServerResponse> = new Set();
  readonly #learning: Map<ServerResponse, Learner> = new Map();
  readonly #code: readonly string[];
  #state: State | undefined;
  #news = '';
  #isPacking = false;

  private constructor(server: Server, { host, name = host }: RoomOptions) {
    const html = readFileSync(packageFile('#page'), 'utf8');
    const pageFor = (room: string): Uint8Array =>
      gzipSync(html.replace('<html ', `<html data-room="${room}" `), { level: 9 });
    const own = hostname().toLowerCase();
    this.#pages = { watch: pageFor('watch'), own: pageFor('own') };
    this.#names = new Set(['localhost', own, `${own}.local`, host.toLowerCase(), name.toLowerCase()]);
    this.#server = server;
    this.address = addressOf(server, host);
    this.#code = isOfThisMachine(new URL(this.address).hostname) ? [] : (codeOf(`${this.address}own`) ?? []);
    server.on('request', (request, response) => this.#answer(request, response));
  }

  /** Starts to listen. @throws if the address cannot be used */
  static async open(options: RoomOptions): Promise<Room> {
    const { host, port } = options;
    const ports = port === undefined ? Array.from({ length: PORTS_TRIED }, (_, i) => WEB_PORT + i) : [port];
    let failure: unknown;
    for (const each of ports) {
      const server = createServer({ maxHeaderSize: HEADER_BYTES_MAX });
      server.maxConnections = CONNECTIONS_MAX;
      try {
        await listen(server, each, host);
        return new Room(server, options);
      } catch (error) {
        failure = error;
        if (!isInUse(error)) break;
      }
    }
    throw new Error(`Cannot serve the page: ${messageOf(failure)}`, { cause: failure });
  }

  /** The address, and the positions and answers of all people. */
  get view(): RoomView {
    const people = new Map<string, number>();
    const answers = new Map<string, Map<string, number>>();
    for (const learner of this.#learning.values()) {
      addOne(people, learner.place);
      for (const [name, key] of learner.answers) {
        const counts = answers.get(name) ?? new Map<string, number>();
        answers.set(name, counts);
        addOne(counts, key);
      }
    }
    const watchingCount = this.#watching.size;
    return { address: this.address, code: this.#code, watchingCount, people, answers };
  }

  /** Shows a state to all browsers that watch. */
  show(state: State): void {
    this.#state = state;
    if (!this.#isPacking && this.#watching.size > 0) void this.#pack();
  }

  /** Ends every connection and stops listening. */
  async close(): Promise<void> {
    this.#server.closeAllConnections();
    await new Promise((resolve) => {
      this.#server.close(resolve);
    });
  }

  /** Packs the newest state once for all browsers, and skips states that arrive meanwhile. */
  async #pack(): Promise<void> {
    this.#isPacking = true;
    for (let state = this.#state; state !== undefined;) {
      this.#news = `data: ${await packed(utf8(watchedText({ ...state, room: this.view }, CELLS)))}\n\n`;
      for (const viewer of this.#watching) this.#send(viewer);
      state = state === this.#state ? undefined : this.#state;
    }
    this.#isPacking = false;
  }

  /** A slow browser skips states, and gets the newest when its connection drains. */
  #send(viewer: ServerResponse): void {
    if (!viewer.writableNeedDrain) viewer.write(this.#news);
  }

  #answer({ method, headers, url = '' }: IncomingMessage, response: ServerResponse): void {
    const [path, query] = url.split('?');
    const refuse = (status: number, why: string): void => {
      // Closes the connection without reading the body of the request.
      const type = { 'Content-Type': 'text/plain; charset=utf-8', Connection: 'close' };
      response.writeHead(status, { ...HEADERS, ...type }).end(`${why}\n`);
    };
    if (!isOwnHost(headers.host, this.#names))
      return refuse(
        403,
        `The demo is at ${this.address}. To allow another host name, start it with --web-name NAME`,
      );
    const hasBody = headers['transfer-encoding'] !== undefined || (headers['content-length'] ?? '0') !== '0';
    if (method !== 'GET' || hasBody)
      return refuse(405, 'This server accepts only GET requests without a body');
    const parameters = new URLSearchParams(query);
    const place = parameters.get('place') ?? '';
    const answers = readAnswers(parameters.get('answers') ?? '');
    if (path === '/view') return this.#welcome(response, this.#watching);
    if (path === '/here' && NAMES.has(place) && answers !== undefined) {
      this.#learning.set(response, { place, answers });
      return this.#welcome(response, this.#learning);
    }
    if (path !== '/' && path !== '/own') return refuse(404, `The demo is at ${this.address}`);
    const type = { 'Content-Type': 'text/html; charset=utf-8', 'Content-Encoding': 'gzip' };
    response.writeHead(200, { ...HEADERS, ...type }).end(this.#pages[path === '/' ? 'watch' : 'own']);
    return undefined;
  }

  /** Starts an event stream, which stays open until the browser closes it. */
  #welcome(response: ServerResponse, group: { delete(of: ServerResponse): boolean }): void {
    response.socket?.setKeepAlive(true, SILENCE_MS);
    // `X-Accel-Buffering` stops proxies from buffering.
    response.writeHead(200, { ...HEADERS, 'Content-Type': 'text/event-stream', 'X-Accel-Buffering': 'no' });
    response.write(`retry: ${RETRY_MS}\n\n`);
    response.on('close', () => {
      group.delete(response);
      this.#changed();
    });
    if (group === this.#watching) {
      this.#watching.add(response);
      response.on('drain', () => this.#send(response));
    }
    this.#changed();
  }

  /**
   * The numbers are part of the page that browsers watch. The session sends them with its next frame, since a hundred people come
   * and go faster.
   */
  #changed(): void {
    if (this.onChange !== undefined) this.onChange();
    else if (this.#state !== undefined) this.show(this.#state);
  }
}

function addOne(counts: Map<string, number>, name: string): void {
  counts.set(name, (counts.get(name) ?? 0) + 1);
}

function listen(server: Server, port: number, host: string): Promise<void> {
  return new Promise((resolve, reject) => {
    // This listener stays: later errors concern single connections, and without a listener they would end the process.
    server.on('error', reject);
    server.listen(port, host, resolve);
  });
}

function isInUse(error: unknown): boolean {
  return error instanceof Error && 'code' in error && error.code === 'EADDRINUSE';
}

/** The URL of the server. If it listens on all interfaces, the first address that other machines can reach. */
function addressOf(server: Server, host: string): string {
  const bound = server.address();
  const port = typeof bound === 'object' && bound !== null ? bound.port : 0;
  const isEverywhere = host === '0.0.0.0' || host === '::';
  const outside = Object.values(networkInterfaces())
    .flatMap((list) => list ?? [])
    .find(({ family, internal }) => family === 'IPv4' && !internal);
  const name = isEverywhere ? (outside?.address ?? '127.0.0.1') : host;
  return `http://${name.includes(':') ? `[${name}]` : name}:${port}/`;
}
