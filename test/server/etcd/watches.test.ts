/**
 * Each watch of etcd's API receives exactly the changes that it asked for, however slowly its client reads, and at a bounded
 * cost.
 */
import { afterEach, describe, expect, test, vi } from 'vitest';
import { encodeCommand } from '../../../src/kv/command-codec.ts';
import { type Operation, createPut } from '../../../src/kv/operation.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import { Random } from '../../../src/lib/random.ts';
import type {
  NodeSummary,
  NodeService,
  Watch,
  WatchEvent,
  WatchRequest as NodeWatchRequest,
} from '../../../src/net/protocol.ts';
import { Watches } from '../../../src/node/watches.ts';
import { SERVER_LIMITS } from '../../../src/server/connection.ts';
import { Context, type Output } from '../../../src/server/etcd/context.ts';
import type { EtcdError } from '../../../src/net/etcd-errors.ts';
import { AdmissionController } from '../../../src/server/admission.ts';
import { MemoryBudget } from '../../../src/server/memory-budget.ts';
import type { TypeOf } from '../../../src/lib/codec/schema.ts';
import { WatchCreateRequest, WatchRequest, WatchResponse } from '../../../src/net/etcd-messages.ts';
import { WatchStream } from '../../../src/server/etcd/watches.ts';
import { MemoryEngine } from '../../../src/storage/memory-engine.ts';
import { generateOperation } from '../../support/kv-generators.ts';
import { KvModel } from '../../support/kv-model.ts';
import { NodeNetwork } from '../../support/node-network.ts';
import { scaleIterations } from '../../support/iterations.ts';

type Response = TypeOf<typeof WatchResponse>;
type Create = Partial<TypeOf<typeof WatchCreateRequest>>;

/** A store with its watches, without a node around it. */
class Store implements NodeService {
  readonly machine = new StateMachine(new MemoryEngine());
  /** The number of times that changes were delivered to a watch. */
  deliveryCount = 0;
  readonly controllers: Set<AdmissionController> = new Set();
  readonly #watches: Watches;

  constructor() {
    this.#watches = new Watches({
      machine: this.machine,
      wake: () => undefined,
      historyRevisions: 1000,
      findError: () => undefined,
    });
  }

  get summary(): NodeSummary {
    const { revision, compactedRevision } = this.machine.store;
    return { id: 1, cluster: 'test', term: 1, leader: 1, revision, compactedRevision };
  }

  submit(): void {
    expect.fail('Watches need no requests');
  }

  watch(request: NodeWatchRequest, _options: unknown, hear: (event: WatchEvent) => void): Watch {
    const counted = (event: WatchEvent): void => {
      if (event.kind === 'changes') this.deliveryCount += 1;
      hear(event);
    };
    return this.#watches.open(request, counted, () => expect.fail('It knows how far it is'));
  }

  apply(operation: Operation): void {
    this.machine.apply(
      this.machine.applied + 1,
      encodeCommand({ kind: 'operation', operation, session: undefined }),
    );
  }

  put(key: string, valueBytes = 1): void {
    this.apply(createPut(key, 'v'.repeat(valueBytes)));
  }

  /** Runs one turn of the node. */
  turn(): void {
    this.#watches.advance(0);
    // These tests have no event loop, in which admission control would measure the unsent bytes.
    for (const admission of this.controllers) admission.poll();
  }

  /** Runs turns of the node until no watch receives anything. */
  run(): void {
    for (let before = -1; before !== this.deliveryCount;) {
      before = this.deliveryCount;
      this.turn();
    }
  }
}

/** All streams of one client. */
class Streams {
  readonly clients: Client[] = [];
  readonly admission = new AdmissionController(
    SERVER_LIMITS,
    { unsentBytes: () => this.unsentBytes, destroy: () => expect.fail('It was evicted') },
    new MemoryBudget(SERVER_LIMITS),
    'streams',
  );

  get unsentBytes(): number {
    return this.clients.reduce((sum, { unsentBytes }) => sum + unsentBytes, 0);
  }
}

/** The client of one stream. A fast client reads at once, and a slow one only when the test calls `read`. */
class Client implements Output<Response> {
  readonly timeoutMs = undefined;
  readonly answers: Response[] = [];
  readonly stream: WatchStream;
  /** The weight with which each sent byte counts until it is read. */
  slowness = 0;
  unsentBytes = 0;
  mostUnsentBytes = 0;
  /** The number of times that watches have waited for this client to read. */
  waits = 0;
  failure: EtcdError | undefined;
  #whenSent: (() => void) | undefined;
  readonly #all: Streams;

  constructor(service: NodeService, all: Streams = new Streams()) {
    all.clients.push(this);
    if (service instanceof Store) service.controllers.add(all.admission);
    this.#all = all;
    this.stream = new WatchStream(new Context(service, true), this);
  }

  get isEnded(): boolean {
    return this.failure !== undefined;
  }

  get admission(): AdmissionController {
    return this.#all.admission;
  }

  ask(request: Partial<TypeOf<typeof WatchRequest>>): void {
    this.stream.receive(WatchRequest.decode(WatchRequest.encode(request)));
  }

  create(create: Partial<TypeOf<typeof WatchCreateRequest>>): void {
    const all = WatchCreateRequest.decode(WatchCreateRequest.encode(create));
    this.ask({ create_request: all });
  }

  send(answer: Partial<Response>): void {
    const bytes = WatchResponse.encode(answer);
    this.answers.push(WatchResponse.decode(bytes));
    this.unsentBytes += this.slowness * bytes.length;
    this.mostUnsentBytes = Math.max(this.mostUnsentBytes, this.unsentBytes);
  }

  sendPart(): void {
    expect.fail('Answers of watches are whole');
  }

  whenSent(then: () => void): void {
    if (this.unsentBytes === 0) return then();
    this.waits += 1;
    this.#whenSent = then;
  }

  /** Reads all that was sent. */
  read(): void {
    this.unsentBytes = 0;
    const then = this.#whenSent;
    this.#whenSent = undefined;
    then?.();
    this.admission.poll();
  }

  finish(): void {
    expect.fail('A watch has no end');
  }

  fail(error: EtcdError): void {
    this.failure ??= error;
  }

  /** Returns `key@revision` for each event that a watch has received. */
  listEvents(id: number): readonly string[] {
    return this.answers
      .filter(({ watch_id }) => watch_id === id)
      .flatMap(({ events }) => events.map((event) => `${event?.kv?.key}@${event?.kv?.mod_revision}`));
  }
}

/**
 * Finds the responses that report progress beyond the events sent so far. `wanted` lists the expected `key@revision` of each
 * watch.
 */
function findPrematureProgress(
  { answers }: Client,
  wanted: ReadonlyMap<number, readonly string[]>,
): readonly string[] {
  const heard = new Map<number, number>();
  return answers.flatMap(({ watch_id: id, header, events, created, canceled }) => {
    if (created) heard.set(id, 0);
    else if (canceled) heard.delete(id);
    else if (id !== -1) heard.set(id, (heard.get(id) ?? 0) + events.length);
    if (created || canceled) return [];
    const told = header?.revision ?? 0;
    return (id === -1 ? [...heard.keys()] : [id])
      .map((watch) => `${watch}: ${wanted.get(watch)?.[heard.get(watch) ?? 0] ?? '@Infinity'}`)
      .filter((next) => Number(next.split('@')[1]) <= told)
      .map((next) => `${told} was told before ${next}`);
  });
}

afterEach(() => void vi.useRealTimers());

test('each watch receives exactly the changes that it asked for, however slowly the client reads', async () => {
  const counts = { heard: 0, compacted: 0, waits: 0, progress: 0 };
  for (let seed = 1; seed <= scaleIterations(60); seed++) {
    const random = new Random(`etcd watches ${seed}`);
    const store = new Store();
    const model = new KvModel();
    const client = new Client(store);
    client.slowness = 5_000;
    const creates: (Create & { readonly start_revision: number })[] = [];
    for (let i = 0; i < 300; i++) {
      const operation = generateOperation(random, model.revision);
      store.apply(operation);
      model.apply(operation);
      if (random.chance(0.1)) {
        const start = random.chance(0.3) ? 0 : random.int(1, model.revision + 10);
        const filters = random.chance(0.7) ? [] : [random.int(0, 1)];
        const create = {
          key: '\0',
          range_end: random.chance(0.5) ? '\0' : 'b',
          start_revision: start,
          filters,
        };
        client.create(create);
        creates.push({ ...create, start_revision: start === 0 ? model.revision + 1 : start });
      }
      if (random.chance(0.1)) {
        client.ask({ progress_request: {} });
        await new Promise(setImmediate);
      }
      if (random.chance(0.2)) client.read();
      if (random.chance(0.5)) store.run();
    }
    for (let rounds = 0; rounds < 100; rounds++) {
      client.read();
      store.run();
    }
    const wanted = new Map(
      creates.map(({ range_end, start_revision, filters = [] }, id) => [
        id,
        model.ledger
          .filter(
            ({ revision, row }) => revision >= start_revision && !filters.includes(row === undefined ? 1 : 0),
          )
          .filter(({ key }) => key >= '\0' && (range_end === '\0' || key < 'b'))
          .map(({ key, revision }) => `${key}@${revision}`),
      ]),
    );
    for (const [id, all] of wanted) {
      const heard = client.listEvents(id);
      const end = client.answers.find(({ watch_id, canceled }) => watch_id === id && canceled);
      if (end !== undefined) {
        expect(end.compact_revision, `seed ${seed}`).toBeGreaterThan(0);
        counts.compacted += 1;
      }
      expect(heard, `seed ${seed}, watch ${id}`).toEqual(
        end === undefined ? all : all.slice(0, heard.length),
      );
      counts.heard += heard.length;
    }
    expect(findPrematureProgress(client, wanted), `seed ${seed}`).toEqual([]);
    counts.waits += client.waits;
    counts.progress += client.answers.filter(({ watch_id }) => watch_id === -1).length;
  }
  expect(counts.heard).toBeGreaterThan(1_000);
  expect(counts.compacted).toBeGreaterThan(0);
  expect(counts.waits).toBeGreaterThan(20);
  expect(counts.progress).toBeGreaterThan(50);
});

const MIB = 2 ** 20;
const EVERYTHING = { key: '\0', range_end: '\0' };

describe('a client that reads nothing', () => {
  test('costs the node a bounded amount of memory and no CPU time', () => {
    const store = new Store();
    const client = new Client(store);
    const quick = new Client(store);
    for (let id = 0; id < 20; id++) client.create(EVERYTHING);
    quick.create(EVERYTHING);
    client.slowness = 1;
    for (let i = 0; i < 50; i++) {
      store.put(`k${i}`, 100_000);
      store.run();
    }
    expect(quick.listEvents(0)).toHaveLength(50);
    expect(client.mostUnsentBytes).toBeLessThan(1.2 * MIB);
    // Each watch has received one more batch of changes than it could send.
    expect(store.deliveryCount).toBeLessThan(50 + 20 + 20);
    // After the client reads a little, the server reads no more from the store than the client may leave unread.
    const before = store.deliveryCount;
    client.read();
    store.run();
    expect(store.deliveryCount - before).toBeLessThan(20);
    client.slowness = 0;
    client.read();
    store.run();
    for (let id = 0; id < 20; id++) expect(client.listEvents(id)).toEqual(quick.listEvents(0));
  });

  test('costs no more with many streams, and receives everything once it reads', () => {
    const store = new Store();
    const all = new Streams();
    const clients = Array.from({ length: 40 }, () => new Client(store, all));
    for (const client of clients) client.create(EVERYTHING);
    for (const client of clients) client.slowness = 1;
    let mostUnsentBytes = 0;
    const write = (key: string): void => {
      store.put(key, MIB);
      store.run();
      mostUnsentBytes = Math.max(mostUnsentBytes, all.unsentBytes);
    };
    for (let i = 0; i < 5; i++) write(`k${i}`);
    const before = store.deliveryCount;
    store.run();
    expect(store.deliveryCount).toBe(before);
    for (let round = 0; clients.some((client) => client.listEvents(0).length < 5); round++) {
      expect(round).toBeLessThan(500);
      for (const client of clients) client.read();
      store.run();
      mostUnsentBytes = Math.max(mostUnsentBytes, all.unsentBytes);
    }
    expect(mostUnsentBytes).toBeLessThan(SERVER_LIMITS.writeBufferBytesMax + 20 * MIB);
    for (const client of clients) expect(client.listEvents(0)).toEqual(clients[0]?.listEvents(0));
  });

  test('cannot send requests without limit', () => {
    const client = new Client(new Store());
    client.slowness = 1;
    const askForEver = (): void => {
      for (let i = 0; i < 30_000; i++) client.create({ key: 'b', range_end: 'a' });
    };
    expect(askForEver).toThrow('too many requests');
  });
});

/** Deletes 20 values of 1 MiB in one revision, while watches ask for the previous values. */
function deleteLargeValues(create: Create): {
  readonly answers: readonly Response[];
  readonly other: readonly string[];
} {
  const store = new Store();
  for (let i = 10; i < 30; i++) store.put(`big/${i}`, MIB);
  const client = new Client(store);
  client.create({ ...EVERYTHING, prev_kv: true, ...create });
  client.create(EVERYTHING);
  store.apply({ kind: 'deleteRange', range: createPrefixRange('big/'), prevKv: false });
  store.put('last');
  store.run();
  const answers = client.answers.filter(({ watch_id, events }) => watch_id === 0 && events.length > 0);
  return { answers, other: client.listEvents(1) };
}

describe('a revision that exceeds the usual size of a response', () => {
  test('arrives in one response', () => {
    const { answers, other } = deleteLargeValues({});
    expect(answers.map(({ header, events }) => [header?.revision, events.length])).toEqual([
      [22, 20],
      [23, 1],
    ]);
    expect(other).toHaveLength(21);
  });

  test('arrives in fragments if the client accepts them', () => {
    const { answers } = deleteLargeValues({ fragment: true });
    const fragments = answers.map(({ header, events, fragment }) => [
      header?.revision,
      events.length,
      fragment,
    ]);
    expect(fragments).toEqual([
      ...Array.from({ length: 19 }, () => [22, 1, true]),
      [22, 1, false],
      [23, 1, false],
    ]);
  });
});

/**
 * Returns the events that a Go program would see for each watch. While etcd's client reassembles fragments, it drops the
 * responses of other watches, and it forgets the fragments if a watch is created or canceled in between.
 */
function receiveLikeGoClient(answers: readonly Response[]): ReadonlyMap<number, readonly string[]> {
  const heard = new Map<number, string[]>();
  let open: { readonly id: number; readonly events: string[] } | undefined;
  for (const { watch_id: id, events, created, canceled, fragment } of answers) {
    const keys = events.map((event) => `${event?.kv?.key}@${event?.kv?.mod_revision}`);
    if (open === undefined || created || canceled) open = { id, events: keys };
    else if (open.id === id) open.events.push(...keys);
    if (fragment || open.id !== id) continue;
    heard.set(id, [...(heard.get(id) ?? []), ...open.events]);
    open = undefined;
  }
  return heard;
}

test('no other response comes between the fragments of a revision', async () => {
  const counts = { fragments: 0, waits: 0, progress: 0 };
  for (let seed = 1; seed <= scaleIterations(40); seed++) {
    const random = new Random(`fragments ${seed}`);
    const store = new Store();
    for (let i = 10; i < 30; i++) store.put(`big/${i}`, MIB);
    const client = new Client(store);
    client.slowness = seed % 2;
    for (let id = 0; id < 4; id++)
      client.create({ ...EVERYTHING, prev_kv: true, fragment: random.chance(0.7) });
    const begin = store.summary.revision + 1;
    const end = (): number => store.summary.revision;
    store.apply({ kind: 'deleteRange', range: createPrefixRange('big/'), prevKv: false });
    for (let round = 0; round < 100; round++) {
      if (round < 50 && random.chance(0.3)) store.put('small');
      if (random.chance(0.1)) client.create({ key: 'none' });
      if (random.chance(0.1)) client.create({ key: 'b', range_end: 'a' });
      if (random.chance(0.1)) client.ask({ cancel_request: { watch_id: 4 + random.int(0, 9) } });
      if (random.chance(0.1)) client.ask({ progress_request: {} });
      await new Promise(setImmediate);
      if (random.chance(0.5)) client.read();
      store.turn();
    }
    for (let round = 0; round < 100; round++) {
      client.read();
      store.run();
    }
    const deleted = Array.from({ length: 20 }, (_, i) => `big/${i + 10}@${begin}`);
    const put = Array.from({ length: end() - begin }, (_, i) => `small@${begin + 1 + i}`);
    const heard = receiveLikeGoClient(client.answers);
    for (let id = 0; id < 4; id++)
      expect(heard.get(id), `seed ${seed}, watch ${id}`).toEqual([...deleted, ...put]);
    counts.fragments += client.answers.filter(({ fragment }) => fragment).length;
    counts.progress += client.answers.filter(({ watch_id, created }) => watch_id === -1 && !created).length;
    counts.waits += client.waits;
  }
  expect(counts.fragments).toBeGreaterThan(40);
  expect(counts.progress).toBeGreaterThan(10);
  expect(counts.waits).toBeGreaterThan(5);
});

describe('a watch', () => {
  test('fails when its node is partitioned, so that the client fails over', () => {
    const network = new NodeNetwork({ nodes: 3, seed: 5 });
    const leader = network.runUntilElected().id;
    const follower = (leader % 3) + 1;
    const client = new Client(network.host(follower).running);
    client.create(EVERYTHING);
    network.isolate(follower);
    expect(network.runUntil(() => client.isEnded, 3000)).toBe(true);
    expect(client.failure).toMatchObject({ code: 'unavailable', message: 'etcdserver: unhealthy cluster' });
  });

  test('receives periodic progress notifications if its client asks for them', () => {
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
    const store = new Store();
    const client = new Client(store);
    client.create({ key: 'a', progress_notify: true });
    client.create({ key: 'a' });
    store.put('b');
    store.run();
    vi.advanceTimersByTime(600_000);
    const told = client.answers.filter(({ created }) => !created);
    expect(told).toMatchObject([{ watch_id: 0, header: { revision: 2 }, events: [] }]);
    client.stream.close();
    vi.advanceTimersByTime(600_000);
    expect(client.answers).toHaveLength(3);
  });
});

test.each([
  { start: -1, compacted: 0, heard: ['a@3'], cancelledAt: undefined },
  { start: -2, compacted: 0, heard: [], cancelledAt: -1 },
  { start: -1, compacted: 1, heard: [], cancelledAt: 1 },
  { start: 0, compacted: 2, heard: ['a@3'], cancelledAt: undefined },
  { start: 1, compacted: 0, heard: ['a@2', 'a@3'], cancelledAt: undefined },
])('from $start after a compaction at $compacted gets the same response as from etcd', (row) => {
  const store = new Store();
  store.put('a');
  if (row.compacted > 0) store.apply({ kind: 'compact', revision: row.compacted });
  const client = new Client(store);
  client.create({ key: 'a', start_revision: row.start });
  store.put('a');
  store.run();
  expect(client.listEvents(0)).toEqual(row.heard);
  expect(client.answers.find(({ canceled }) => canceled)?.compact_revision).toBe(row.cancelledAt);
});
