import { describe, expect, test } from 'vitest';
import { Random } from '../../../src/lib/random.ts';
import { LinkFaultTable, LINK_NODE_ID_MAX } from '../../../src/net/faults/faults.ts';
import { FaultyTransport } from '../../../src/net/faults/faulty-transport.ts';
import type { Envelope } from '../../../src/net/protocol.ts';
import { readEnvelopeNumber, createNumberedEnvelope } from '../../conformance/transport.ts';

const HEALTHY = { blocked: false, loss: 0, delayMs: 0 };

/** The transport of node 1, which is connected to nodes 2 and 3. Its timers fire only when the test runs them. */
class Fixture {
  readonly links = new LinkFaultTable();
  readonly timers: { readonly delayMs: number; readonly run: () => void }[] = [];
  /** The numbers of the envelopes that reached the inner transport. */
  readonly sentNumbers: number[] = [];
  readonly transport = new FaultyTransport({
    self: 1,
    inner: { send: (_to, envelopes) => void this.sentNumbers.push(...envelopes.map(readEnvelopeNumber)) },
    links: this.links,
    random: new Random(1),
    setTimer: (delayMs, run) => {
      const timer = { delayMs, run };
      this.timers.push(timer);
      return () => void this.timers.splice(this.timers.indexOf(timer), 1);
    },
  });

  constructor() {
    for (const peer of [2, 3]) this.transport.handleConnected(peer);
  }
}

describe('FaultyTransport', () => {
  test('sends nothing over a blocked link, counts the failed sends, and sends again once the link is healed', () => {
    const { links, transport, sentNumbers } = new Fixture();
    links.set(1, 2, { ...HEALTHY, blocked: true });
    transport.send(2, [createNumberedEnvelope(1)]);
    links.set(1, 2, HEALTHY);
    transport.send(2, [createNumberedEnvelope(2)]);
    expect(sentNumbers).toEqual([2]);
    expect(transport.traffic.get(2)?.failedSendCount).toBe(1);
  });

  test('rejects incoming frames on a blocked link, and still sends in the opposite direction', () => {
    const { links, transport, sentNumbers } = new Fixture();
    links.set(2, 1, { ...HEALTHY, blocked: true });
    transport.send(2, [createNumberedEnvelope(1)]);
    expect([transport.canReceive(2), sentNumbers]).toEqual([false, [1]]);
    links.set(2, 1, HEALTHY);
    expect(transport.canReceive(2)).toBe(true);
  });

  test('drops the configured fraction of frames', () => {
    const { links, transport, sentNumbers } = new Fixture();
    links.set(1, 2, { ...HEALTHY, loss: 0.3 });
    for (let i = 0; i < 2000; i++) transport.send(2, [createNumberedEnvelope(i)]);
    expect(sentNumbers.length).toBeGreaterThan(1300);
    expect(sentNumbers.length).toBeLessThan(1500);
  });

  test('sends after the delay of the link, and ignores later changes to the array of envelopes', () => {
    const { links, transport, sentNumbers, timers } = new Fixture();
    links.set(1, 2, { ...HEALTHY, delayMs: 40 });
    const envelopes: Envelope[] = [createNumberedEnvelope(1)];
    transport.send(2, envelopes);
    envelopes.push(createNumberedEnvelope(2));
    expect([sentNumbers, timers.map(({ delayMs }) => delayMs)]).toEqual([[], [40]]);
    timers[0]?.run();
    expect(sentNumbers).toEqual([1]);
  });

  test('drops a delayed frame if the link is blocked or the peer reconnects during the delay', () => {
    const { links, transport, sentNumbers, timers } = new Fixture();
    links.set(1, 2, { ...HEALTHY, delayMs: 40 });
    transport.send(2, [createNumberedEnvelope(1)]);
    transport.send(2, [createNumberedEnvelope(2)]);
    links.set(1, 2, { ...HEALTHY, blocked: true });
    timers.shift()?.run();
    links.set(1, 2, HEALTHY);
    expect(timers).toHaveLength(1);
    transport.handleConnected(2);
    expect([timers, sentNumbers]).toEqual([[], []]);
  });

  test('holds at most 4,096 delayed frames, and drops further ones', () => {
    const { links, transport, sentNumbers, timers } = new Fixture();
    links.set(1, 2, { ...HEALTHY, delayMs: 1000 });
    for (let i = 0; i < 5000; i++) transport.send(2, [createNumberedEnvelope(i)]);
    expect(timers).toHaveLength(4096);
    for (const { run } of timers.splice(0)) run();
    expect(sentNumbers).toHaveLength(4096);
    transport.send(2, [createNumberedEnvelope(1)]);
    expect(timers).toHaveLength(1);
  });

  test.each([
    ['another link', 3, [5], 4096 + 100],
    ['the same link with a shorter delay', 2, [5], 4096],
    ['the same link with a longer delay', 2, [60_000], 4096],
    ['the same link with the same delay after a repair', 2, [0, 30_000], 4096],
  ])('does not let the full queue of one fault cost frames on %s', (_name, peer, delays, timerCount) => {
    const { links, transport, sentNumbers, timers } = new Fixture();
    links.set(1, 2, { ...HEALTHY, delayMs: 30_000 });
    for (let i = 0; i < 5000; i++) transport.send(2, [createNumberedEnvelope(0)]);

    for (const delayMs of delays) {
      links.set(1, peer, { ...HEALTHY, delayMs });
      for (let i = 0; i < 100; i++) transport.send(peer, [createNumberedEnvelope(1)]);
    }

    expect(timers).toHaveLength(timerCount);
    for (const { run } of timers) run();
    expect(sentNumbers.filter((number) => number === 1)).toHaveLength(100 * delays.length);
  });

  test('drops the frames that a past fault delays, and keeps those with the delay of a healthy link', () => {
    const { links, transport, sentNumbers, timers } = new Fixture();
    for (const delayMs of [20, 5000, 20]) {
      links.set(1, 2, { ...HEALTHY, delayMs });
      transport.send(2, [createNumberedEnvelope(delayMs)]);
    }
    transport.dropLateFrames();
    for (const { run } of timers) run();
    expect(sentNumbers).toEqual([20, 20]);
  });

  test('passes frames for a node outside the link table straight to the inner transport', () => {
    const { transport, sentNumbers } = new Fixture();
    transport.send(LINK_NODE_ID_MAX + 1, [createNumberedEnvelope(1)]);
    expect(sentNumbers).toEqual([1]);
  });
});
