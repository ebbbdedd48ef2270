/** An idle watch stays ahead of the store's own compaction, and nothing else sends it an empty response. */
import { expect, test } from 'vitest';
import { type Operation, createDelete, createPut } from '../../../src/kv/operation.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { NodeNetwork } from '../../support/node-network.ts';
import { Client } from './watch-fixture.ts';

const LIMITS = { historyRevisions: 200, historyBytesMax: 1_000_000 };
const LARGE_VALUE = 'v'.repeat(50_000);

/** A cluster with a watch at a follower. After each step, it checks that the watch could still resume. */
class WatchedStore {
  readonly network = new NodeNetwork({ nodes: 3, seed: 1, ...LIMITS });
  readonly leader = this.network.runUntilElected();
  readonly client = new Client(this.network.host((this.leader.id % 3) + 1).runningNode);

  constructor(request: Parameters<Client['createWatch']>[0] = { key: 'quiet' }) {
    this.client.createWatch(request);
    this.wait(200);
  }

  get emptyResponseCount(): number {
    return this.client.responses.filter(({ created, events }) => !created && events.length === 0).length;
  }

  write(count: number, create: (i: number) => Operation): void {
    for (let i = 0; i < count; i++) {
      this.network.submitAndWait(this.leader.id, createWriteRequest(create(i)));
      this.wait(10);
    }
  }

  wait(ms: number): void {
    this.network.run(this.network.nowMs + ms);
    const nextRevision = (this.client.responses.at(-1)?.header?.revision ?? 0) + 1;
    expect(nextRevision).toBeGreaterThanOrEqual(this.leader.runningNode.summary.compactedRevision);
  }
}

const LOADS: Readonly<Record<string, (store: WatchedStore) => void>> = {
  'many revisions': (store) => store.write(300, () => createPut('busy', '')),
  'large overwrites': (store) => store.write(40, () => createPut('busy', LARGE_VALUE)),
  'one large deletion'(store) {
    store.write(30, (i) => createPut(`cache/${i}`, LARGE_VALUE));
    store.write(1, () => ({ ...createDelete(''), range: createPrefixRange('cache/') }));
  },
  'a series of deletions'(store) {
    store.write(38, (i) => createPut(`cache/${i}`, LARGE_VALUE));
    store.write(38, (i) => createDelete(`cache/${i}`));
  },
  'small overwrites after large ones'(store) {
    store.write(4, () => createPut('busy', 'v'.repeat(330_000)));
    store.write(45, () => createPut('small', ''));
  },
};

test.each(Object.entries(LOADS))('an idle watch can always resume during %s', (_, load) => {
  const store = new WatchedStore();
  load(store);
  store.wait(25_000);
  expect(store.leader.runningNode.summary.compactedRevision).toBeGreaterThan(2);
  expect(store.emptyResponseCount).toBeLessThan(12);
});

test('a watch that filters out all changes is idle, and one that gets them is not', () => {
  const counts = [[], ['NOPUT' as const]].map((filters) => {
    const store = new WatchedStore({ key: 'busy', filters });
    store.write(120, () => createPut('busy', ''));
    return store.emptyResponseCount;
  });
  expect(counts).toEqual([0, 2]);
});

test("a client's compaction sends no empty response", () => {
  const store = new WatchedStore();
  for (let revision = 2; revision < 45; revision++) {
    for (const operation of [createPut('busy', ''), { kind: 'compact', revision } as const]) {
      store.network.submitAndWait(store.leader.id, createWriteRequest(operation));
    }
  }
  expect(store.client.responses).toMatchObject([{ created: true }]);
});
