/**
 * Each watch of etcd's API receives exactly the changes that it asked for, however slowly its client reads. The memory
 * and CPU time that the server spends on a slow client are bounded.
 */

import { afterEach, describe, expect, test, vi } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import type { TypeOf } from '../../../src/lib/codec/schema.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import { Random } from '../../../src/lib/random.ts';
import { WatchFaults } from '../../../src/net/faults/watch-faults.ts';
import type { WatchCreateRequest } from '../../../src/net/grpc/etcd-messages.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { SERVER_LIMITS } from '../../../src/server/connection.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { generateOperation } from '../../support/kv-generators.ts';
import { KvModel } from '../../support/kv-model.ts';
import { NodeNetwork } from '../../support/node-network.ts';
import { ALL_KEYS, Client, Connection, FakeWatchService, MIB, type Response } from './watch-fixture.ts';

type CreateOptions = Partial<TypeOf<typeof WatchCreateRequest>>;

interface ExpectedWatch {
  /** The first revision that the watch asks for. */
  readonly start: number;
  /** All events that the watch asks for, as `key@revision`. */
  readonly events: readonly string[];
}

/**
 * Finds the responses from which a client cannot resume. A watch that is opened again after the revision of any
 * response must deliver exactly the events that it has not received yet, and none before its start.
 */
function findUnsafeReports(
  { responses }: Client,
  watches: ReadonlyMap<number, ExpectedWatch>,
  createRequests: readonly CreateOptions[],
): readonly string[] {
  const receivedCounts = new Map<number, number>();
  return responses.flatMap(({ watch_id: id, header, events, created, canceled }) => {
    if (canceled) receivedCounts.delete(id);
    // A response with the watch id -1 is a progress notification for all watches of the stream.
    else if (id !== -1) receivedCounts.set(id, (receivedCounts.get(id) ?? 0) + events.length);
    // As in etcd, the confirmation of a watch is a point of resumption only if the client has not chosen a start
    // revision.
    if (canceled || (created && createRequests[id]?.start_revision !== 0)) return [];
    const revision = header?.revision ?? 0;
    return (id === -1 ? [...receivedCounts.keys()] : [id]).flatMap((watchId) => {
      const { start = 0, events: expected = [] } = watches.get(watchId) ?? {};
      const coveredCount = expected.filter((event) => Number(event.split('@').at(-1)) <= revision).length;
      const receivedCount = receivedCounts.get(watchId) ?? 0;
      const report = `watch ${watchId} was told revision ${revision} in a response to ${id}`;
      if (revision < Math.max(start - 1, createRequests[watchId]?.start_revision ?? 0)) {
        return `${report}, before its start`;
      }
      if (coveredCount === receivedCount) return [];
      return coveredCount > receivedCount
        ? `${report}, and would miss ${expected[receivedCount]}`
        : `${report}, and would get ${expected[coveredCount]} twice`;
    });
  });
}

/** Sends a progress request, and waits for the turn in which the server handles it. */
async function requestProgress(client: Client): Promise<void> {
  client.sendRequest({ progress_request: {} });
  await new Promise(setImmediate);
}

function listProgressReports({ responses }: Client): readonly number[] {
  return responses.filter(({ watch_id }) => watch_id === -1).map(({ header }) => header?.revision ?? 0);
}

afterEach(() => void vi.useRealTimers());

test('a watch whose first change in a long time is dropped does not read again from before a compaction', () => {
  const store = new FakeWatchService();
  const client = new Client(store);
  store.put('other');
  client.createWatch({ key: 'k' });
  for (let i = 0; i < 3; i++) store.put('other');
  store.runUntilIdle();
  store.apply({ kind: 'compact', revision: store.summary.revision });
  client.unsentBytes = 2_000_000;
  store.put('k');
  store.runUntilIdle();
  expect(client.listEvents(0)).toEqual([]);
  // These values push the compacted revisions out of the node's cache of recent changes.
  for (let i = 0; i < 10; i++) store.put('other', 1_000_000);
  client.read();
  store.runUntilIdle();
  expect(client.listEvents(0)).toEqual(['k@6']);
});

test('an idle watch of a client that is behind survives compactions', () => {
  const store = new FakeWatchService();
  const client = new Client(store);
  store.put('other');
  client.createWatch({ key: 'k' });
  client.unsentBytes = 2_000_000;
  for (let i = 0; i < 600; i++) {
    store.put('other');
    store.runTurn();
  }
  store.apply({ kind: 'compact', revision: store.summary.revision });
  expect(client.responses).toHaveLength(1);
  client.read();
  store.put('k');
  store.runUntilIdle();
  expect(client.listEvents(0)).toEqual(['k@603']);
});

test('each watch receives exactly the changes that it asked for, however slowly the client reads and wherever it resumes', async () => {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
  const counts = { events: 0, compacted: 0, waits: 0, progress: 0, notifications: 0 };
  // Fewer seeds would not reach the counts that the end of this test requires.
  const seedCount = Math.max(9, scaleIterations(60));
  for (let seed = 1; seed <= seedCount; seed++) {
    const random = new Random(`etcd watches ${seed}`);
    const store = new FakeWatchService();
    const model = new KvModel();
    const client = new Client(store);
    // The slowest client is almost always behind, so that few of its progress requests can be answered.
    client.unsentBytesFactor = seed % 2 === 0 ? 5_000 : 300;
    const createRequests: CreateOptions[] = [];
    const starts: number[] = [];
    for (let i = 0; i < 300; i++) {
      const operation = generateOperation(random, model.revision);
      store.apply(operation);
      model.apply(operation);
      if (random.chance(0.1)) {
        const startRevision = random.chance(0.3) ? 0 : random.int(1, model.revision + 10);
        // Filter 0 is NOPUT and filter 1 is NODELETE.
        const filters = random.chance(0.7) ? [] : [random.int(0, 1)];
        const create = {
          key: '\0',
          range_end: random.chance(0.5) ? '\0' : 'b',
          start_revision: startRevision,
          filters,
          progress_notify: random.chance(0.5),
        };
        client.createWatch(create);
        createRequests.push(create);
        starts.push(startRevision === 0 ? model.revision + 1 : startRevision);
      }
      if (random.chance(0.1)) await requestProgress(client);
      else if (random.chance(0.3)) await new Promise(setImmediate);
      if (random.chance(0.1)) vi.advanceTimersByTime(600_000);
      if (random.chance(0.2)) client.read();
      if (random.chance(0.5)) store.runUntilIdle();
    }
    for (let round = 0; round < 100; round++) {
      client.read();
      store.runUntilIdle();
    }
    // All watches have caught up, so a request is answered with the newest revision, unless a watch starts in the
    // future.
    const reportCount = listProgressReports(client).length;
    await requestProgress(client);
    const isAnyInFuture = createRequests.some(({ start_revision = 0 }) => start_revision > model.revision);
    expect(listProgressReports(client).slice(reportCount), `seed ${seed}`).toEqual(
      isAnyInFuture ? [] : [model.revision],
    );
    client.stream.close();
    const watches = new Map(
      createRequests.map(({ range_end, filters = [] }, id): [number, ExpectedWatch] => {
        const start = starts[id] ?? 0;
        const events = model.history
          .filter(({ revision, keyValue }) => revision >= start && !filters.includes(keyValue === undefined ? 1 : 0))
          .filter(({ key }) => key >= '\0' && (range_end === '\0' || key < 'b'))
          .map(({ key, revision }) => `${key}@${revision}`);
        return [id, { start, events }];
      }),
    );
    for (const [id, { events: expected }] of watches) {
      const actual = client.listEvents(id);
      const cancellation = client.responses.find(({ watch_id, canceled }) => watch_id === id && canceled);
      if (cancellation !== undefined) {
        expect(cancellation.compact_revision, `seed ${seed}`).toBeGreaterThan(0);
        counts.compacted += 1;
      }
      expect(actual, `seed ${seed}, watch ${id}`).toEqual(
        cancellation === undefined ? expected : expected.slice(0, actual.length),
      );
      counts.events += actual.length;
    }
    expect(findUnsafeReports(client, watches, createRequests), `seed ${seed}`).toEqual([]);
    counts.waits += client.waitCount;
    counts.progress += reportCount;
    counts.notifications += client.responses.filter(
      ({ watch_id, created, canceled, events }) => watch_id >= 0 && !created && !canceled && events.length === 0,
    ).length;
  }
  expect(counts.events).toBeGreaterThan(1_000);
  expect(counts.compacted).toBeGreaterThan(0);
  expect(counts.waits).toBeGreaterThan(20);
  expect(counts.progress).toBeGreaterThan(50);
  expect(counts.notifications).toBeGreaterThan(50);
});

test.each([
  { behavior: 'waits for a client that reads slowly', start: 0, reports: [5] },
  { behavior: 'is ignored while a watch replays the history, as in etcd', start: 2, reports: [] },
])('a progress request $behavior', async ({ start, reports }) => {
  const store = new FakeWatchService();
  const client = new Client(store);
  for (let i = 0; i < 2; i++) store.put('a');
  client.createWatch({ key: 'a', start_revision: start });
  store.put('a');
  client.unsentBytes = 2 * MIB;
  store.runUntilIdle();
  await requestProgress(client);
  expect(listProgressReports(client)).toEqual([]);
  client.read();
  for (let i = 0; i < 2; i++) {
    store.put('a');
    store.runUntilIdle();
    await new Promise(setImmediate);
  }
  expect(listProgressReports(client)).toEqual(reports);
});

test('a watch that is behind is not notified of a revision before one that its stream has carried', () => {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
  const store = new FakeWatchService();
  const client = new Client(store);
  for (const key of ['a', 'b']) client.createWatch({ key, progress_notify: true });
  // The first event fills the stream, so the second watch has to wait although its event is older.
  client.unsentBytesFactor = MIB;
  for (const key of ['a', 'b', 'a']) store.put(key);
  store.runUntilIdle();
  vi.advanceTimersByTime(600_000);
  expect(client.responses.slice(2)).toMatchObject([{ watch_id: 0, header: { revision: 4 } }]);
  client.read();
  store.runUntilIdle();
  vi.advanceTimersByTime(2 * 600_000);
  expect(client.responses.at(-1)).toMatchObject({ watch_id: 1, events: [], header: { revision: 4 } });
});

test('a watch from a future revision is told nothing until the store has reached that revision', async () => {
  const store = new FakeWatchService();
  const client = new Client(store);
  client.createWatch({ key: 'a', start_revision: 400 });
  while (store.summary.revision < 399) {
    store.put('a');
    store.runUntilIdle();
  }
  await requestProgress(client);
  expect(client.responses).toMatchObject([{ created: true }]);
  store.put('b');
  store.runUntilIdle();
  await requestProgress(client);
  expect(listProgressReports(client)).toEqual([400]);
});

describe('a client that reads nothing', () => {
  test('costs the node a bounded amount of memory and no CPU time', () => {
    const store = new FakeWatchService();
    const client = new Client(store);
    const fastClient = new Client(store);
    for (let id = 0; id < 20; id++) client.createWatch(ALL_KEYS);
    fastClient.createWatch(ALL_KEYS);
    client.unsentBytesFactor = 1;
    for (let i = 0; i < 50; i++) {
      store.put(`k${i}`, 100_000);
      store.runUntilIdle();
    }
    expect(fastClient.listEvents(0)).toHaveLength(50);
    expect(client.maxUnsentBytes).toBeLessThan(1.2 * MIB);
    // The fast client accounts for 50 deliveries. The 20 watches of the slow client get fewer than 20 deliveries in
    // total before its buffer is full. After that, each of them gets one more delivery, which it cannot send.
    expect(store.deliveryCount).toBeLessThan(50 + 20 + 20);
    // After the client has read once, the server fetches only as many changes from the store as fit into the client's
    // buffer.
    const previousCount = store.deliveryCount;
    client.read();
    store.runUntilIdle();
    expect(store.deliveryCount - previousCount).toBeLessThan(20);
    client.unsentBytesFactor = 0;
    client.read();
    store.runUntilIdle();
    for (let id = 0; id < 20; id++) expect(client.listEvents(id)).toEqual(fastClient.listEvents(0));
  });

  test('costs no more memory if it opens many streams, and receives all events once it reads', () => {
    const store = new FakeWatchService();
    const connection = new Connection();
    const clients = Array.from({ length: 40 }, () => new Client(store, connection));
    for (const client of clients) client.createWatch(ALL_KEYS);
    for (const client of clients) client.unsentBytesFactor = 1;
    let maxUnsentBytes = 0;
    const write = (key: string): void => {
      store.put(key, MIB);
      store.runUntilIdle();
      maxUnsentBytes = Math.max(maxUnsentBytes, connection.unsentBytes);
    };
    for (let i = 0; i < 5; i++) write(`k${i}`);
    const previousCount = store.deliveryCount;
    store.runUntilIdle();
    expect(store.deliveryCount).toBe(previousCount);
    for (let round = 0; clients.some((client) => client.listEvents(0).length < 5); round++) {
      expect(round).toBeLessThan(500);
      for (const client of clients) client.read();
      store.runUntilIdle();
      maxUnsentBytes = Math.max(maxUnsentBytes, connection.unsentBytes);
    }
    expect(maxUnsentBytes).toBeLessThan(SERVER_LIMITS.writeBufferBytesMax + 20 * MIB);
    for (const client of clients) expect(client.listEvents(0)).toEqual(clients[0]?.listEvents(0));
  });

  test('cannot send an unlimited number of requests', () => {
    const client = new Client(new FakeWatchService());
    client.unsentBytesFactor = 1;
    const floodWithRequests = (): void => {
      for (let i = 0; i < 30_000; i++) client.createWatch({ key: 'b', range_end: 'a' });
    };
    expect(floodWithRequests).toThrow('too many requests');
  });
});

/**
 * Deletes 20 values of 1 MiB in one revision, and then writes one more key. Returns the responses of a watch that asks
 * for the previous values, and the events of a second watch that does not.
 */
function deleteLargeValues(create: CreateOptions): {
  readonly responses: readonly Response[];
  readonly otherWatchEvents: readonly string[];
} {
  const store = new FakeWatchService();
  for (let i = 10; i < 30; i++) store.put(`big/${i}`, MIB);
  const client = new Client(store);
  client.createWatch({ ...ALL_KEYS, prev_kv: true, ...create });
  client.createWatch(ALL_KEYS);
  store.apply({ kind: 'deleteRange', range: createPrefixRange('big/'), prevKv: false });
  store.put('last');
  store.runUntilIdle();
  const responses = client.responses.filter(({ watch_id, events }) => watch_id === 0 && events.length > 0);
  return { responses, otherWatchEvents: client.listEvents(1) };
}

describe('a revision whose events exceed the size limit of a response', () => {
  test('arrives in one response', () => {
    const { responses, otherWatchEvents } = deleteLargeValues({});
    expect(responses.map(({ header, events }) => [header?.revision, events.length])).toEqual([
      [22, 20],
      [23, 1],
    ]);
    expect(otherWatchEvents).toHaveLength(21);
  });

  test('arrives in fragments if the client accepts them', () => {
    const { responses } = deleteLargeValues({ fragment: true });
    const fragments = responses.map(({ header, events, fragment }) => [header?.revision, events.length, fragment]);
    expect(fragments).toEqual([...Array.from({ length: 19 }, () => [22, 1, true]), [22, 1, false], [23, 1, false]]);
  });

  test('is not held back with the next one, if every batch of changes ends in the middle of a revision', () => {
    const store = new FakeWatchService();
    const counts = [1, ...Array.from({ length: 12 }, () => 7)];
    for (const [i, count] of counts.entries()) for (let j = 0; j < count; j++) store.put(`${i}/${j}`, 1_000_000);
    const start = store.summary.revision + 1;
    for (const i of counts.keys()) {
      store.apply({ kind: 'deleteRange', range: createPrefixRange(`${i}/`), prevKv: false });
    }
    const client = new Client(store);
    client.createWatch({ ...ALL_KEYS, prev_kv: true, start_revision: start });
    store.runUntilIdle();
    expect(client.responses.filter(({ canceled }) => canceled)).toEqual([]);
    const expected = counts.flatMap((count, i) => Array.from({ length: count }, (_, j) => `${i}/${j}@${start + i}`));
    expect(client.listEvents(0)).toEqual(expected);
    for (const { header, events } of client.responses.slice(1)) {
      expect(events.filter((event) => event?.kv?.mod_revision === header?.revision)).toHaveLength(
        counts[(header?.revision ?? 0) - start] ?? 0,
      );
    }
  });
});

describe('a watch', () => {
  test('fails when its node is partitioned, so that the client fails over', () => {
    const network = new NodeNetwork({ nodes: 3, seed: 5 });
    const leader = network.runUntilElected().id;
    const follower = (leader % 3) + 1;
    const client = new Client(network.host(follower).runningNode);
    client.createWatch(ALL_KEYS);
    network.isolate(follower);
    expect(network.runUntil(() => client.isEnded, 3000)).toBe(true);
    expect(client.failure).toMatchObject({ code: 'unavailable', message: 'etcdserver: unhealthy cluster' });
  });

  test('is created only when its restarted node has caught up, and receives no earlier write', () => {
    const network = new NodeNetwork({ nodes: 3, seed: 5 });
    const leader = network.runUntilElected().id;
    const follower = (leader % 3) + 1;
    const put = (key: string): unknown => network.submitAndWait(follower, createWriteRequest(createPut(key, '')));
    for (const key of ['a', 'b', 'c']) put(key);
    network.crash(follower);
    network.start(follower);
    const client = new Client(network.host(follower).runningNode);
    client.createWatch(ALL_KEYS);
    client.createWatch(ALL_KEYS);
    client.sendRequest({ cancel_request: { watch_id: 1 } });
    expect(network.runUntil(() => client.responses.length > 0, 3000)).toBe(true);
    expect(client.responses).toMatchObject([
      { watch_id: 0, created: true, header: { revision: 4 } },
      { watch_id: 1, created: true, header: { revision: 4 } },
      { watch_id: 1, canceled: true },
    ]);
    put('d');
    network.run(network.nowMs + 100);
    expect(client.listEvents(0)).toEqual(['d@5']);
  });

  test('receives periodic progress notifications if its client asks for them', () => {
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
    const store = new FakeWatchService();
    const client = new Client(store);
    client.createWatch({ key: 'a', progress_notify: true });
    client.createWatch({ key: 'a' });
    store.put('b');
    store.runUntilIdle();
    vi.advanceTimersByTime(600_000);
    const notifications = client.responses.filter(({ created }) => !created);
    expect(notifications).toMatchObject([{ watch_id: 0, header: { revision: 2 }, events: [] }]);
    client.stream.close();
    vi.advanceTimersByTime(600_000);
    expect(client.responses).toHaveLength(3);
  });

  test('receives no progress report while it is held, neither periodically nor on request', async () => {
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
    const store = new FakeWatchService();
    const faults = new WatchFaults();
    const client = new Client(faults.wrap(store));
    client.createWatch({ key: 'a', progress_notify: true });
    const provokeReports = async (): Promise<void> => {
      await requestProgress(client);
      vi.advanceTimersByTime(600_000);
    };

    faults.inject('hold', 0);
    await provokeReports();
    expect(client.responses).toMatchObject([{ created: true }]);

    faults.inject('release', 0);
    await provokeReports();
    expect(client.responses).toMatchObject([{ created: true }, { watch_id: -1 }, { watch_id: 0, events: [] }]);
  });
});

test.each([
  { start: 1, compacted: 2, events: [], reportedCompactRevision: 2 },
  { start: 0, compacted: 2, events: ['a@3'], reportedCompactRevision: undefined },
  { start: 1, compacted: 0, events: ['a@2', 'a@3'], reportedCompactRevision: undefined },
])('a watch from revision $start after a compaction at $compacted behaves as it does in etcd', (testCase) => {
  const store = new FakeWatchService();
  store.put('a');
  if (testCase.compacted > 0) store.apply({ kind: 'compact', revision: testCase.compacted });
  const client = new Client(store);
  client.createWatch({ key: 'a', start_revision: testCase.start });
  store.put('a');
  store.runUntilIdle();
  expect(client.listEvents(0)).toEqual(testCase.events);
  expect(client.responses.find(({ canceled }) => canceled)?.compact_revision).toBe(testCase.reportedCompactRevision);
});

test.each([-1, -2])('a watch from revision %i is refused as compacted, even before any compaction', (start) => {
  const store = new FakeWatchService();
  const client = new Client(store);
  client.createWatch({ key: 'a', start_revision: start });
  store.put('a');
  store.runUntilIdle();
  const reason = 'etcdserver: mvcc: required revision has been compacted';
  expect(client.responses).toMatchObject([{ watch_id: -1, created: true, canceled: true, cancel_reason: reason }]);
});

/**
 * Returns the events that etcd's Go client would deliver for each watch. While that client reassembles fragments, it
 * drops the responses of other watches. It also discards the fragments if a watch is created or canceled in between.
 */
function receiveLikeGoClient(responses: readonly Response[]): ReadonlyMap<number, readonly string[]> {
  const eventsByWatch = new Map<number, string[]>();
  let partialResponse: { readonly id: number; readonly events: string[] } | undefined;
  for (const { watch_id: id, events, created, canceled, fragment } of responses) {
    const keys = events.map((event) => `${event?.kv?.key}@${event?.kv?.mod_revision}`);
    if (partialResponse === undefined || created || canceled) partialResponse = { id, events: keys };
    else if (partialResponse.id === id) partialResponse.events.push(...keys);
    if (fragment || partialResponse.id !== id) continue;
    eventsByWatch.set(id, [...(eventsByWatch.get(id) ?? []), ...partialResponse.events]);
    partialResponse = undefined;
  }
  return eventsByWatch;
}

test('no other response comes between the fragments of a revision', async () => {
  const counts = { fragments: 0, waits: 0, progress: 0 };
  for (let seed = 1; seed <= scaleIterations(40); seed++) {
    const random = new Random(`fragments ${seed}`);
    const store = new FakeWatchService();
    for (let i = 10; i < 30; i++) store.put(`big/${i}`, MIB);
    const client = new Client(store);
    client.unsentBytesFactor = seed % 2;
    for (let id = 0; id < 4; id++) client.createWatch({ ...ALL_KEYS, prev_kv: true, fragment: random.chance(0.7) });
    const deleteRevision = store.summary.revision + 1;
    const getLastRevision = (): number => store.summary.revision;
    store.apply({ kind: 'deleteRange', range: createPrefixRange('big/'), prevKv: false });
    for (let round = 0; round < 100; round++) {
      if (round < 50 && random.chance(0.3)) store.put('small');
      if (random.chance(0.1)) client.createWatch({ key: 'none' });
      if (random.chance(0.1)) client.createWatch({ key: 'b', range_end: 'a' });
      if (random.chance(0.1)) client.sendRequest({ cancel_request: { watch_id: 4 + random.int(0, 9) } });
      if (random.chance(0.1)) client.sendRequest({ progress_request: {} });
      await new Promise(setImmediate);
      if (random.chance(0.5)) client.read();
      store.runTurn();
    }
    for (let round = 0; round < 100; round++) {
      client.read();
      store.runUntilIdle();
    }
    const deleteEvents = Array.from({ length: 20 }, (_, i) => `big/${i + 10}@${deleteRevision}`);
    const putEvents = Array.from(
      { length: getLastRevision() - deleteRevision },
      (_, i) => `small@${deleteRevision + 1 + i}`,
    );
    const eventsByWatch = receiveLikeGoClient(client.responses);
    for (let id = 0; id < 4; id++) {
      expect(eventsByWatch.get(id), `seed ${seed}, watch ${id}`).toEqual([...deleteEvents, ...putEvents]);
    }
    let sentRevision = 0;
    for (const { watch_id: id, header, events, created } of client.responses) {
      sentRevision = Math.max(sentRevision, events.at(-1)?.kv?.mod_revision ?? 0);
      if (id === -1 && !created) expect(header?.revision, `seed ${seed}`).toBeGreaterThanOrEqual(sentRevision);
    }
    counts.fragments += client.responses.filter(({ fragment }) => fragment).length;
    counts.progress += client.responses.filter(({ watch_id, created }) => watch_id === -1 && !created).length;
    counts.waits += client.waitCount;
  }
  expect(counts.fragments).toBeGreaterThan(40);
  expect(counts.progress).toBeGreaterThan(10);
  expect(counts.waits).toBeGreaterThan(5);
});
