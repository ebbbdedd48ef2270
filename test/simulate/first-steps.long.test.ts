/** Tests that faults reach the first step of a process, and the steps that a service causes. */
import { EventEmitter, once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { captureFailure } from './failure.ts';

test('a clock can be wrong from the start of a process', async () => {
  const { message } = await captureFailure({ seeds: 100 }, async ({ spawn }) => {
    const startMs = Date.now();
    await spawn('anna', () => expect(Date.now()).toBe(startMs)).done;
  });
  expect(message).toContain('anna has a wrong clock');
});

test('a clock can jump at the first step of a process', async () => {
  const { message } = await captureFailure({ seeds: 200 }, async ({ spawn }) => {
    await spawn('anna', async () => {
      const startMs = Date.now();
      await sleep(1);
      expect(Date.now()).toBeGreaterThanOrEqual(startMs);
    }).done;
  });
  expect(message).toContain('anna has a wrong clock');
});

test.each([
  ['result', true],
  ['event', false],
])('a timeout can fire before the %s of a service arrives', async (_, awaitsResult) => {
  const { message } = await captureFailure({ seeds: 10 }, async ({ spawn, service }) => {
    const events = new EventEmitter();
    const bank = service({ pay: () => sleep(5).then(() => events.emit('paid')) });
    await spawn('anna', async () => {
      const paying = bank.pay();
      const outcome = await Promise.race([awaitsResult ? paying : once(events, 'paid'), sleep(1000, 'timeout')]);
      if (outcome === 'timeout') throw new Error('timed out');
    }).done;
  });
  expect(message).toMatch(/^timed out[^]*anna is paused/);
});
