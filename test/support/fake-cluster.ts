/**
 * A `ClusterHandle` without real nodes, whose views are made by hand. It imitates crashes, restarts, freezes, links and writes
 * well enough for tests of the screen. It is deterministic, and its time moves only when `advance` is called.
 */
import { PagedScan } from '../../src/client/scan.ts';
import type { AddNodeOptions, ClusterHandle, ClusterNode } from '../../src/cluster/api.ts';
import type { Data, LogClient, WriteResult } from '../../src/client/api.ts';
import type {
  ClusterEvent,
  EngineStats,
  EventLevel,
  LinkView,
  LogEntrySummary,
  NodeStatus,
  NodeMemberRole,
  NodeState,
  NodeView,
  LinkFaults,
} from '../../src/cluster/view.ts';
import type { ShownView } from '../../src/sim/time-travel/view.ts';
import { at, defined } from '../../src/lib/assert.ts';
import { OxideError } from '../../src/lib/errors.ts';
import { STATUS } from '../server/fake-service.ts';

const HEARTBEAT_MS = 50;
const ELECTION_MS = 300;

/** The statistics of a busy LSM tree. */
export const TREE: Extract<EngineStats, { readonly kind: 'lsm' }> = {
  kind: 'lsm',
  memtableBytes: 21 * 2 ** 20,
  memtableBytesMax: 32 * 2 ** 20,
  flushingBytes: 0,
  levels: [
    { tables: 3, bytes: 61 * 2 ** 20 },
    { tables: 12, bytes: 92 * 2 ** 20 },
    { tables: 1, bytes: 8 * 2 ** 20 },
    { tables: 0, bytes: 0 },
    { tables: 0, bytes: 0 },
    { tables: 0, bytes: 0 },
    { tables: 0, bytes: 0 },
  ],
  compacting: 'L0 4 + L1 6 → L1',
  compactionsDone: 5,
  flushesDone: 9,
  pressurePercent: 0,
};

interface FakeNode {
  readonly id: number;
  memberRole: NodeMemberRole;
  state: NodeState;
  sinceMs: number;
  isIsolated: boolean;
  group: string;
  log: LogEntrySummary[];
  commit: number;
  term: number;
  keys: { key: string; value: string }[];
  engine: EngineStats | undefined;
  storage: NodeStatus['storage'];
}

/** Records the calls made on the handle as text, such as `crash 3`. */
export class FakeCluster implements ClusterHandle {
  readonly dataDir = 'nowhere';
  readonly calls: string[] = [];
  /** When set, the next request of a client fails with this. */
  failure: Error | undefined;
  /** The target of the leadership transfer that the leader reports. */
  transferTo = 0;
  /** The problems that node 1 reports. */
  problems: readonly string[] = [];
  /** Membership changes and leadership transfers wait for this promise. */
  changing: Promise<void> = Promise.resolve();
  #nodes: FakeNode[];
  #links: LinkView[] = [];
  readonly #eventListeners = new Set<(event: ClusterEvent) => void>();
  readonly #viewListeners = new Set<(view: ShownView) => void>();
  readonly #events: ClusterEvent[] = [];
  #atMs = 12_480;
  #leader = 3;
  #term = 4;

  constructor(count: number) {
    this.#leader = Math.min(3, count);
    this.#nodes = Array.from({ length: count }, (_, i) => this.#newNode(i + 1));
    for (const [term, text] of [
      [1, 'no-op'],
      [1, 'x=1'],
      [2, 'no-op'],
      [2, 'y=2'],
      [3, 'no-op'],
      [3, 'x=5'],
      [4, 'no-op'],
      [4, 'y=3'],
    ] as const) {
      this.#append(term, text);
    }
  }

  /** Lets time pass, and publishes a view every 100 ms. */
  advance(ms: number): void {
    for (let passed = 0; passed < ms; passed += 100) {
      this.#atMs += Math.min(100, ms - passed);
      this.publish();
    }
  }

  publish(): void {
    const view = this.view();
    for (const listener of this.#viewListeners) listener(view);
  }

  emit(level: EventLevel, node: number, kind: string, text: string, times?: number): void {
    const repeated = times === undefined ? {} : { times };
    const event: ClusterEvent = {
      atMs: this.#atMs,
      node,
      level,
      kind,
      text,
      detail: { kind: 'notice' },
      ...repeated,
    };
    this.#events.push(event);
    for (const listener of this.#eventListeners) listener(event);
  }

  /** Sets up the golden frames. One node is down with a diverged log, one is behind, and with five nodes one is frozen. */
  setUpGoldenScene(): void {
    const n = (id: number): FakeNode => at(this.#nodes, id - 1);
    n(1).keys = [
      { key: 'y', value: '2' },
      { key: 'x', value: '5' },
    ];
    n(1).log = n(1).log.slice(0, 6).concat({ index: 7, term: 3, summary: 'q=1' });
    n(1).commit = 6;
    n(1).term = 3;
    n(2).log = n(2).log.slice(0, 7);
    n(2).commit = 6;
    if (this.#nodes.length >= 5) {
      n(5).state = 'crashed';
      n(5).log = n(5).log.slice(0, 7);
      n(5).commit = 7;
      n(4).state = 'frozen';
    }
    this.#append(4, 'z=1', 1);
    this.emit(0, 0, 'partition', 'partition {n1} | {n2 n3 n4 n5}');
    this.emit(1, 3, 'role', 'became candidate in T4: nothing heard from the leader for 312 ms');
    this.emit(1, 3, 'role', 'became leader of T4: votes of n2 n3 n4');
    this.emit(2, 3, 'commit', 'commit 8: acknowledged by n2 n3 n4');
    this.emit(3, 1, 'drop', 'dropped append of T3 to n2: the link is cut');
    this.emit(1, 5, 'crash', 'crashed by the user: memory gone, disk stays');
    this.publish();
  }

  get nodes(): readonly ClusterNode[] {
    return this.#nodes.map((node) => this.#nodeHandle(node));
  }

  view(): ShownView {
    const memberRoles = this.#nodes.map(({ memberRole }) => memberRole);
    const voterCount = memberRoles.filter(
      (memberRole) => memberRole === 'voter' || memberRole === 'joining',
    ).length;
    return {
      atMs: this.#atMs,
      nodes: this.#nodes.map((node) => this.#nodeView(node)),
      links: this.#nodes.flatMap((from) => this.#linksFrom(from)),
      leader: this.#leader,
      term: this.#term,
      isJoint: memberRoles.some((memberRole) => memberRole === 'joining' || memberRole === 'leaving'),
      quorum: Math.floor(voterCount / 2) + 1,
      runningCount: this.#nodes.filter((node) => node.state === 'running').length,
    };
  }

  node(id: number): ClusterNode {
    return this.#nodeHandle(this.#find(id));
  }

  /** Sets the engine statistics and the disk state that a node reports. */
  setStorage(id: number, engine: EngineStats, storage: NodeStatus['storage'] = 'ok'): void {
    const node = this.#find(id);
    node.engine = engine;
    node.storage = storage;
    this.publish();
  }

  setMemberRole(id: number, memberRole: NodeMemberRole): void {
    this.#find(id).memberRole = memberRole;
    this.publish();
  }

  async addNode({ learner = false }: AddNodeOptions = {}): Promise<ClusterNode> {
    const id = 1 + Math.max(...this.#nodes.map((node) => node.id));
    this.calls.push(`${learner ? 'learner' : 'add'} ${id}`);
    this.#nodes = [...this.#nodes, { ...this.#newNode(id), memberRole: 'none' }];
    this.emit(0, id, 'add', 'starts, and waits to be added');
    this.publish();
    await this.#change();
    this.setMemberRole(id, learner ? 'learner' : 'voter');
    return this.node(id);
  }

  async removeNode(id: number): Promise<void> {
    this.calls.push(`remove ${id}`);
    await this.#change();
    this.#nodes = this.#nodes.filter((node) => node.id !== id);
    if (this.#leader === id) this.#leader = at(this.#nodes, 0).id;
    this.publish();
  }

  async replaceNode(id: number): Promise<ClusterNode> {
    const added = await this.addNode();
    await this.removeNode(id);
    return added;
  }

  async promoteNode(id: number): Promise<void> {
    this.calls.push(`promote ${id}`);
    await this.#change();
    this.setMemberRole(id, 'voter');
  }

  async transferLeader(to = this.#leader): Promise<ClusterNode> {
    this.calls.push(`transfer ${to}`);
    await this.#change();
    this.#leader = to;
    this.publish();
    return this.node(to);
  }

  leader(): Promise<ClusterNode> {
    return Promise.resolve(this.node(this.#leader));
  }

  partition(groups: readonly (readonly number[])[]): void {
    this.calls.push(`partition ${groups.map((group) => group.join(',')).join('|')}`);
    for (const [i, group] of groups.entries()) {
      for (const id of group) this.#find(id).group = String.fromCharCode(65 + i);
    }
  }

  isolate(id: number): void {
    this.calls.push(`isolate ${id}`);
    this.#find(id).isIsolated = true;
  }

  rejoin(id: number): void {
    this.calls.push(`rejoin ${id}`);
    this.#find(id).isIsolated = false;
  }

  link(from: number, to: number, { blocked = false, loss = 0, delayMs = 0 }: LinkFaults): void {
    this.calls.push(`link ${from}>${to}`);
    this.#links = this.#links.filter((link) => link.from !== from || link.to !== to);
    if (blocked || loss > 0 || delayMs > 0) this.#links.push({ from, to, blocked, loss, delayMs });
  }

  heal(): void {
    this.calls.push('heal');
    this.#links = [];
    for (const node of this.#nodes) {
      node.isIsolated = false;
      node.group = 'A';
    }
  }

  async reset(): Promise<void> {
    this.calls.push('reset');
  }

  client(): LogClient {
    const respond = <T>(call: string, value: T): Promise<T> => {
      this.calls.push(call);
      const { failure } = this;
      this.failure = undefined;
      return failure === undefined ? Promise.resolve(value) : Promise.reject(failure);
    };
    const read = (key: Data): string | undefined =>
      this.#find(this.#leader).keys.find((pair) => pair.key === String(key))?.value;
    const write = (key: Data, value: Data): Promise<WriteResult> => {
      if (this.failure === undefined) this.write(String(key), String(value));
      const index = this.#find(this.#leader).log.length;
      return respond(`set ${String(key)} ${String(value)}`, { revision: index + 1, index });
    };
    return {
      write,
      set: async (key, value) => (await write(key, value)).revision,
      get: () => Promise.reject(new OxideError('closed', 'Not part of this fake')),
      read: (key) => {
        const revision = this.#find(this.#leader).log.length + 1;
        return respond(`get ${String(key)}`, { value: read(key), revision, modRevision: revision });
      },
      getText: (key) => respond(`get ${String(key)}`, read(key)),
      delete: (key) => respond(`delete ${String(key)}`, read(key) !== undefined),
      clear: () => Promise.reject(new OxideError('closed', 'Not part of this fake')),
      scan: () => new PagedScan(async function* none() {}),
      cas: (key, expected) => respond(`cas ${String(key)}`, read(key) === String(expected)),
      async *watch() {},
      transaction: () => Promise.reject(new OxideError('closed', 'Not part of this fake')),
      increment: () => Promise.reject(new OxideError('closed', 'Not part of this fake')),
      lock: () => Promise.reject(new OxideError('closed', 'Not part of this fake')),
      close: () => respond('close', undefined),
      [Symbol.asyncDispose]: () => respond('close', undefined),
    };
  }

  /** Performs a write that every running node applies at once. */
  write(key: string, value: string): void {
    this.#append(this.#term, `${key}=${value}`);
    for (const node of this.#nodes) {
      if (node.state !== 'running') continue;
      node.keys = [{ key, value }, ...node.keys.filter((pair) => pair.key !== key)].slice(0, 12);
      node.commit = node.log.length;
    }
  }

  async readKeyspace(): Promise<undefined> {}

  onEvent(listener: (event: ClusterEvent) => void): () => void {
    for (const event of this.#events) listener(event);
    this.#eventListeners.add(listener);
    return () => void this.#eventListeners.delete(listener);
  }

  onView(listener: (view: ShownView) => void): () => void {
    this.#viewListeners.add(listener);
    return () => void this.#viewListeners.delete(listener);
  }

  stop(): Promise<void> {
    return Promise.resolve();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  #append(term: number, summary: string, onlyFirst = Infinity): void {
    let count = 0;
    const order = this.#nodes.toSorted(
      (a, b) => Number(b.id === this.#leader) - Number(a.id === this.#leader),
    );
    for (const node of order) {
      if (node.state !== 'running' || count >= onlyFirst) continue;
      count += 1;
      node.log = [...node.log, { index: node.log.length + 1, term, summary }];
      if (onlyFirst === Infinity) node.commit = node.log.length;
      const [key = '', value] = summary.split('=');
      if (value !== undefined && onlyFirst === Infinity) {
        node.keys = [{ key, value }, ...node.keys.filter((pair) => pair.key !== key)].slice(0, 12);
      }
    }
  }

  #set(node: FakeNode, state: NodeState): Promise<void> {
    node.state = state;
    node.sinceMs = this.#atMs;
    this.emit(1, node.id, state, `is ${state} now`);
    this.publish();
    return Promise.resolve();
  }

  #find(id: number): FakeNode {
    return defined(
      this.#nodes.find((node) => node.id === id),
      `node ${id}`,
    );
  }

  /** Waits for `changing`, and then throws if the test has set a failure. */
  async #change(): Promise<void> {
    await this.changing;
    const { failure } = this;
    this.failure = undefined;
    if (failure !== undefined) throw failure;
  }

  #newNode(id: number): FakeNode {
    return {
      id,
      memberRole: 'voter',
      state: 'running',
      sinceMs: 0,
      isIsolated: false,
      group: 'A',
      log: [],
      commit: 0,
      term: this.#term,
      keys: [],
      engine: undefined,
      storage: 'ok',
    };
  }

  #nodeHandle(node: FakeNode): ClusterNode {
    const call = (name: string, state: NodeState): Promise<void> => {
      this.calls.push(`${name} ${node.id}`);
      const { failure } = this;
      this.failure = undefined;
      return failure === undefined ? this.#set(node, state) : Promise.reject(failure);
    };
    return {
      id: node.id,
      get state() {
        return node.state;
      },
      isWiped: false,
      client: `127.0.0.1:${9000 + node.id}`,
      crash: () => call('crash', 'crashed'),
      restart: () => call('restart', 'running'),
      freeze: () => void call('freeze', 'frozen'),
      thaw: () => void call('thaw', 'running'),
      wipe: () => call('wipe', 'crashed'),
      setDisk: (state) => void this.calls.push(`disk ${node.id} ${state}`),
      setClock: (state) => void this.calls.push(`clock ${node.id} ${state}`),
      compact: async () => {
        this.calls.push(`compact ${node.id}`);
        await this.#change();
        return node.commit;
      },
    };
  }

  #linksFrom(from: FakeNode): readonly LinkView[] {
    return this.#nodes.flatMap((to) => {
      const link = this.#links.find((each) => each.from === from.id && each.to === to.id);
      const isApart = from !== to && (from.isIsolated || to.isIsolated || from.group !== to.group);
      if (isApart) return [{ loss: 0, delayMs: 0, ...link, from: from.id, to: to.id, blocked: true }];
      return link === undefined ? [] : [link];
    });
  }

  #nodeView(node: FakeNode): NodeView {
    return {
      id: node.id,
      memberRole: node.memberRole,
      state: node.state,
      reason: node.state === 'crashed' ? 'crashed by the user: memory gone, disk stays' : '',
      stateMs: this.#atMs - node.sinceMs,
      hardware: { disk: 'healthy', clock: 'normal' },
      threadId: undefined,
      client: `127.0.0.1:${9000 + node.id}`,
      isIsolated: node.isIsolated,
      group: node.group,
      status: this.#status(node),
    };
  }

  #status(node: FakeNode): Required<NodeStatus> {
    const isLeader = node.id === this.#leader && node.state === 'running';
    const totalMs = isLeader ? HEARTBEAT_MS : ELECTION_MS + 17 * node.id;
    const { term, commit, log } = node;
    const vote = term === this.#term ? this.#leader : 1;
    return {
      ...STATUS,
      raft: {
        ...STATUS.raft,
        id: node.id,
        votes: [],
        role: isLeader ? 'leader' : 'follower',
        term,
        vote,
        leader: vote,
        commit,
        applied: commit,
        first: 1,
        last: { index: log.length, term: log.at(-1)?.term ?? 0 },
        durable: log.length,
        peers: isLeader
          ? this.#nodes
              .filter((other) => other.id !== node.id)
              .map((other) => ({
                id: other.id,
                mode: other.state === 'running' ? 'replicate' : 'probe',
                match: Math.min(other.log.length, log.length),
                next: Math.min(other.log.length, log.length) + 1,
              }))
          : [],
        transferTo: isLeader ? this.transferTo : 0,
      },
      members: this.#nodes.flatMap(({ id, memberRole }) =>
        memberRole === 'none' ? [] : [{ id, role: memberRole, address: '', client: '' }],
      ),
      keys: node.keys.length,
      walBytes: 512 + 61 * log.length,
      snapshotIndex: 0,
      storage: node.storage,
      problems: node.id === 1 ? this.problems : [],
      revision: 1 + log.length,
      compactedRevision: 0,
      engine: node.engine ?? { kind: 'memory', versions: log.length, bytes: 61 * log.length },
      local: {
        failure: undefined,
        timerTotalMs: totalMs,
        terms: [],
        log: log.slice(-16),
        recentKeys: node.keys,
      },
    };
  }
}
