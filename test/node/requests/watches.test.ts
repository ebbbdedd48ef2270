/**
 * Checks that each watch receives exactly the changes in its range, in order, even if its client is slow or nodes fail.
 */

import { describe, expect, test } from 'vitest';
import { encodeCommand } from '../../../src/kv/command-codec.ts';
import { type HistoryPosition, type Operation, createPut } from '../../../src/kv/operation.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { decodeUtf8 } from '../../../src/lib/bytes.ts';
import { type KeyRange, contains } from '../../../src/lib/key-range.ts';
import { Random } from '../../../src/lib/random.ts';
import type { Watch, WatchEvent } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { Watches } from '../../../src/node/requests/watches.ts';
import { MemoryEngine } from '../../../src/storage/memory-engine.ts';
import { generateOperation, generateRange } from '../../support/kv-generators.ts';
import { KvModel } from '../../support/kv-model.ts';
import { NodeNetwork, type NodeNetworkOptions } from '../../support/node-network.ts';
import { createLogCommand } from '../../support/requests.ts';
import { LONG } from '../../support/tags.ts';

function createWatches(machine: StateMachine): Watches {
  return new Watches({
    machine,
    wake: () => undefined,
    historyRevisions: 100,
    findIsolationError: () => undefined,
  });
}

/** The keys that start with "w/". The character "0" follows "/" in ASCII. */
const RANGE = { start: 'w/', end: 'w0' };

/** A client that watches `w/`. When its watch ends or its node crashes, it resumes at the next node. */
class WatchClient {
  readonly values: string[] = [];
  /** The ids of the nodes on which the client has opened a watch, in order. */
  readonly visitedNodes: number[] = [];
  rejection: WatchEvent | undefined;
  readonly #network: NodeNetwork;
  #afterRevision: number;
  #pendingAction: (() => void) | undefined;

  constructor(network: NodeNetwork, node: number) {
    this.#network = network;
    this.#afterRevision = network.host(node).runningNode.status().revision;
    this.#watchAt(node);
  }

  get #node(): number {
    return this.visitedNodes.at(-1) ?? 0;
  }

  /**
   * Runs the pending action, or moves to the next node if the current one is down. Call this after each turn of a node.
   */
  step(): void {
    const action = this.#pendingAction;
    this.#pendingAction = undefined;
    if (this.#network.host(this.#node).isUp) action?.();
    else this.#resumeAtNextNode();
  }

  #resumeAtNextNode(): void {
    const next = (this.#node % this.#network.hosts.length) + 1;
    if (this.#network.host(next).isUp) this.#watchAt(next);
  }

  #watchAt(node: number): void {
    this.visitedNodes.push(node);
    const request = { range: RANGE, after: this.#afterRevision, prevKv: false };
    const watch = this.#network.host(node).runningNode.watch(request, { forward: true }, (event) => {
      if (event.kind === 'rejected') this.rejection = event;
      if (event.kind === 'error') this.#pendingAction = () => this.#resumeAtNextNode();
      if (event.kind !== 'changes') return;
      this.values.push(...event.changes.map(({ value }) => decodeUtf8(value) ?? ''));
      this.#afterRevision = event.revision;
      this.#pendingAction = () => watch.requestMore();
    });
  }
}

function startCluster(options: Partial<NodeNetworkOptions> = {}): { network: NodeNetwork; leader: number } {
  const network = new NodeNetwork({ nodes: 3, seed: 5, ...options });
  const leader = network.runUntilElected().id;
  put(network, leader, 'first', '');
  return { network, leader };
}

function watchAt(network: NodeNetwork, node: number): WatchClient {
  const client = new WatchClient(network, node);
  network.afterTurn = () => client.step();
  return client;
}

function put(network: NodeNetwork, node: number, key: string, value: string): void {
  expect(network.submitAndWait(node, createWriteRequest(createPut(key, value)))).toMatchObject({
    kind: 'done',
  });
}

/** Writes `count` keys, and returns their values. */
function putMany(network: NodeNetwork, node: number, prefix: string, count: number): readonly string[] {
  const values = Array.from({ length: count }, (_, i) => `${prefix}${i}`);
  for (const value of values) put(network, node, `${prefix}${value}`, value);
  return values;
}

test('a watch resumes in the middle of a revision that is too large for one event, and then receives all later changes', () => {
  const machine = new StateMachine(new MemoryEngine());
  const apply = (operation: Operation): void =>
    void machine.apply(machine.appliedIndex + 1, encodeCommand(createLogCommand(operation)));
  const watches = createWatches(machine);
  const keys = Array.from({ length: 100 }, (_, i) => `k${String(i).padStart(2, '0')}`);
  const success = keys.map((key) => createPut(key, 'v'.repeat(100_000)));
  apply({ kind: 'txn', compares: [], success, failure: [] });
  const received: string[] = [];
  let position: HistoryPosition = { after: 0 };
  const openWatch = (): Watch => {
    const request = { range: { start: '', end: undefined }, ...position, prevKv: false };
    const onEvent = (event: WatchEvent): void => {
      if (event.kind !== 'changes') return;
      received.push(...event.changes.map(({ key }) => key));
      position = { after: event.revision, skip: event.skip ?? 0 };
    };
    return watches.open(request, onEvent, () =>
      expect.fail('The start revision is already applied, so the watch needs no read'),
    );
  };
  openWatch();
  while (received.length === 0) watches.advance(0);
  expect(received.length).toBeLessThan(100);
  const resumedWatch = openWatch();
  for (let turn = 0; turn < 100; turn++) {
    watches.advance(0);
    resumedWatch.requestMore();
  }
  for (const key of ['x', 'y', 'z']) apply(createPut(key, 'v'));
  watches.advance(0);
  expect(received).toEqual([...keys, 'x', 'y', 'z']);
});

describe('a watch at a node', () => {
  test('receives every change when the node falls behind and catches up from a snapshot', () => {
    const { network, leader } = startCluster({ snapshotEntries: 50, trailingEntries: 5 });
    const follower = (leader % 3) + 1;
    const client = watchAt(network, follower);
    const expected = [...putMany(network, leader, 'w/a', 10)];
    expect(network.runUntil(() => client.values.length === 10, 1000)).toBe(true);
    network.isolate(follower);
    expected.push(...putMany(network, leader, 'w/b', 100));
    network.heal();
    expected.push(...putMany(network, leader, 'w/c', 10));
    expect(network.runUntil(() => client.values.length >= expected.length, 1000)).toBe(true);
    expect(client).toMatchObject({ values: expected, visitedNodes: [follower] });
    expect(network.host(follower).runningNode.status().snapshotIndex).toBeGreaterThan(50);
  });

  test.each([
    ['is cut off', true],
    ['has a full disk', false],
  ])('ends promptly if the node %s, and resumes on another node', (_, isIsolated) => {
    const { network, leader } = startCluster();
    const follower = (leader % 3) + 1;
    const client = watchAt(network, follower);
    const { fs } = network.host(follower);
    if (isIsolated) network.isolate(follower);
    else fs.capacityBytes = fs.usedBytes;
    const expected = [...putMany(network, leader, 'w/a', 10)];
    expect(network.runUntil(() => client.visitedNodes.length > 1, 3000)).toBe(true);
    expected.push(...putMany(network, leader, 'w/b', 10));
    expect(network.runUntil(() => client.values.length >= expected.length, 1000)).toBe(true);
    expect(client).toMatchObject({ values: expected, visitedNodes: [follower, (follower % 3) + 1] });
  });

  test('resumes at another node after compaction, if none of the compacted changes was in its range', LONG, () => {
    const { network, leader } = startCluster({ historyRevisions: 20 });
    const client = watchAt(network, leader);
    putMany(network, leader, 'other/', 200);
    network.crash(leader);
    const nextLeader = network.runUntilElected().id;
    putMany(network, nextLeader, 'other/', 10);
    put(network, nextLeader, 'w/', 'news');
    expect(network.runUntil(() => client.values.length > 0, 3000)).toBe(true);
    expect(client).toMatchObject({ values: ['news'], rejection: undefined });
    expect(network.host(nextLeader).runningNode.status().compactedRevision).toBeGreaterThan(100);
  });
});

/**
 * Receives the events of one watch. After each batch of changes, it accepts no more until the test calls
 * `requestMore()`.
 */
class Listener {
  readonly range: KeyRange;
  readonly afterRevision: number;
  /** Each received change, as `key@revision`. */
  readonly receivedChanges: string[] = [];
  rejection: WatchEvent | undefined;
  #isBusy = false;
  #watch: Watch | undefined;

  constructor(range: KeyRange, afterRevision: number) {
    this.range = range;
    this.afterRevision = afterRevision;
  }

  openWatch(watches: Watches): void {
    const request = { range: this.range, after: this.afterRevision, prevKv: false };
    this.#watch = watches.open(
      request,
      (event) => this.#handleEvent(event),
      () => expect.fail('The start revision is already applied, so the watch needs no read'),
    );
  }

  #handleEvent(event: WatchEvent): void {
    if (event.kind === 'rejected') this.rejection = event;
    if (event.kind !== 'changes') return;
    expect(this.#isBusy, 'The watch waits until the listener is ready').toBe(false);
    this.#isBusy = true;
    for (const { key, modRevision } of event.changes) this.receivedChanges.push(`${key}@${modRevision}`);
    expect(this.#watch?.revision, 'The revision of the watch is never ahead of the delivered changes').toBe(
      event.revision,
    );
  }

  requestMore(): void {
    this.#isBusy = false;
    this.#watch?.requestMore();
  }
}

test('each watch receives exactly the changes in its range', LONG, () => {
  let changeCount = 0;
  let compactedWatchCount = 0;
  for (let seed = 1; seed <= 20; seed++) {
    const random = new Random(`watches ${seed}`);
    const machine = new StateMachine(new MemoryEngine());
    const watches = createWatches(machine);
    const model = new KvModel();
    const listeners: Listener[] = [];
    for (let i = 0; i < 400; i++) {
      const operation = generateOperation(random, model.revision);
      machine.apply(machine.appliedIndex + 1, encodeCommand(createLogCommand(operation)));
      model.apply(operation);
      if (random.chance(0.02)) machine.restore(machine.appliedIndex, [...machine.captureStateLines()]);
      if (random.chance(0.1)) {
        const afterRevision = random.chance(0.5) ? model.revision : random.int(0, model.revision);
        const listener = new Listener(generateRange(random), afterRevision);
        listener.openWatch(watches);
        listeners.push(listener);
      }
      for (const listener of listeners) if (random.chance(0.3)) listener.requestMore();
      if (random.chance(0.5)) watches.advance(i);
    }
    for (let round = 0; round < 3; round++) {
      for (const listener of listeners) listener.requestMore();
      watches.advance(1000);
    }
    for (const { range, afterRevision, receivedChanges: actual, rejection } of listeners) {
      const expected = model.history
        .filter(({ revision, key }) => revision > afterRevision && contains(range, key))
        .map(({ key, revision }) => `${key}@${revision}`);
      if (rejection === undefined) {
        expect(actual, `seed ${seed}`).toEqual(expected);
      } else {
        expect(rejection).toMatchObject({ reason: 'compacted' });
        expect(expected.slice(0, actual.length)).toEqual(actual);
        compactedWatchCount += 1;
      }
      changeCount += actual.length;
    }
  }
  expect(changeCount).toBeGreaterThan(5_000);
  expect(compactedWatchCount).toBeGreaterThan(5);
});

test.each(Array.from({ length: 10 }, (_, i) => i + 1))(
  'watches receive the same changes despite crashes, partitions and leader changes: seed %i',
  LONG,
  (seed) => {
    const random = new Random(`faults ${seed}`);
    const { network } = startCluster({ seed, snapshotEntries: 40, trailingEntries: 5 });
    const clients = [1, 2, 3].map((node) => new WatchClient(network, node));
    network.afterTurn = () => clients.forEach((client) => client.step());
    const acknowledged: string[] = [];
    for (let round = 0; round < 15; round++) {
      const victim = random.int(1, 3);
      if (random.chance(0.4)) network.crash(victim);
      else if (random.chance(0.7)) network.isolate(victim);
      else network.submit(network.runUntilElected().id, { kind: 'transferLeader', to: victim });
      const node = (victim % 3) + 1;
      for (let i = 0; i < 10; i++) {
        const value = `${round}.${i}`;
        const reply = network.submitAndWait(node, createWriteRequest(createPut(`w/${i % 4}`, value)));
        if (reply.kind === 'done') acknowledged.push(value);
      }
      network.run(network.nowMs + random.int(0, 4000));
      network.heal();
      if (!network.host(victim).isUp) network.start(victim);
      network.runUntilElected();
    }
    network.run(network.nowMs + 5000);
    const [first] = clients;
    expect(acknowledged.length).toBeGreaterThan(100);
    expect(first?.values.filter((value) => acknowledged.includes(value))).toEqual(acknowledged);
    expect(new Set(first?.values).size).toBe(first?.values.length);
    for (const client of clients) expect(client).toMatchObject({ values: first?.values, rejection: undefined });
    expect(clients.reduce((sum, { visitedNodes }) => sum + visitedNodes.length, 0)).toBeGreaterThan(5);
  },
);
