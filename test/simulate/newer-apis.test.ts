/** Tests the clocks, random numbers and waits that Node.js has added since version 20. */
import crypto from 'node:crypto';
import perfHooks from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import util from 'node:util';
import { expect, onTestFinished, test, vi } from 'vitest';
import { simulate } from '../../src/simulate.ts';
import { requireNode } from '../support/requirements.ts';
import { LONG } from '../support/tags.ts';
import { captureFailure } from './failure.ts';

const NEEDS_NODE_26 = requireNode(26);

function call(owner: object, name: string, ...args: readonly unknown[]): ReturnType<typeof Reflect.get> {
  return Reflect.apply(Reflect.get(owner, name), owner, args);
}

test('UUIDs of version 7 have the virtual time, and sort alike in every run', NEEDS_NODE_26, async () => {
  const orders = new Set<string>();
  await simulate({ seeds: 2 }, () => {
    const ids = Array.from({ length: 20 }, () => String(call(crypto, 'randomUUIDv7')));
    for (const id of ids) expect(id.replaceAll('-', '').slice(0, 13)).toBe(`0${Date.now().toString(16)}7`);
    orders.add(String(ids.toSorted().map((id) => ids.indexOf(id))));
  });
  expect(orders.size).toBe(1);
});

test('the event loop is idle for `node:perf_hooks` too', NEEDS_NODE_26, async () => {
  await simulate({ seeds: 1 }, () => expect(call(perfHooks, 'eventLoopUtilization')).toMatchObject({ active: 0 }));
});

const locks: object | undefined = Reflect.get(Reflect.get(globalThis, 'navigator') ?? {}, 'locks');

test('each process has its own Web Locks', NEEDS_NODE_26, async () => {
  const manager = locks ?? {};
  await simulate({ seeds: 2 }, async ({ spawn }) => {
    const anna = spawn('anna', () => call(manager, 'request', 'cache', () => sleep(60_000)));
    await sleep(10);
    anna.crash();

    const startMs = Date.now();
    const hold = (): unknown => call(manager, 'request', 'cache', () => sleep(100));
    const holding = Promise.all([hold(), hold()]);
    await sleep(10);
    expect(await call(manager, 'query')).toMatchObject({ held: [{ name: 'cache' }], pending: [{ name: 'cache' }] });
    await holding;
    expect(Date.now() - startMs).toBe(200);
  });
});

const RATE_LIMITERS = [
  { name: 'debounce', args: [20] },
  { name: 'throttle', args: [1, 20] },
];

test.each(RATE_LIMITERS)('$name fails the run, even if errors are caught', NEEDS_NODE_26, async ({ name, args }) => {
  const work = async (): Promise<unknown> => call(util, name, () => 1, ...args)();
  const error = await captureFailure({ seeds: 1 }, ({ spawn }) => spawn('anna', () => work().catch(() => 0)).done);
  expect(error.message).toContain(`util.${name}() is not simulated`);
});

test.each(RATE_LIMITERS)('a report names a $name from before the simulation', NEEDS_NODE_26, async ({ name, args }) => {
  const limited = call(util, name, () => 1, ...args);
  const error = await captureFailure({ seeds: 1 }, async () => {
    await Promise.all([limited(), limited(), limited()]);
    throw new Error('The check fails');
  });
  expect(error.message).toContain(`a real timer of util.${name}(), which is not simulated, at `);
});

test('virtual time waits for a job of WebCrypto, however long it takes', LONG, async () => {
  // Each reading of the real clock is ten seconds later than the one before.
  let realMs = 0;
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => (realMs += 10_000));
  onTestFinished(() => clock.mockRestore());
  const key = await crypto.subtle.importKey('raw', Buffer.from('password'), 'PBKDF2', false, ['deriveBits']);

  await simulate({ seeds: 1 }, async () => {
    const startMs = Date.now();
    setInterval(() => undefined, 100);
    await crypto.subtle.deriveBits(
      { name: 'PBKDF2', hash: 'SHA-256', salt: Buffer.alloc(8), iterations: 5e5 },
      key,
      256,
    );
    expect(Date.now()).toBe(startMs);
  });
});
