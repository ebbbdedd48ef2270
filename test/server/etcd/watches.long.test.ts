/** Tests watch streams with clients that read slowly or not at all, and with revisions that need many fragments. */
import { afterEach, describe, expect, test, vi } from 'vitest';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import { Random } from '../../../src/lib/random.ts';
import { SERVER_LIMITS } from '../../../src/server/connection.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { ALL_KEYS, Client, Connection, FakeWatchService, MIB, type Response } from './watch-fixture.ts';

afterEach(() => void vi.useRealTimers());

describe('a client that reads nothing', () => {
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

describe('a revision whose events exceed the size limit of a response', () => {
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
