/** A raw TCP client for tests of a server. It sends bytes, collects lines, and reports how the connection ended. */

import { connect } from 'node:net';
import type { Socket } from 'node:net';

export interface RawConnection {
  readonly socket: Socket;
  /** Returns everything received so far. */
  readonly text: () => string;
  readonly lines: () => readonly string[];
  /** Resolves once `count` lines have arrived, and rejects if the connection closes first. */
  readonly waitForLines: (count: number) => Promise<readonly string[]>;
  /** Resolves when the connection is gone, with everything received. */
  readonly closed: Promise<string>;
  /** Resolves when the server has half-closed the connection. */
  readonly ended: Promise<void>;
}

/** Opens a connection to a server on this machine. */
export async function openRawConnection(
  port: number,
  options: { readonly allowHalfOpen?: boolean } = {},
): Promise<RawConnection> {
  const socket = connect({ port, host: '127.0.0.1', allowHalfOpen: options.allowHalfOpen ?? false });
  const chunks: string[] = [];
  let lineCount = 0;
  let onChange: (() => void) | undefined;
  let isClosed = false;
  socket.setEncoding('utf8');
  socket.on('error', () => {
    // The 'close' event follows, and tests check what was received.
  });
  const closed = new Promise<string>((resolve) => {
    socket.on('close', () => {
      isClosed = true;
      onChange?.();
      resolve(chunks.join(''));
    });
  });
  const ended = new Promise<void>((resolve) => socket.once('end', resolve));
  socket.on('data', (chunk: string) => {
    chunks.push(chunk);
    lineCount += chunk.split('\n').length - 1;
    onChange?.();
  });
  await new Promise<void>((resolve, reject) => {
    socket.once('connect', resolve);
    socket.once('error', reject);
  });
  const text = (): string => chunks.join('');
  const lines = (): readonly string[] => text().split('\n').slice(0, -1);
  const waitForLines = (expectedCount: number): Promise<readonly string[]> =>
    new Promise((resolve, reject) => {
      onChange = () => {
        if (lineCount >= expectedCount) {
          resolve(lines());
        } else if (isClosed) {
          reject(new Error(`closed after ${lineCount} of ${expectedCount} lines: ${text().slice(0, 500)}`));
        }
      };
      onChange();
    });
  return { socket, text, lines, waitForLines, closed, ended };
}

/** Sends `input`, and resolves with the first `count` lines of the response. */
export async function sendAndReadLines(
  port: number,
  input: string | Uint8Array,
  count = 1,
): Promise<readonly string[]> {
  const connection = await openRawConnection(port);
  connection.socket.write(input);
  const lines = await connection.waitForLines(count);
  connection.socket.destroy();
  return lines;
}

/** Sends `input`, leaves the connection open, and resolves with everything received once the server has closed it. */
export async function sendAndReadAll(port: number, input: string | Uint8Array): Promise<string> {
  const connection = await openRawConnection(port);
  connection.socket.write(input);
  return connection.closed;
}
