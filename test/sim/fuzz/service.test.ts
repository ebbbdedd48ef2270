/** Messages within bounds and writes without gaps (I26, I28). */
import { describe, test } from 'vitest';
import { Availability, TrafficMeter } from '../../../src/sim/fuzz/service.ts';
import { expectViolation } from './story.ts';

/** A meter of three nodes that has seen 30 entries, and so many messages. */
function meterOf(messages: number, copies = 30): TrafficMeter {
  const meter = new TrafficMeter({ members: 3, heartbeatMs: 50 });
  meter.worked(1, messages, copies);
  return meter;
}

describe('bounded traffic', () => {
  test('what is needed passes, a flood does not; a longer time and more work allow more', () => {
    meterOf(1320).check(100);
    expectViolation('bounded traffic', () => meterOf(1321).check(100));
    meterOf(2000).check(2000);
    meterOf(2000, 50).check(100);
  });

  test('is of what came since the meter began', () => {
    const meter = new TrafficMeter({ members: 3, heartbeatMs: 50 });
    meter.worked(1, 5000, 0);
    meter.begin(1000);
    meter.worked(1, 40, 0);
    meter.check(1000);
    meter.worked(1, 1, 0);
    expectViolation('bounded traffic', () => meter.check(1000));
    meter.check(1050);
    meter.worked(1, 40, 1);
    meter.check(1050);
    meter.worked(1, 40, 0);
    expectViolation('bounded traffic', () => meter.check(1050));
    meter.readReceived();
    meter.check(1050);
  });

  test('does not count the log with which a node starts', () => {
    const meter = new TrafficMeter({ members: 3, heartbeatMs: 50 });
    meter.begin(0);
    meter.started(2);
    meter.worked(2, 41, 100);
    expectViolation('bounded traffic', () => meter.check(0));
    meter.worked(2, 0, 100);
    meter.check(0);
  });
});

describe('availability', () => {
  test('writes that keep coming pass, a gap does not', () => {
    const watch = new Availability(100, 0);
    for (let t = 50; t <= 500; t += 50) watch.acknowledged(t);
    watch.check(600);
    expectViolation('availability', () => watch.check(601));
    expectViolation('availability', () => watch.acknowledged(700));
  });
});
