/**
 * A connection to a server that is expected to speak gRPC. It recognizes other protocols by their first bytes, and times out when
 * the server does not respond. The first failure closes the connection for good.
 */
import type { Socket } from 'node:net';
import { clearTimeout, setImmediate, setTimeout } from 'node:timers';
import { decodeUtf8Lossy } from '../lib/bytes.ts';
import { getErrorCode } from '../lib/errors.ts';
import { describeValue } from '../lib/validate.ts';
import { Http2Connection } from '../net/http2/connection.ts';
import { dial } from '../net/tls.ts';
import { type ConnectionOptions, ForeignError, SilenceError } from './node-connection.ts';

/** A node's peer port closes a client's connection without sending anything. */
const SILENT =
  'it closed the connection without a response: is it the port for clients, and does it want TLS (ca)?';
/** A node that rejects the client's certificate also just closes, after the client already regards the handshake as complete. */
const UNACCEPTED =
  'it closed the connection without a response: does it accept the certificate of this client?';
/** An HTTP/2 server begins with a SETTINGS frame. These are the type of that frame and the offset of the type field. */
const SETTINGS = 4;
const TYPE_AT = 3;
const TLS_ALERT = 0x15;
/** The output of a server that speaks another protocol is read up to this length, or to the end of its first line. */
const BEGINNING_BYTES_MAX = 1_024;
const LINE_END = 0x0a;

export interface GrpcSocketListener {
  /** Called when the connection is established and calls can begin. */
  ready(http2: Http2Connection): void;
  /** Called with the server's first line if it speaks another protocol. Returns a specific error if the line is understood. */
  foreign(said: Uint8Array): Error | undefined;
  /** Called once, when the connection closes. */
  closed(reason: Error): void;
}

export class GrpcSocket {
  readonly #socket: Socket;
  readonly #silenceMs: number;
  readonly #silence: string;
  readonly #listener: GrpcSocketListener;
  #isReady = false;
  /** The bytes received so far, or undefined once the server is known to speak HTTP/2. */
  #beginning: Buffer | undefined = Buffer.alloc(0);
  #watchdog: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(
    { address, certificates, silenceMs }: Pick<ConnectionOptions, 'address' | 'certificates' | 'silenceMs'>,
    listener: GrpcSocketListener,
  ) {
    this.#silenceMs = silenceMs;
    this.#silence = certificates?.cert === undefined ? SILENT : UNACCEPTED;
    this.#listener = listener;
    const onReady = (): void => {
      this.relax();
      this.#isReady = true;
      this.#socket.on('data', this.#recognize);
      listener.ready(new Http2Connection(this.#socket, { role: 'client' }));
    };
    const onError = (error: Error): void => {
      const hungUp = this.#isReady && this.#beginning !== undefined && getErrorCode(error) === 'ECONNRESET';
      this.close(hungUp ? new Error(this.#silence, { cause: error }) : error);
    };
    // The dispatcher's timer keeps the process alive while requests are pending; an idle connection does not.
    this.#socket = dial(address, certificates, onReady, onError).socket;
    this.#socket.once('close', () => this.hungUp());
    this.#expect('no connection');
  }

  /** Starts the response timeout, unless it is already running. */
  expect(): void {
    if (this.#watchdog === undefined) this.#expect('no answer');
  }

  /** Restarts the timeout, because a response has arrived and more are expected. */
  heard(): void {
    this.#watchdog?.refresh();
  }

  /** Stops the timeout, because no response is expected. */
  relax(): void {
    clearTimeout(this.#watchdog);
    this.#watchdog = undefined;
  }

  /** Closes the connection after the server has closed the socket or the stream. */
  hungUp(): void {
    const said = this.#beginning;
    if (said !== undefined && said.length > 0) this.#closeForeign(said);
    else this.close(new Error(said === undefined ? 'the connection was closed' : this.#silence));
  }

  close(reason: Error): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.relax();
    this.#listener.closed(reason);
    this.#socket.destroy();
  }

  readonly #recognize = (chunk: Buffer): void => {
    const said = Buffer.concat([this.#beginning ?? chunk.subarray(0, 0), chunk]);
    this.#beginning = said;
    if (said.length > TYPE_AT && said[TYPE_AT] === SETTINGS && said[0] === 0) {
      this.#beginning = undefined;
      this.#socket.off('data', this.#recognize);
    } else if (said[0] === TLS_ALERT || said.includes(LINE_END) || said.length > BEGINNING_BYTES_MAX)
      this.#closeForeign(said);
  };

  #closeForeign(said: Buffer): void {
    const what =
      said[0] === TLS_ALERT
        ? 'speaks TLS'
        : `answers ${describeValue(decodeUtf8Lossy(said.subarray(0, 80)))}`;
    this.close(
      this.#listener.foreign(said) ?? new ForeignError(`another program listens there, which ${what}`),
    );
  }

  #expect(what: string): void {
    this.relax();
    const ms = this.#silenceMs;
    const watchdog = setTimeout(() => {
      const { bytesRead } = this.#socket;
      // If this process was stalled, the response may have arrived already, because Node.js runs timers before it reads input.
      setImmediate(() => {
        if (this.#watchdog !== watchdog) return;
        if (this.#socket.bytesRead > bytesRead) this.#expect(what);
        else this.close(new SilenceError(`${what} within ${ms} ms`));
      });
    }, ms);
    this.#watchdog = watchdog;
  }
}
