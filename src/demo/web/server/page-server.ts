/**
 * The HTTP server of `oxide-kv learn`. It trusts no client, reads no request body, and has three routes:
 *
 *     GET /                      the page
 *     PUT /report?student=ID&…   a student's progress (see `encodeReport`)
 *     GET /class?token=TOKEN     an event stream of `ClassSummary`, for the teacher
 *
 * Another site cannot forge a report, because a cross-site PUT needs a preflight request, and this server rejects those.
 */
import { randomBytes, timingSafeEqual } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { type IncomingMessage, type Server, type ServerResponse, createServer } from 'node:http';
import { isIPv4 } from 'node:net';
import { hostname, networkInterfaces } from 'node:os';
import { gzipSync } from 'node:zlib';
import { resolvePackageFile } from '../../../cluster/package-files.ts';
import { getErrorMessage } from '../../../lib/errors.ts';
import { Classroom, parseReport } from '../../lessons/classroom.ts';

/** If the default port is in use, the server takes the next free one. */
const DEFAULT_PORTS = Array.from({ length: 10 }, (_, i) => 9080 + i);
/** A connection is closed after `idleMs` without traffic, or if its request headers are not complete after `headersMs`. */
const LIMITS: Readonly<Record<'connectionsMax' | 'idleMs' | 'headersMs', number>> = {
  connectionsMax: 1000,
  idleMs: 20_000,
  headersMs: 10_000,
};
const KEEP_ALIVE_MS = 20_000;
/** Reports that arrive within this time share one update of the teacher's view. */
const UPDATE_DELAY_MS = 200;

/**
 * These headers are sent with every response, so that no other site can read or embed the page. The page's own content security
 * policy forbids it to load anything.
 */
const HEADERS: Readonly<Record<string, string>> = {
  'Cross-Origin-Resource-Policy': 'same-origin',
  'X-Content-Type-Options': 'nosniff',
  'Referrer-Policy': 'no-referrer',
  'Cache-Control': 'no-cache',
};

export interface PageServerOptions {
  /** The host name or address to listen on. */
  readonly host: string;
  /** With 0 the server takes any free port. With undefined it takes the first free port from 9080 to 9089. */
  readonly port: number | undefined;
  /** An additional host name that the server accepts in the `Host` header, such as the name of a proxy. */
  readonly name?: string | undefined;
}

export class PageServer {
  /** The URLs of the page. A server that listens on all interfaces has one for each network. */
  readonly urls: readonly [string, ...string[]];
  /** The secret that opens the teacher's view. */
  readonly teacherToken: string = randomBytes(16).toString('hex');
  readonly #server: Server;
  readonly #hostNames: ReadonlySet<string>;
  readonly #gzippedPage: Uint8Array;
  readonly #classroom: Classroom = new Classroom();
  readonly #teacherStreams: Set<ServerResponse> = new Set();
  #updateTimer: NodeJS.Timeout | undefined;

  private constructor(server: Server, html: string, { host, name = host }: PageServerOptions) {
    const machineName = hostname().toLowerCase();
    this.#hostNames = new Set([
      'localhost',
      machineName,
      `${machineName}.local`,
      host.toLowerCase(),
      name.toLowerCase(),
    ]);
    // The page sends progress reports only if it has this attribute. A copy that is opened from disk or from another web server
    // therefore makes no requests.
    this.#gzippedPage = gzipSync(html.replace('<html', '<html data-classroom'));
    this.#server = server;
    this.urls = listUrls(server, host);
    server.on('request', (request, response) => this.#respond(request, response));
  }

  /** Starts to listen. @throws if the address cannot be used */
  static async start(options: PageServerOptions, limits: Partial<typeof LIMITS> = {}): Promise<PageServer> {
    const { connectionsMax, idleMs, headersMs } = { ...LIMITS, ...limits };
    const httpOptions = {
      maxHeaderSize: 8192,
      headersTimeout: headersMs,
      connectionsCheckingInterval: headersMs / 2,
    };
    const html = readFileSync(resolvePackageFile('#page'), 'utf8');
    let failure: unknown;
    for (const port of options.port === undefined ? DEFAULT_PORTS : [options.port]) {
      const server = createServer(httpOptions).setTimeout(idleMs);
      server.maxConnections = connectionsMax;
      try {
        // The error listener is never removed, because later errors affect only one connection and must not end the process.
        await new Promise<void>((resolve, fail) => {
          server.on('error', fail).listen(port, options.host, resolve);
        });
        return new PageServer(server, html, options);
      } catch (error) {
        failure = error;
        if (!(error instanceof Error && 'code' in error && error.code === 'EADDRINUSE')) break;
      }
    }
    throw new Error(`Cannot serve the page: ${getErrorMessage(failure)}. Choose another --host or --port`, {
      cause: failure,
    });
  }

  /** Ends every connection and stops listening. */
  async close(): Promise<void> {
    clearTimeout(this.#updateTimer);
    this.#server.closeAllConnections();
    await new Promise((resolve) => {
      this.#server.close(resolve);
    });
  }

  #respond({ method, headers, socket, url = '' }: IncomingMessage, response: ServerResponse): void {
    const [path, search] = url.split('?');
    const query = new URLSearchParams(search);
    if (!isOwnHost(headers.host, this.#hostNames))
      return reject(response, 403, 'To allow this host name, start the server with --name NAME');
    if (headers['transfer-encoding'] !== undefined || (headers['content-length'] ?? '0') !== '0')
      return reject(response, 413, 'This server accepts only requests without a body');
    switch (`${method} ${path}`) {
      case 'GET /': {
        const contentHeaders = { 'Content-Type': 'text/html; charset=utf-8', 'Content-Encoding': 'gzip' };
        return void response.writeHead(200, { ...HEADERS, ...contentHeaders }).end(this.#gzippedPage);
      }
      case 'PUT /report':
        return this.#acceptReport(query, socket.remoteAddress ?? '', response);
      case 'GET /class':
        return this.#streamSummaries(query, response);
      default:
        return reject(response, 404, `The page is at ${this.urls[0]}`);
    }
  }

  #acceptReport(query: URLSearchParams, remoteAddress: string, response: ServerResponse): void {
    const id = query.get('student') ?? '';
    const report = parseReport(query);
    if (!/^[\da-f]{32}$/.test(id) || report === undefined)
      return reject(response, 400, 'This report is invalid. Reload the page');
    this.#classroom.record(id, remoteAddress, report);
    this.#updateTimer ??= setTimeout(() => {
      this.#updateTimer = undefined;
      for (const teacher of this.#teacherStreams) this.#sendSummary(teacher);
    }, UPDATE_DELAY_MS);
    return void response.writeHead(204, HEADERS).end();
  }

  #streamSummaries(query: URLSearchParams, response: ServerResponse): void {
    const [requestToken, token] = [Buffer.from(query.get('token') ?? ''), Buffer.from(this.teacherToken)];
    if (requestToken.length !== token.length || !timingSafeEqual(requestToken, token))
      return reject(response, 403, 'Open the teacher\'s link that "oxide-kv learn" has printed');
    // The stream is silent while no student reports anything, so TCP keep-alive replaces the idle timeout.
    response.socket?.setTimeout(0).setKeepAlive(true, KEEP_ALIVE_MS);
    // `X-Accel-Buffering` stops proxies from buffering.
    response.writeHead(200, { ...HEADERS, 'Content-Type': 'text/event-stream', 'X-Accel-Buffering': 'no' });
    response.on('close', () => this.#teacherStreams.delete(response));
    response.on('drain', () => this.#sendSummary(response));
    this.#teacherStreams.add(response);
    return this.#sendSummary(response);
  }

  /** Sends the current summary. A slow browser skips summaries, and gets the newest one when its connection drains. */
  #sendSummary(teacher: ServerResponse): void {
    if (!teacher.writableNeedDrain) teacher.write(`data: ${JSON.stringify(this.#classroom.summarize())}\n\n`);
  }
}

/**
 * Whether the `Host` header of a request names this server. This check prevents DNS rebinding attacks, in which the header
 * contains the attacker's domain. IP addresses and the machine's own `names` (in lower case) are safe, since no attacker controls
 * them.
 */
function isOwnHost(host: string | undefined, names: ReadonlySet<string>): boolean {
  const url = `http://${host ?? ''}`;
  const name = URL.canParse(url) ? new URL(url).hostname : '';
  return name.startsWith('[') || isIPv4(name) || names.has(name);
}

/** Sends an error response, and closes the connection without reading the body of the request. */
function reject(response: ServerResponse, status: number, reason: string): void {
  const extraHeaders = { 'Content-Type': 'text/plain; charset=utf-8', Connection: 'close' };
  response.writeHead(status, { ...HEADERS, ...extraHeaders }).end(`${reason}\n`);
}

function listUrls(server: Server, host: string): readonly [string, ...string[]] {
  const boundAddress = server.address();
  const port = typeof boundAddress === 'object' && boundAddress !== null ? boundAddress.port : 0;
  const toUrl = (name: string): string => `http://${name.includes(':') ? `[${name}]` : name}:${port}/`;
  if (host !== '0.0.0.0' && host !== '::') return [toUrl(host)];
  const [first = toUrl('127.0.0.1'), ...others] = Object.values(networkInterfaces())
    .flatMap((list) => list ?? [])
    .filter(({ family, internal }) => family === 'IPv4' && !internal)
    .map(({ address }) => toUrl(address));
  return [first, ...others];
}
