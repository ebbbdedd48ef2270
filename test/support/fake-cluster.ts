/**
 * A `ClusterHandle` without real nodes, whose views are hard-coded. It imitates crashes, restarts, freezes, link faults and
 * writes well enough for UI tests. It is deterministic, and its time moves only when `advance` is called.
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
import type { ClusterViewWithTime } from '../../src/sim/time-travel/view.ts';
import { at, defined } from '../../src/lib/assert.ts';
import { OxideError } from '../../src/lib/errors.ts';
import { STATUS } from '../server/fake-service.ts';

const HEARTBEAT_MS = 50;
const ELECTION_MS = 300;

/** The statistics of a busy LSM tree. */
export const LSM_STATS: Extract<EngineStats, { readonly kind: 'lsm' }> = {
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
  stateChangedAtMs: number;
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
  /** When this is set, the next client request or cluster operation fails with this error. */
  nextFailure: Error | undefined;
  /** The target of the leadership transfer that the leader reports. */
  transferTo = 0;
  /** The problems that node 1 reports. */
  problems: readonly string[] = [];
  /** Membership changes and leadership transfers wait for this promise. */
  changeBarrier: Promise<void> = Promise.resolve();
  #nodes: FakeNode[];
  #links: LinkView[] = [];
  readonly #eventListeners = new Set<(event: ClusterEvent) => void>();
  readonly #viewListeners = new Set<(view: ClusterViewWithTime) => void>();
  readonly #events: ClusterEvent[] = [];
  #nowMs = 12_480;
  #leader = 3;
  #term = 4;

  constructor(nodeCount: number) {
    this.#leader = Math.min(3, nodeCount);
    this.#nodes = Array.from({ length: nodeCount }, (_, i) => this.#createNode(i + 1));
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
    for (let elapsedMs = 0; elapsedMs < ms; elapsedMs += 100) {
      this.#nowMs += Math.min(100, ms - elapsedMs);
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
      atMs: this.#nowMs,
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

  /**
   * Sets up the state that the golden files of the UI show. Node 1 has a diverged log, and node 2 is behind. With five nodes, node 4 is
   * frozen and node 5 has crashed.
   */
  setUpGoldenScene(): void {
    const getNode = (id: number): FakeNode => at(this.#nodes, id - 1);
    getNode(1).keys = [
      { key: 'y', value: '2' },
      { key: 'x', value: '5' },
    ];
    getNode(1).log = getNode(1).log.slice(0, 6).concat({ index: 7, term: 3, summary: 'q=1' });
    getNode(1).commit = 6;
    getNode(1).term = 3;
    getNode(2).log = getNode(2).log.slice(0, 7);
    getNode(2).commit = 6;
    if (this.#nodes.length >= 5) {
      getNode(5).state = 'crashed';
      getNode(5).log = getNode(5).log.slice(0, 7);
      getNode(5).commit = 7;
      getNode(4).state = 'frozen';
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
    return this.#nodes.map((node) => this.#createNodeHandle(node));
  }

  view(): ClusterViewWithTime {
    const memberRoles = this.#nodes.map(({ memberRole }) => memberRole);
    const voterCount = memberRoles.filter((memberRole) => memberRole === 'voter' || memberRole === 'joining').length;
    return {
      atMs: this.#nowMs,
      nodes: this.#nodes.map((node) => this.#createNodeView(node)),
      links: this.#nodes.flatMap((from) => this.#listLinksFrom(from)),
      leader: this.#leader,
      term: this.#term,
      isJoint: memberRoles.some((memberRole) => memberRole === 'joining' || memberRole === 'leaving'),
      quorum: Math.floor(voterCount / 2) + 1,
      runningCount: this.#nodes.filter((node) => node.state === 'running').length,
    };
  }

  node(id: number): ClusterNode {
    return this.#createNodeHandle(this.#getNode(id));
  }

  /** Sets the engine statistics and the disk state that a node reports. */
  setStorage(id: number, engine: EngineStats, storage: NodeStatus['storage'] = 'ok'): void {
    const node = this.#getNode(id);
    node.engine = engine;
    node.storage = storage;
    this.publish();
  }

  setMemberRole(id: number, memberRole: NodeMemberRole): void {
    this.#getNode(id).memberRole = memberRole;
    this.publish();
  }

  async addNode({ learner = false }: AddNodeOptions = {}): Promise<ClusterNode> {
    const id = 1 + Math.max(...this.#nodes.map((node) => node.id));
    this.calls.push(`${learner ? 'learner' : 'add'} ${id}`);
    this.#nodes = [...this.#nodes, { ...this.#createNode(id), memberRole: 'none' }];
    this.emit(0, id, 'add', 'starts, and waits to be added');
    this.publish();
    await this.#awaitChange();
    this.setMemberRole(id, learner ? 'learner' : 'voter');
    return this.node(id);
  }

  async removeNode(id: number): Promise<void> {
    this.calls.push(`remove ${id}`);
    await this.#awaitChange();
    this.#nodes = this.#nodes.filter((node) => node.id !== id);
    if (this.#leader === id) this.#leader = at(this.#nodes, 0).id;
    this.publish();
  }

  async replaceNode(id: number): Promise<ClusterNode> {
    const addedNode = await this.addNode();
    await this.removeNode(id);
    return addedNode;
  }

  async promoteNode(id: number): Promise<void> {
    this.calls.push(`promote ${id}`);
    await this.#awaitChange();
    this.setMemberRole(id, 'voter');
  }

  async transferLeader(to = this.#leader): Promise<ClusterNode> {
    this.calls.push(`transfer ${to}`);
    await this.#awaitChange();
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
      for (const id of group) this.#getNode(id).group = String.fromCharCode(65 + i);
    }
  }

  isolate(id: number): void {
    this.calls.push(`isolate ${id}`);
    this.#getNode(id).isIsolated = true;
  }

  rejoin(id: number): void {
    this.calls.push(`rejoin ${id}`);
    this.#getNode(id).isIsolated = false;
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
      const { nextFailure } = this;
      this.nextFailure = undefined;
      return nextFailure === undefined ? Promise.resolve(value) : Promise.reject(nextFailure);
    };
    const read = (key: Data): string | undefined =>
      this.#getNode(this.#leader).keys.find((pair) => pair.key === String(key))?.value;
    const write = (key: Data, value: Data): Promise<WriteResult> => {
      if (this.nextFailure === undefined) this.write(String(key), String(value));
      const index = this.#getNode(this.#leader).log.length;
      return respond(`set ${String(key)} ${String(value)}`, { revision: index + 1, index });
    };
    return {
      write,
      set: async (key, value) => (await write(key, value)).revision,
      get: () => Promise.reject(new OxideError('closed', 'Not implemented by FakeCluster')),
      read: (key) => {
        const revision = this.#getNode(this.#leader).log.length + 1;
        return respond(`get ${String(key)}`, {
          value: read(key),
          revision,
          modRevision: revision,
          confirmedBy: 'index' as const,
        });
      },
      getText: (key) => respond(`get ${String(key)}`, read(key)),
      delete: (key) => respond(`delete ${String(key)}`, read(key) !== undefined),
      clear: () => Promise.reject(new OxideError('closed', 'Not implemented by FakeCluster')),
      scan: () => new PagedScan(async function* none() {}),
      cas: (key, expected) => respond(`cas ${String(key)}`, read(key) === String(expected)),
      async *watch() {},
      transaction: () => Promise.reject(new OxideError('closed', 'Not implemented by FakeCluster')),
      increment: () => Promise.reject(new OxideError('closed', 'Not implemented by FakeCluster')),
      lock: () => Promise.reject(new OxideError('closed', 'Not implemented by FakeCluster')),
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

  onView(listener: (view: ClusterViewWithTime) => void): () => void {
    this.#viewListeners.add(listener);
    return () => void this.#viewListeners.delete(listener);
  }

  stop(): Promise<void> {
    return Promise.resolve();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /**
   * Appends an entry on all running nodes and commits it. With `nodeLimit`, only that many nodes get the entry, starting with the
   * leader, and it stays uncommitted.
   */
  #append(term: number, summary: string, nodeLimit = Infinity): void {
    let count = 0;
    const leaderFirstNodes = this.#nodes.toSorted(
      (a, b) => Number(b.id === this.#leader) - Number(a.id === this.#leader),
    );
    for (const node of leaderFirstNodes) {
      if (node.state !== 'running' || count >= nodeLimit) continue;
      count += 1;
      node.log = [...node.log, { index: node.log.length + 1, term, summary }];
      if (nodeLimit === Infinity) node.commit = node.log.length;
      const [key = '', value] = summary.split('=');
      if (value !== undefined && nodeLimit === Infinity) {
        node.keys = [{ key, value }, ...node.keys.filter((pair) => pair.key !== key)].slice(0, 12);
      }
    }
  }

  #setState(node: FakeNode, state: NodeState): Promise<void> {
    node.state = state;
    node.stateChangedAtMs = this.#nowMs;
    this.emit(1, node.id, state, `is ${state} now`);
    this.publish();
    return Promise.resolve();
  }

  #getNode(id: number): FakeNode {
    return defined(
      this.#nodes.find((node) => node.id === id),
      `node ${id}`,
    );
  }

  /** Waits for `changeBarrier`, and then throws if the test has set `nextFailure`. */
  async #awaitChange(): Promise<void> {
    await this.changeBarrier;
    const { nextFailure } = this;
    this.nextFailure = undefined;
    if (nextFailure !== undefined) throw nextFailure;
  }

  #createNode(id: number): FakeNode {
    return {
      id,
      memberRole: 'voter',
      state: 'running',
      stateChangedAtMs: 0,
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

  #createNodeHandle(node: FakeNode): ClusterNode {
    const changeState = (name: string, state: NodeState): Promise<void> => {
      this.calls.push(`${name} ${node.id}`);
      const { nextFailure } = this;
      this.nextFailure = undefined;
      return nextFailure === undefined ? this.#setState(node, state) : Promise.reject(nextFailure);
    };
    return {
      id: node.id,
      get state() {
        return node.state;
      },
      isWiped: false,
      client: `127.0.0.1:${9000 + node.id}`,
      crash: () => changeState('crash', 'crashed'),
      restart: () => changeState('restart', 'running'),
      freeze: () => void changeState('freeze', 'frozen'),
      thaw: () => void changeState('thaw', 'running'),
      wipe: () => changeState('wipe', 'crashed'),
      setDisk: (state) => void this.calls.push(`disk ${node.id} ${state}`),
      setClock: (state) => void this.calls.push(`clock ${node.id} ${state}`),
      compact: async () => {
        this.calls.push(`compact ${node.id}`);
        await this.#awaitChange();
        return node.commit;
      },
    };
  }

  #listLinksFrom(from: FakeNode): readonly LinkView[] {
    return this.#nodes.flatMap((to) => {
      const link = this.#links.find((each) => each.from === from.id && each.to === to.id);
      const isPartitioned = from !== to && (from.isIsolated || to.isIsolated || from.group !== to.group);
      if (isPartitioned) return [{ loss: 0, delayMs: 0, ...link, from: from.id, to: to.id, blocked: true }];
      return link === undefined ? [] : [link];
    });
  }

  #createNodeView(node: FakeNode): NodeView {
    return {
      id: node.id,
      memberRole: node.memberRole,
      state: node.state,
      reason: node.state === 'crashed' ? 'crashed by the user: memory gone, disk stays' : '',
      stateMs: this.#nowMs - node.stateChangedAtMs,
      hardware: { disk: 'healthy', clock: 'normal' },
      threadId: undefined,
      client: `127.0.0.1:${9000 + node.id}`,
      isIsolated: node.isIsolated,
      group: node.group,
      status: this.#createStatus(node),
    };
  }

  #createStatus(node: FakeNode): Required<NodeStatus> {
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
        isRefused: false,
        committedConfig: STATUS.raft.config,
        silentPeers: [],
        timerTotalMs: totalMs,
        terms: [],
        log: log.slice(-16),
        waitingReads: [],
      },
    };
  }
}
