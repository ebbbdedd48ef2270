/** Tests how the driver schedules a node's turns (iterations of the node's main loop) on a real thread. */
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { MessageChannel } from 'node:worker_threads';
import { expect, onTestFinished, test } from 'vitest';
import { Driver } from '../../src/cluster/driver.ts';
import { SharedHardwareFaults } from '../../src/cluster/hardware.ts';
import { NodeClock } from '../../src/lib/node-clock.ts';
import type { Node } from '../../src/node/node.ts';

test('a node that always has work gets one turn per event loop iteration, even after its election timer expires', async () => {
  let turnCount = 0;
  const node = {
    leader: 0,
    mustRestart: false,
    deadlineMs: Infinity,
    // The election deadline is always in the past, as if each turn took longer than the election timeout.
    raftDeadlineMs: 0,
    turn: () => {
      turnCount += 1;
      driver.wake();
    },
    stop: () => undefined,
  };
  const { port1: reportPort } = new MessageChannel();
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the fake has only the members that the driver uses
  const fakeNode = node as unknown as Node;
  const options = {
    node: fakeNode,
    network: { reachability: [] },
    freezeFlag: new Int32Array(1),
    clock: new NodeClock(),
    hardware: new SharedHardwareFaults(),
    reportPort,
  };
  const driver: Driver = new Driver(options);
  onTestFinished(() => {
    driver.stop();
    reportPort.close();
  });
  const ROUNDS = 50;
  for (let round = 0; round < ROUNDS; round++) await yieldToEventLoop();
  expect(turnCount).toBeGreaterThan(ROUNDS / 5);
  expect(turnCount).toBeLessThanOrEqual(ROUNDS + 1);
});
