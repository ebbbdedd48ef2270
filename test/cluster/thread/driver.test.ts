/** Tests how the driver schedules a node's turns (iterations of the node's main loop) on a real thread. */

import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { MessageChannel } from 'node:worker_threads';
import { expect, onTestFinished, test } from 'vitest';
import { SharedHardwareFaults } from '../../../src/cluster/hardware.ts';
import { Driver, type WorkerReport } from '../../../src/cluster/thread/driver.ts';
import { NodeClock } from '../../../src/lib/node-clock.ts';
import { type EventLevel, NOTICE, type NodeEvent } from '../../../src/node/events.ts';
import type { Node } from '../../../src/node/node.ts';
import { LONG } from '../../support/tags.ts';
import { until } from '../../support/until.ts';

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
    recordAwake: () => undefined,
    // On a busy machine, the test lasts long enough for a report.
    takeEvents: () => [],
    localStatus: () => ({}),
  };
  const { port1: reportPort } = new MessageChannel();
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the fake has only the members that the driver uses
  const fakeNode = node as unknown as Node;
  const options = {
    node: fakeNode,
    network: { reachability: [] },
    freezeFlag: new Int32Array(1),
    watchdogSeconds: new Int32Array(1),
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

test(
  'a node without a dashboard reports only events for its log, and while it lacks a leader or a peer',
  LONG,
  async () => {
    const events: NodeEvent[] = [];
    const peer: { id: number; address: string; failureReason: string | undefined } = {
      id: 2,
      address: '',
      failureReason: undefined,
    };
    let checkCount = 0;
    const node = {
      leader: 1,
      deadlineMs: Infinity,
      raftDeadlineMs: Infinity,
      turn: () => undefined,
      stop: () => undefined,
      recordAwake: () => undefined,
      localStatus: () => ({}),
      takeEvents: () => {
        checkCount += 1;
        return events.splice(0);
      },
    };
    const { port1: reportPort } = new MessageChannel();
    const reports: WorkerReport[] = [];
    reportPort.postMessage = (report: WorkerReport) => void reports.push(report);
    const driver = new Driver({
      // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the fake has only the members that the driver uses
      node: node as unknown as Node,
      network: { reachability: [peer] },
      freezeFlag: new Int32Array(1),
      watchdogSeconds: new Int32Array(1),
      clock: new NodeClock(),
      hardware: new SharedHardwareFaults(),
      reportPort,
      logLevel: 'notice',
    });
    onTestFinished(() => {
      driver.stop();
      reportPort.close();
    });
    const addEvent = (level: EventLevel, kind: string): void =>
      void events.push({ atMs: 0, level, kind, text: '', detail: NOTICE });
    /** Waits for the driver's next look at the events, and returns the kinds of events in each report until then. */
    const awaitReports = async (): Promise<readonly (readonly string[])[]> => {
      const countBefore = checkCount;
      await until(() => checkCount > countBefore);
      return reports.splice(0).map((report) => report.events.map(({ kind }) => kind));
    };
    // The first turn reports the leader.
    await awaitReports();

    addEvent(2, 'commit');
    expect(await awaitReports()).toEqual([]);
    addEvent(2, 'commit');
    addEvent(1, 'disk');
    addEvent(2, 'config');
    expect(await awaitReports()).toEqual([['disk', 'config']]);

    peer.failureReason = 'no answer';
    expect(await awaitReports()).not.toEqual([]);
    peer.failureReason = undefined;
    expect(await awaitReports()).toEqual([[]]);
    expect(await awaitReports()).toEqual([]);

    node.leader = 0;
    expect(await awaitReports()).not.toEqual([]);
  },
);
