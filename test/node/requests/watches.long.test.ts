/** Tests watches with random ranges, after compaction, and under random faults. */
import { createLogCommand } from '../../support/requests.ts';
import { describe, expect, test } from 'vitest';
import { encodeCommand } from '../../../src/kv/command-codec.ts';
import { createPut } from '../../../src/kv/operation.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { contains, type KeyRange } from '../../../src/lib/key-range.ts';
import { Random } from '../../../src/lib/random.ts';
import type { Watch, WatchEvent } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import type { Watches } from '../../../src/node/requests/watches.ts';
import { MemoryEngine } from '../../../src/storage/memory-engine.ts';
import { generateOperation, generateRange } from '../../support/kv-generators.ts';
import { KvModel } from '../../support/kv-model.ts';
import { WatchClient, createWatches, put, putMany, startCluster, watchAt } from './watch-fixture.ts';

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

test('each watch receives exactly the changes in its range', () => {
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
      if (random.chance(0.02)) machine.restore(machine.appliedIndex, machine.formatStateLines());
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

describe('a watch at a node', () => {
  test('resumes at another node after compaction, if none of the compacted changes was in its range', () => {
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

test.each(Array.from({ length: 10 }, (_, i) => i + 1))(
  'watches receive the same changes despite crashes, partitions and leader changes: seed %i',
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
