/** Exchanges text with a child process, and blocks while it waits, because the search never yields to the event loop. */

import { spawn, spawnSync } from 'node:child_process';
import { closeSync, constants, openSync, readSync, writeFileSync } from 'node:fs';
import { StringDecoder } from 'node:string_decoder';
import { MessageChannel, type MessagePort, Worker, receiveMessageOnPort } from 'node:worker_threads';
import { resolvePackageFile } from '../../cluster/package-files.ts';
import { getErrorCode } from '../../lib/errors.ts';

const READ_BYTES = 1 << 16;

export interface Launch {
  readonly command: string;
  readonly args: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  /** The descriptor of a file for the child's standard error. Nobody would read a pipe while the thread is blocked. */
  readonly outputFd: number;
}

/** When the thread ends, the child finds the end of its input. */
export interface Channel {
  /** The id of the process, if this thread knows it. */
  readonly pid: number | undefined;
  write(text: string): void;
  /** Waits for more text. It returns undefined once the process has ended. */
  read(): string | undefined;
  /** Ends the process. */
  close(): void;
}

/**
 * Starts a process. The pipes of `spawn` cannot be read synchronously, but named pipes can. Where they cannot be made,
 * as on Windows, a thread relays the text, which is slower.
 *
 * @param pathPrefix the beginning of the paths of the named pipes, which the caller removes
 */
export function openChannel(launch: Launch, pathPrefix: string): Channel {
  const paths = [`${pathPrefix}.requests`, `${pathPrefix}.replies`] as const;
  const hasNamedPipes = process.platform !== 'win32' && spawnSync('mkfifo', paths).status === 0;
  return hasNamedPipes ? openDirectChannel(launch, ...paths) : openRelayedChannel(launch);
}

/** Opening one end of a named pipe waits for the other end. A reader that does not wait stands in for a moment. */
function openPipe(path: string): { readonly readFd: number; readonly writeFd: number } {
  const temporaryFd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  const writeFd = openSync(path, 'w');
  const readFd = openSync(path, 'r');
  closeSync(temporaryFd);
  return { readFd, writeFd };
}

function openDirectChannel({ command, args, env, outputFd }: Launch, requestPath: string, replyPath: string): Channel {
  const requests = openPipe(requestPath);
  const replies = openPipe(replyPath);
  const child = spawn(command, args, { env, stdio: [requests.readFd, replies.writeFd, outputFd] });
  // A process that has failed to start shows as the end of its replies.
  child.on('error', () => undefined).unref();
  closeSync(requests.readFd);
  closeSync(replies.writeFd);

  const buffer = Buffer.allocUnsafe(READ_BYTES);
  const decoder = new StringDecoder();
  return {
    pid: child.pid,
    write(text) {
      try {
        writeFileSync(requests.writeFd, text);
      } catch (error) {
        // The next read shows that the process has ended.
        if (getErrorCode(error) !== 'EPIPE') throw error;
      }
    },
    read() {
      const length = readSync(replies.readFd, buffer, 0, READ_BYTES, null);
      return length === 0 ? undefined : decoder.write(buffer.subarray(0, length));
    },
    close() {
      child.kill('SIGKILL');
      closeSync(requests.writeFd);
      closeSync(replies.readFd);
    },
  };
}

interface RelayConfig {
  readonly launch: Launch;
  readonly port: MessagePort;
  /** Its only cell counts the messages that the relay has posted and the channel has not yet taken. */
  readonly unreadCount: Int32Array;
}

function openRelayedChannel(launch: Launch): Channel {
  const { port1, port2 } = new MessageChannel();
  const unreadCount = new Int32Array(new SharedArrayBuffer(4));
  const workerData: RelayConfig = { launch, port: port2, unreadCount };
  new Worker(resolvePackageFile('#workers/lab-relay'), { workerData, transferList: [port2], execArgv: [] }).unref();
  return {
    pid: undefined,
    write: (text) => port1.postMessage(text),
    read() {
      while (Atomics.load(unreadCount, 0) === 0) Atomics.wait(unreadCount, 0, 0);
      Atomics.sub(unreadCount, 0, 1);
      return receiveMessageOnPort(port1)?.message;
    },
    close: () => port1.close(),
  };
}

/** Runs in a thread of its own, where it does ordinary asynchronous I/O for the thread that blocks. */
export function runRelay({ launch: { command, args, env, outputFd }, port, unreadCount }: RelayConfig): void {
  const post = (text: string | undefined): void => {
    port.postMessage(text);
    Atomics.add(unreadCount, 0, 1);
    Atomics.notify(unreadCount, 0);
  };

  const child = spawn(command, args, { env, stdio: ['pipe', 'pipe', outputFd], windowsHide: true });
  // Each of these errors ends in the event `close`.
  child.on('error', () => undefined).stdin?.on('error', () => undefined);
  child.on('close', () => post(undefined));
  child.stdout?.setEncoding('utf8').on('data', post);
  port.on('message', (text: string) => child.stdin?.write(text));
  port.on('close', () => child.kill('SIGKILL'));
}
