/** Tests the parts of the scheduler in isolation: the queue, clocks, the network, disk damage and the run hash. */

import { describe, expect, test } from 'vitest';
import { toLatin1 } from '../../../src/lib/bytes.ts';
import { NodeClock } from '../../../src/lib/node-clock.ts';
import { Random } from '../../../src/lib/random.ts';
import { ENVELOPES_CODEC } from '../../../src/net/codec.ts';
import { flipBit } from '../../../src/sim/engine/damage.ts';
import { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { EventQueue } from '../../../src/sim/engine/event-queue.ts';
import {
  FAULTLESS_LINK,
  type LinkQuality,
  Network,
  PARTITIONS,
  listPairs,
  generatePartition,
} from '../../../src/sim/engine/network.ts';
import { RunHash } from '../../../src/sim/engine/run-hash.ts';
import { Wal } from '../../../src/storage/wal/wal.ts';
import { createGetRequest } from '../../support/requests.ts';

const NODES = [1, 2, 3, 4, 5];
const HEALTHY_LINK: LinkQuality = {
  latencyMsMin: 1,
  jitterMs: 1,
  ...FAULTLESS_LINK,
};
const HEARTBEAT = ENVELOPES_CODEC.encode([
  { kind: 'raft', message: { kind: 'heartbeat', from: 1, to: 2, term: 1, commit: 0, round: 1 } },
]);
const FORWARD = ENVELOPES_CODEC.encode([
  { kind: 'forward', id: 1, request: createGetRequest(toLatin1(new Uint8Array([1]))) },
]);

function createNetwork(quality: Partial<LinkQuality>): Network {
  return new Network({ nodes: NODES, seed: 'test', quality: { ...HEALTHY_LINK, ...quality } });
}

describe('EventQueue', () => {
  test('returns all events, earliest first', () => {
    const random = new Random(1);
    const queue = new EventQueue<number>(new Random(2));
    const times = Array.from({ length: 500 }, () => random.int(0, 100));
    for (const time of times) queue.push(time, time);
    const popped: number[] = [];
    for (let time = queue.pop(); time !== undefined; time = queue.pop()) popped.push(time);
    expect(popped).toEqual(times.toSorted((a, b) => a - b));
    expect(queue.nextMs).toBe(Infinity);
  });

  test('orders simultaneous events by the seed', () => {
    const orders = new Set<string>();
    for (let seed = 0; seed < 30; seed++) {
      const queue = new EventQueue<string>(new Random(seed));
      for (const name of 'abc') queue.push(1, name);
      orders.add([queue.pop(), queue.pop(), queue.pop()].join(''));
    }
    expect(orders.size).toBe(6);
  });
});

describe('NodeClock', () => {
  test('drifts, and never jumps when it changes its rate', () => {
    const clock = new NodeClock();
    clock.restart(100, 7);
    expect(clock.read(110)).toBe(17);
    clock.setRate(1.05, 110);
    expect(clock.read(110)).toBe(17);
    expect(clock.read(210)).toBeCloseTo(122);
  });

  test('converts a deadline from the local time of the node to global simulation time and back', () => {
    const random = new Random(3);
    const clock = new NodeClock();
    for (let i = 0; i < 1000; i++) {
      clock.setRate(0.95 + random.fraction() * 0.1, i);
      const deadlineMs = clock.read(i) + random.fraction() * 500;
      expect(clock.read(clock.toTrueTime(deadlineMs))).toBeCloseTo(deadlineMs, 6);
    }
    expect(clock.toTrueTime(Infinity)).toBe(Infinity);
  });
});

describe('Network', () => {
  test('delivers frames in order if reordering is disabled', () => {
    const net = createNetwork({ jitterMs: 50 });
    let lastArrivalMs = 0;
    for (let i = 0; i < 200; i++) {
      const [arrival] = net.send(1, 2, HEARTBEAT, i).arrivals;
      expect(arrival?.atMs).toBeGreaterThan(lastArrivalMs);
      lastArrivalMs = arrival?.atMs ?? 0;
    }
  });

  test('duplicates and replays Raft messages, but never a forwarded request', () => {
    const net = createNetwork({ duplicateChance: 1, replayChance: 1 });
    const countArrivals = (bytes: Uint8Array): number =>
      Array.from({ length: 300 }, (_, i) => net.send(1, 2, bytes, i).arrivals.length).reduce((a, b) => a + b);
    expect(countArrivals(FORWARD)).toBe(300);
    // Each frame arrives twice, and old frames are replayed as well.
    expect(countArrivals(HEARTBEAT)).toBeGreaterThan(700);
  });

  test('duplicates only the Raft message of a frame that also contains a forwarded request', () => {
    const net = createNetwork({ duplicateChance: 1 });
    const mixed = ENVELOPES_CODEC.encode([
      { kind: 'raft', message: { kind: 'heartbeat', from: 1, to: 2, term: 1, commit: 0, round: 1 } },
      { kind: 'forward', id: 1, request: createGetRequest(toLatin1(new Uint8Array([1]))) },
    ]);
    const { arrivals } = net.send(1, 2, mixed, 0);
    expect(arrivals.map(({ bytes }) => bytes)).toEqual([mixed, HEARTBEAT]);
  });

  test('keeps a link down until each cut() has a matching restore(), and drops the frames in flight', () => {
    const net = createNetwork({});
    const { frameNumber } = net.send(1, 2, HEARTBEAT, 0);
    net.cut(1, 2);
    net.cut(1, 2);
    expect(net.recordArrival(1, 2, frameNumber)).toBe(false);
    net.restore(1, 2);
    expect(net.isCut(1, 2)).toBe(true);
    net.restore(1, 2);
    expect(net.isCut(1, 2)).toBe(false);
    expect(net.isCut(2, 1)).toBe(false);
  });

  test('loses the frames in flight when a connection is reset, but no later ones', () => {
    const net = createNetwork({});
    const frameBeforeReset = net.send(1, 2, HEARTBEAT, 0).frameNumber;
    net.reset(1, 2);
    const frameAfterReset = net.send(1, 2, HEARTBEAT, 0).frameNumber;
    expect(net.recordArrival(1, 2, frameBeforeReset)).toBe(false);
    expect(net.recordArrival(1, 2, frameAfterReset)).toBe(true);
  });

  test('delays frames while a link is clogged, and drops those that exceed its capacity', () => {
    const net = createNetwork({ framesMax: 3 });
    net.delayUntil(1, 2, 500);
    const arrivalsByFrame = Array.from({ length: 5 }, () => net.send(1, 2, HEARTBEAT, 0).arrivals);
    expect(arrivalsByFrame.map((arrivals) => arrivals.length)).toEqual([1, 1, 1, 0, 0]);
    for (const arrival of arrivalsByFrame.flat()) expect(arrival.atMs).toBeGreaterThanOrEqual(500);
  });
});

describe('generatePartition()', () => {
  test.each(PARTITIONS)('the partition kind %s cuts some links, but not all', (kind) => {
    for (let seed = 0; seed < 50; seed++) {
      const pairs = generatePartition(kind, NODES, 3, new Random(seed));
      expect(pairs.length).toBeGreaterThan(0);
      expect(pairs.length).toBeLessThan(listPairs(NODES).length);
      expect(new Set(pairs.map(String)).size).toBe(pairs.length);
    }
  });

  test('a bridge connects two halves only through the center node', () => {
    const cutPairs = new Set(generatePartition('bridge', NODES, 3, new Random(1)).map(String));
    for (const id of [1, 2, 4, 5]) {
      expect(cutPairs.has(`3,${id}`)).toBe(false);
      expect(cutPairs.has(`${id},3`)).toBe(false);
    }
    // Each half has two nodes, which makes four pairs, cut in both directions.
    expect(cutPairs.size).toBe(8);
  });

  test('a ring lets each node reach a different majority', () => {
    const cutPairs = new Set(generatePartition('ring', NODES, 3, new Random(1)).map(String));
    const reachableGroups = NODES.map((from) => NODES.filter((to) => to === from || !cutPairs.has(`${from},${to}`)));
    for (const group of reachableGroups) expect(group.length).toBe(3);
    expect(new Set(reachableGroups.map(String)).size).toBe(NODES.length);
  });
});

describe('flipBit()', () => {
  test('causes corruption that the WAL always detects', () => {
    for (let seed = 0; seed < 200; seed++) {
      const fs = new CrashFileSystem();
      fs.makeDirectory('data/wal');
      const options = { fs, directory: 'data/wal', segmentBytesMax: 256, tag: 1234567 };
      const { wal } = Wal.open(options);
      for (let i = 0; i < 10; i++) {
        if (wal.shouldRoll()) wal.roll();
        wal.append(1, [new Uint8Array(40).fill(i)]);
        wal.sync();
      }
      wal.close();
      expect(flipBit(fs, 'data', new Random(seed))).toMatch(/^flipped bit \d at offset \d+ of "data\/wal/);
      expect(() => Wal.open(options), `seed ${seed}`).toThrow(/damaged|format|its header names/);
    }
  });

  test('finds nothing to damage on an empty disk', () => {
    expect(flipBit(new CrashFileSystem(), 'data', new Random(1))).toBe('found nothing to damage');
  });
});

function computeHash(feed: (hash: RunHash) => void): string {
  const hash = new RunHash();
  feed(hash);
  return hash.toHex();
}

describe('RunHash', () => {
  test('depends on every number, text and byte, and on their order', () => {
    const hashes = new Set([
      computeHash(() => undefined),
      computeHash((hash) => hash.addNumber(1)),
      computeHash((hash) => hash.addNumber(1.5)),
      computeHash((hash) => hash.addNumber(-1)),
      computeHash((hash) => hash.addText('a')),
      computeHash((hash) => hash.addText('b')),
      computeHash((hash) => hash.addBytes(new Uint8Array([1]))),
      computeHash((hash) => {
        hash.addNumber(1);
        hash.addNumber(2);
      }),
      computeHash((hash) => {
        hash.addNumber(2);
        hash.addNumber(1);
      }),
    ]);
    expect(hashes.size).toBe(9);
  });
});

describe('a sync that reports success without writing', () => {
  test.each([true, false])('loses its data in a power cut (sync skipped: %s)', (isSyncSkipped) => {
    const fs = new CrashFileSystem();
    if (isSyncSkipped) fs.intercept = ({ kind }) => (kind.startsWith('sync') ? { kind: 'ignoreSync' } : undefined);
    const file = fs.open('a', 'create');
    file.write(new Uint8Array([1, 2, 3]), 0);
    file.sync();
    fs.syncDirectory('');
    expect(fs.peekFile('a').length).toBe(3);
    expect(fs.hasPendingChanges).toBe(isSyncSkipped);
    expect(fs.crash(new Random(1), 'loseAll').exists('a')).toBe(!isSyncSkipped);
  });
});
