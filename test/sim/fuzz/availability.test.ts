/** Tests the checkers that limit the number of messages between nodes, and the time between acknowledged writes. */

import { describe, test } from 'vitest';
import { AvailabilityChecker, TrafficMeter } from '../../../src/sim/fuzz/availability.ts';
import { expectViolation } from './fake-cluster.ts';

/** Creates a meter for three nodes that has counted the given messages and appended entries. */
function createMeter(messageCount: number, appendedCount = 30): TrafficMeter {
  const meter = new TrafficMeter({ memberCount: 3, heartbeatMs: 50 });
  meter.recordTurn(1, messageCount, appendedCount);
  return meter;
}

describe('bounded traffic', () => {
  test('accepts the necessary messages, rejects a flood, and raises the limit with elapsed time and appended entries', () => {
    // 30 entries and 3 heartbeat rounds need 4 messages each, which makes 132. The limit is ten times that number.
    createMeter(1320).check(100);
    expectViolation('bounded traffic', () => createMeter(1321).check(100));
    createMeter(2000).check(2000);
    createMeter(2000, 50).check(100);
  });

  test('counts only the messages since the meter was reset', () => {
    const meter = new TrafficMeter({ memberCount: 3, heartbeatMs: 50 });
    meter.recordTurn(1, 5000, 0);
    meter.reset(1000);
    // Each heartbeat round, appended entry and read needs 4 messages, and so raises the limit by 40.
    meter.recordTurn(1, 40, 0);
    meter.check(1000);
    meter.recordTurn(1, 1, 0);
    expectViolation('bounded traffic', () => meter.check(1000));
    meter.check(1050);
    meter.recordTurn(1, 40, 1);
    meter.check(1050);
    meter.recordTurn(1, 40, 0);
    expectViolation('bounded traffic', () => meter.check(1050));
    meter.recordRead();
    meter.check(1050);
  });

  test('does not raise the limit for the entries that a node recovers from its disk at startup', () => {
    const meter = new TrafficMeter({ memberCount: 3, heartbeatMs: 50 });
    meter.reset(0);
    meter.recordStart(2);
    meter.recordTurn(2, 41, 100);
    expectViolation('bounded traffic', () => meter.check(0));
    meter.recordTurn(2, 0, 100);
    meter.check(0);
  });
});

describe('availability', () => {
  test('accepts steady writes, and detects a long gap', () => {
    const checker = new AvailabilityChecker(100, 0);
    for (let t = 50; t <= 500; t += 50) checker.recordAck(t);
    checker.check(600);
    expectViolation('availability', () => checker.check(601));
    expectViolation('availability', () => checker.recordAck(700));
  });
});
