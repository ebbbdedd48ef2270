/** Simulates ports that the system has reserved, as Hyper-V, WSL 2 and Docker Desktop do on Windows. */

import { Socket } from 'node:dgram';
import type { EventEmitter } from 'node:events';
import { Server } from 'node:net';
import { onTestFinished, vi } from 'vitest';
import { getValueAtPath } from '../../src/lib/validate.ts';

/** Until the test ends, binding a port from `first` to `last` fails with `code` in this thread. */
export function blockPorts(first: number, last: number, code: string): void {
  const guard = <T extends EventEmitter>(original: (...args: never[]) => T) =>
    function (this: T, ...args: unknown[]): T {
      const port = Number(getValueAtPath(args[0], 'port') ?? args[0]);
      if (!(port >= first && port <= last)) return Reflect.apply(original, this, args);
      process.nextTick(() => this.emit('error', Object.assign(new Error(`bind ${code}`), { code })));
      return this;
    };
  const listen = guard<Server>(Reflect.get(Server.prototype, 'listen'));
  const bind = guard<Socket>(Reflect.get(Socket.prototype, 'bind'));
  const spies = [
    vi.spyOn(Server.prototype, 'listen').mockImplementation(listen),
    vi.spyOn(Socket.prototype, 'bind').mockImplementation(bind),
  ];
  onTestFinished(() => spies.forEach((spy) => spy.mockRestore()));
}
