/**
 * Handshakes with peers. Before any other message, a peer must prove that it belongs to the same cluster, uses the same engine,
 * and still has the newest state of its own data directory. A member on a wiped directory, or on an old copy, has lost its votes
 * and acknowledgements. If it counted under its old identity, committed entries could be lost, so it is rejected until it is
 * removed and added again.
 *
 * Non-members are accepted too. Such a node may be waiting to be added, or may be the leader of a newer configuration that this
 * node has not received yet (§6: servers accept entries from a leader that is not in their configuration). The Raft core counts
 * only members.
 */
import type { EngineKind, EnvelopeOf, BootId } from '../net/protocol.ts';
import type { LogIndex, NodeId } from '../raft/entry.ts';
import { type Config, bootstrapConfig, isVoter, listMembers } from '../raft/membership.ts';
import { majority } from '../raft/quorum.ts';
import { defined } from '../lib/assert.ts';
import type { FileSystem } from '../storage/fs.ts';
import { SAFETY_HOOKS, type SafetyHooks } from './safety-hooks.ts';
import type { NodeOptions } from './env.ts';
import { BootIds } from './boot-ids.ts';
import { PeerStore } from './peer-store.ts';

type Hello = EnvelopeOf<'hello'>;
type Rejection = EnvelopeOf<'refusal'>;

/** The maximum number of non-members that are tracked. A new one replaces the oldest. */
const NON_MEMBERS_MAX = 64;
/** Hellos to a peer that does not respond back off from the heartbeat interval up to this interval. */
const HELLO_MS_MAX = 200;
/** The interval between hellos to a peer that is rejected, or that skips the handshake. */
const REJECTED_HELLO_MS = 1000;
/** The maximum number of unanswered hellos to a non-member. After that, the non-member must begin the handshake itself. */
const HELLO_ATTEMPTS_MAX = 16;
/** The remedy when a node that was started with `--join` seems to belong to another cluster. */
const JOIN_REMEDY =
  'a node that joins needs an empty directory, an --id of its own, and --peers with the addresses of all initial members';

/** A duplicate process that has not connected for this long is assumed to be gone. */
const DUPLICATE_TIMEOUT_MS = 10_000;

interface Peer {
  /** The log index at which the peer was added. It is 0 for an initial member, and undefined for a non-member. */
  readonly since: LogIndex | undefined;
  /** Whether the peer's hello was accepted. */
  isKnown: boolean;
  /** Whether the peer has accepted this node's hello. */
  hasAcceptedOurHello: boolean;
  /** Whether the peer has accepted a hello since this node last started, perhaps on an earlier connection. */
  knowsThisBoot: boolean;
  /** The peer's last accepted hello, perhaps from an earlier connection. */
  hello: Hello | undefined;
  /** Counts the connections to this peer. */
  connection: number;
  /** The time at which the next hello is due if the handshake is incomplete, and the interval after that. */
  helloMs: number;
  helloAfterMs: number;
  tries: number;
  /** The reason why this node rejects the peer. It is empty if the peer is not rejected. */
  rejectReason: string;
  /** The last `rejectReason` that was logged. Each reason is logged once, however often the connection breaks. */
  loggedRejectReason: string;
  /** The message with which the peer has rejected this node. */
  refusal: Rejection | undefined;
  /** The last logged reason with which the peer has rejected this node. */
  loggedRejection: string;
  /** The reason that the peer reported when it stopped permanently. It is empty while the peer works. */
  alarm: string;
  /** The time at which a duplicate process last connected as this peer. */
  duplicateMs: number;
}

export interface HelloResult {
  /** The rejection to send, or undefined if nothing is wrong. */
  readonly refusal: Rejection | undefined;
  /**
   * Whether the peer's messages are accepted. A removed member is accepted, but also gets a rejection that reports its removal.
   */
  readonly isAccepted: boolean;
  /** Whether the rejection is new, and should be logged. */
  readonly isNew: boolean;
}

export interface HandshakeOptions extends Pick<
  NodeOptions,
  'id' | 'voters' | 'addresses' | 'cluster' | 'incarnation' | 'directory'
> {
  readonly fs: FileSystem;
  /** Returns the storage engine, which is known only once the directory is open. */
  readonly engine: () => EngineKind;
  /** See `Replica.run`. */
  readonly run: number;
  readonly heartbeatMs: number;
  readonly safetyHooks?: Pick<SafetyHooks, 'isSameDirectory' | 'remembers'>;
}

export class Handshakes {
  readonly #options: HandshakeOptions;
  readonly #safetyHooks: Pick<SafetyHooks, 'isSameDirectory' | 'remembers'>;
  readonly #peerStore: PeerStore;
  readonly bootIds: Readonly<BootIds>;
  readonly #peers: Map<NodeId, Peer> = new Map();
  #config: Config = bootstrapConfig([]);
  #configIndex: LogIndex = 0;
  #isCommitted = false;
  #since: LogIndex = 0;

  /** There are no peers until {@link setConfig} is called. Throws if `peers.json` cannot be read or created. */
  constructor(options: HandshakeOptions) {
    this.#options = options;
    this.#safetyHooks = options.safetyHooks ?? SAFETY_HOOKS;
    this.#peerStore = new PeerStore(options.fs, options.directory, options.voters);
    this.bootIds = new BootIds(options.fs, options.directory, options.run);
  }

  /** The initial voters of the cluster. The list is empty on a node that was added later. */
  get founders(): readonly NodeId[] {
    return this.#peerStore.founders;
  }

  /** The other members, as recorded when a node last ran on this directory. */
  get knownPeers(): readonly NodeId[] {
    const { founders, recordedPeers } = this.#peerStore;
    return [...founders, ...recordedPeers].filter((id) => id !== this.#options.id);
  }

  /**
   * Sets the peers to the members of a configuration. A removed member stays a peer until its removal is committed.
   *
   * @param before the previous configuration, if the new one is not committed. This node keeps its identity as a member until its
   * own removal is committed, because the others may need its log (thesis §4.2.2).
   */
  setConfig(config: Config, index: LogIndex, isCommitted: boolean, before: Config = config): void {
    const { id: self } = this.#options;
    this.#since = config.since.get(self) ?? before.since.get(self) ?? 0;
    this.#config = config;
    this.#configIndex = index;
    this.#isCommitted = isCommitted;
    const members = listMembers(config).filter((id) => id !== this.#options.id);
    for (const id of members) {
      const since = config.since.get(id) ?? 0;
      // A node that was removed and added again is a new member, and late messages from the old one must not count (openraft,
      // cecb5de8).
      if (this.#peers.get(id)?.since !== since) this.#resetPeer(id, since);
    }
    if (!isCommitted) return;
    this.#peerStore.keepOnly(members);
    for (const [id, peer] of this.#peers)
      if (peer.since !== undefined && !members.includes(id)) this.#resetPeer(id, undefined);
  }

  /** All other members, including those whose removal is not committed yet. */
  get members(): readonly NodeId[] {
    return [...this.#peers].filter(([, peer]) => peer.since !== undefined).map(([id]) => id);
  }

  /** Restarts the handshake after a peer has connected or reconnected. The peer does the same. */
  onConnected(id: NodeId): void {
    if (id === this.#options.id) return;
    this.#resetPeer(id, this.#peers.get(id)?.since).connection += 1;
  }

  /** Handles a message from a node without a handshake. That node may consider an earlier handshake still valid. */
  onSkippedHandshake(id: NodeId, nowMs: number): void {
    if (id === this.#options.id) return;
    const peer = this.#peers.get(id) ?? this.#resetPeer(id, undefined);
    if (peer.tries < HELLO_ATTEMPTS_MAX) return;
    peer.tries = HELLO_ATTEMPTS_MAX - 1;
    peer.helloMs = nowMs + REJECTED_HELLO_MS;
  }

  /** Returns whether the handshake with a peer is complete on both sides. */
  isListening(id: NodeId): boolean {
    const peer = this.#peers.get(id);
    return peer !== undefined && peer.isKnown && peer.hasAcceptedOurHello;
  }

  get listeners(): readonly NodeId[] {
    return [...this.#peers.keys()].filter((id) => this.isListening(id));
  }

  /** Returns the number of the current connection to this peer. */
  getConnectionNumber(id: NodeId): number {
    return this.#peers.get(id)?.connection ?? 0;
  }

  /** Returns whether messages from this peer are accepted. */
  isKnown(id: NodeId): boolean {
    return this.#peers.get(id)?.isKnown ?? false;
  }

  /**
   * Returns whether the peer has accepted a hello with this node's current boot id. Only then may the two vote for each other. A
   * late hello from an earlier boot may describe a directory that is gone, and the new directory does not contain the votes of
   * the old one (§5.2).
   */
  knowsThisBoot(id: NodeId): boolean {
    return this.#peers.get(id)?.knowsThisBoot ?? false;
  }

  /** Returns the last accepted hello of a node, which need not be a member yet, or undefined if there is none. */
  getHello(id: NodeId): Hello | undefined {
    return this.#peers.get(id)?.hello;
  }

  /** The time at which the next hello is due, or Infinity if none is. */
  get deadlineMs(): number {
    let deadlineMs = Infinity;
    for (const peer of this.#peers.values())
      if (needsHello(peer)) deadlineMs = Math.min(deadlineMs, peer.helloMs);
    return deadlineMs;
  }

  /** Returns the peers that need a hello now, and schedules their next one. Hellos are resent until the peer responds. */
  takeDuePeers(nowMs: number): readonly NodeId[] {
    const duePeers: NodeId[] = [];
    for (const [id, peer] of this.#peers) {
      if (!needsHello(peer) || peer.helloMs > nowMs) continue;
      duePeers.push(id);
      peer.helloMs = nowMs + (peer.rejectReason === '' ? peer.helloAfterMs : REJECTED_HELLO_MS);
      peer.helloAfterMs = Math.min(2 * peer.helloAfterMs, HELLO_MS_MAX);
      peer.tries += 1;
    }
    return duePeers;
  }

  hello(id: NodeId, client: string): Hello {
    const peer = this.#peers.get(id);
    return {
      kind: 'hello',
      cluster: this.#options.cluster,
      founders: this.founders,
      incarnation: this.#options.incarnation,
      lives: this.bootIds.all,
      since: this.#since,
      client,
      address: this.#options.addresses?.get(this.#options.id) ?? '',
      engine: this.#options.engine(),
      greeted: peer?.isKnown === true && peer.hello !== undefined ? getCurrentBootId(peer.hello).run : 0,
      settled: peer?.hasAcceptedOurHello ?? false,
      yours: peer?.since ?? (this.#isCommitted ? this.#configIndex : 0),
    };
  }

  /** Returns one sentence for each current problem between this node and others. */
  listProblems(nowMs: number): readonly string[] {
    const peerProblems = [...this.#peers].flatMap(([id, { alarm, duplicateMs }]) => [
      ...this.#describeRejections(id),
      ...(alarm === '' ? [] : [`n${id} has stopped: ${alarm}`]),
      ...(nowMs - duplicateMs < DUPLICATE_TIMEOUT_MS
        ? [`It refuses a second n${id}: ${describeDuplicate(id)}`]
        : []),
    ]);
    return [...this.#describeMajorityLoss(), ...peerProblems];
  }

  /** Reports a problem if so many voters have lost their data that no majority is left to remove them and add them again. */
  #describeMajorityLoss(): readonly string[] {
    const { voters } = this.#config;
    const lost = voters.filter((id) => this.getRejectReason(id) === this.#describeWiped(id));
    if (lost.length === 0 || voters.length - lost.length >= majority(voters.length)) return [];
    return [
      `Too many voters have lost their data, so members cannot be changed: start ${formatNodeNames(lost)} on their old directories; if ` +
        `those are lost, start a new cluster from a backup, or from the keys that "oxide-kv inspect DIR --keys ''" finds in the directory of this node`,
    ];
  }

  /**
   * The reason why a member rejects this node or is rejected by it, or undefined if there is no rejection. A node that knows no
   * members yet considers all peers.
   */
  get peerRejection(): string | undefined {
    const { members } = this;
    return (members.length === 0 ? [...this.#peers.keys()] : members).flatMap((id) =>
      this.#describeRejections(id),
    )[0];
  }

  /** Returns one sentence for each rejection between this node and a peer, in either direction. */
  #describeRejections(id: NodeId): readonly string[] {
    const rejection = this.#peers.get(id)?.refusal;
    const why = this.getRejectReason(id);
    const isRejected = rejection !== undefined && rejection.index >= this.#configIndex;
    return [
      ...(why === undefined ? [] : [`It refuses n${id}: ${why}`]),
      ...(isRejected ? [formatRejection(id, rejection)] : []),
    ];
  }

  /** Returns the reason why this node rejects a peer, or undefined if it does not. */
  getRejectReason(id: NodeId): string | undefined {
    const { isKnown, rejectReason = '' } = this.#peers.get(id) ?? {};
    // An accepted peer with a rejection is a removed member, which is not a problem.
    return rejectReason === '' || isKnown === true ? undefined : rejectReason;
  }

  /** Handles a hello. @throws StorageError if the peer's directory cannot be recorded, in which case the peer is not accepted */
  receive(from: NodeId, hello: Hello): HelloResult {
    const peer = this.#peers.get(from) ?? this.#resetPeer(from, undefined);
    // A late hello from an earlier boot of the peer is ignored.
    if (peer.isKnown && this.#isOutdated(from, peer, hello))
      return { refusal: undefined, isAccepted: false, isNew: false };
    const rejectionReason = this.#checkHello(from, peer, hello);
    const isAccepted = rejectionReason === undefined;
    peer.isKnown = isAccepted;
    if (isAccepted) {
      peer.hasAcceptedOurHello = hello.greeted === this.#options.run;
      peer.knowsThisBoot ||= peer.hasAcceptedOurHello;
      if (peer.hasAcceptedOurHello && peer.refusal === undefined) peer.loggedRejection = '';
      peer.hello = hello;
    }
    const why = rejectionReason ?? this.#describeRemoval(from, peer, hello);
    const isNew = why !== undefined && why !== peer.loggedRejectReason;
    peer.rejectReason = why ?? '';
    peer.loggedRejectReason = peer.rejectReason;
    const rejection = why === undefined ? undefined : this.#createRejection(why, getCurrentBootId(hello).run);
    return { refusal: rejection, isAccepted, isNew };
  }

  /** Records that a peer has stopped permanently. Returns false if this was already known. */
  recordAlarm(from: NodeId, why: string): boolean {
    const peer = this.#peers.get(from);
    if (peer === undefined || peer.alarm === why) return false;
    peer.alarm = why;
    return true;
  }

  /**
   * Creates the rejection for a duplicate process that connects as a live peer, and tells whether the rejection should be logged.
   */
  rejectDuplicate(
    id: NodeId,
    run: number,
    nowMs: number,
  ): { readonly refusal: Rejection; readonly isNew: boolean } {
    const peer = this.#peers.get(id) ?? this.#resetPeer(id, undefined);
    const isNew = nowMs - peer.duplicateMs > DUPLICATE_TIMEOUT_MS;
    peer.duplicateMs = nowMs;
    return { refusal: this.#createRejection(describeDuplicate(id), run), isNew };
  }

  /** Records that a peer rejects this node. Returns true if the rejection is new and not outdated. */
  recordRejection(from: NodeId, rejection: Rejection): boolean {
    const peer = this.#peers.get(from);
    const isCurrent = rejection.run === this.#options.run && rejection.index >= this.#configIndex;
    if (peer === undefined || !isCurrent) return false;
    const isNew = peer.loggedRejection !== rejection.why;
    peer.refusal = rejection;
    peer.loggedRejection = rejection.why;
    return isNew;
  }

  /**
   * Whether a member rejects this node, because this node was removed or has lost its directory. Such a node lacks committed
   * entries and cannot win an election, so it does not start one, which would only disrupt the others (thesis §4.2.3).
   */
  get isRejected(): boolean {
    return this.rejection !== undefined;
  }

  /** A sentence that says which peer rejects this node and why, or undefined if none does. Only accepted peers count. */
  get rejection(): string | undefined {
    for (const [id, { isKnown, refusal }] of this.#peers)
      if (isKnown && refusal !== undefined && refusal.index >= this.#configIndex)
        return formatRejection(id, refusal);
    return undefined;
  }

  /** Returns the reason to reject a hello, if there is one. Records the directory with which a member first connects. */
  #checkHello(from: NodeId, peer: Peer, hello: Hello): string | undefined {
    const { cluster, id } = this.#options;
    if (from === id) return `n${from} is this node`;
    const { founders } = this;
    if (hello.cluster !== cluster) {
      const isEitherJoining = [hello, { founders, since: this.#since }].some(isWaitingToJoin);
      const remedy = isEitherJoining ? `; ${JOIN_REMEDY}` : '';
      return `n${from} belongs to another cluster: to "${hello.cluster}", not to "${cluster}"${remedy}`;
    }
    const hasOtherInitialMembers =
      founders.length > 0 && hello.founders.length > 0 && !isEqual(founders, hello.founders);
    if (hasOtherInitialMembers)
      return `n${from} was started as one of ${formatNodeNames(hello.founders)}, but this cluster began with ${formatNodeNames(founders)}`;
    // Sooner or later, one of the two nodes would need a snapshot from the other, and could not read it.
    if (hello.engine !== this.#options.engine()) return this.#describeWrongEngine(from, hello);
    // The peer is a non-member, or it was added again and this node does not know that yet. Its directory is recorded later.
    if (peer.since === undefined || hello.since > peer.since) return undefined;
    const { incarnation } = hello;
    const bootId = getCurrentBootId(hello);
    const presentedDirectory = { since: peer.since, incarnation, ...bootId };
    const known = this.#peerStore.getDirectory(from, peer.since);
    // Every voter has recorded on disk that it is an initial member or was added, so a wiped one is recognized even on its first
    // connection.
    const isWiped = peer.since === 0 ? !hello.founders.includes(from) : hello.since < peer.since;
    if (known === undefined && isWiped && isVoter(this.#config, from)) return this.#describeWiped(from);
    // The hello may describe the directory from before the member was replaced, because the hello is late or the old node is back
    // with all its data. That directory is accepted but not recorded, since the new one may still come. A new directory has
    // neither `since` nor `founders`.
    const isOld = hello.since < peer.since && (hello.since > 0 || hello.founders.length > 0);
    if (known === undefined && isOld) return undefined;
    if (known === undefined) this.#peerStore.record(from, presentedDirectory);
    else if (!this.#safetyHooks.isSameDirectory(known.incarnation, incarnation))
      return this.#describeWiped(from);
    else if (this.#isOutdated(from, peer, hello)) return this.#describeOutdated(from);
    else if (known.run !== bootId.run || known.age !== bootId.age)
      this.#peerStore.updateBootId(from, presentedDirectory);
    if (known?.run !== bootId.run) peer.alarm = '';
    return undefined;
  }

  /** Explains why a node with another engine is rejected. The node that is not a voter yet is told to change its engine. */
  #describeWrongEngine(from: NodeId, { engine }: Hello): string {
    const { id, engine: ownEngine } = this.#options;
    const own = ownEngine();
    const [nodeToRestart, requiredEngine] = isVoter(this.#config, id) ? [from, own] : [id, engine];
    return `n${from} uses the storage engine "${engine}", but n${id} uses "${own}": start n${nodeToRestart} with --engine ${requiredEngine} on an empty directory`;
  }

  #describeWiped(id: NodeId): string {
    return `n${id} is on a new data directory, so it has lost its votes and acknowledgements: ${this.#describeRemedy(id)}`;
  }

  /** Returns whether a hello comes from an old copy of the peer's directory, which lacks its newest boot id. */
  #isOutdated(from: NodeId, { since }: Peer, { incarnation, lives }: Hello): boolean {
    const known = since === undefined ? undefined : this.#peerStore.getDirectory(from, since);
    return known?.incarnation === incarnation && !this.#safetyHooks.remembers(lives, known);
  }

  #describeOutdated(id: NodeId): string {
    return (
      `n${id} runs on an old copy of its data directory, or twice. An old copy lacks its latest votes and acknowledgements: ` +
      `stop it, and if there is no newer one, ${this.#describeRemedy(id)}`
    );
  }

  #describeRemedy(id: NodeId): string {
    const known = this.#config.addresses.get(id) ?? '';
    const address = known === '' ? 'ADDR' : known;
    const add = `oxide-kv member add ${id} ${address}`;
    return `remove n${id} and add it again, with "oxide-kv member remove ${id}" and "${add}"`;
  }

  /** Returns the notice for a member that was removed, or undefined for any other node. */
  #describeRemoval(from: NodeId, peer: Peer, hello: Hello): string | undefined {
    const wasMember = hello.since > 0 || hello.founders.includes(from);
    if (!this.#isCommitted || peer.since !== undefined || !wasMember || hello.since > this.#configIndex)
      return undefined;
    return this.#config.voters.length === 0 ? undefined : `n${from} is no longer a member of this cluster`;
  }

  #createRejection(why: string, run: number): Rejection {
    return { kind: 'refusal', why, index: this.#configIndex, run };
  }

  /** Restarts the handshake with a peer. `since` is the index at which it was added, or undefined for a non-member. */
  #resetPeer(id: NodeId, since: LogIndex | undefined): Peer {
    const before = this.#peers.get(id);
    const peer: Peer = {
      since,
      isKnown: false,
      hasAcceptedOurHello: false,
      knowsThisBoot: before?.knowsThisBoot ?? false,
      hello: before?.hello,
      connection: before?.connection ?? 0,
      helloMs: -Infinity,
      helloAfterMs: this.#options.heartbeatMs,
      tries: 0,
      rejectReason: '',
      loggedRejectReason: before?.loggedRejectReason ?? '',
      refusal: undefined,
      loggedRejection: before?.loggedRejection ?? '',
      alarm: before?.alarm ?? '',
      duplicateMs: before?.duplicateMs ?? -Infinity,
    };
    this.#peers.delete(id);
    this.#peers.set(id, peer);
    if (since !== undefined) return peer;
    const nonMembers = [...this.#peers].filter(([, each]) => each.since === undefined);
    const [oldest] = nonMembers;
    if (nonMembers.length > NON_MEMBERS_MAX && oldest !== undefined) this.#peers.delete(oldest[0]);
    return peer;
  }
}

function getCurrentBootId({ lives }: Hello): BootId {
  return defined(lives.at(-1), 'current boot id');
}

/** Returns whether a node was started to join a cluster, and has not been added yet. */
function isWaitingToJoin({ founders, since }: Pick<Hello, 'founders' | 'since'>): boolean {
  return founders.length === 0 && since === 0;
}

function formatRejection(id: NodeId, { why }: Rejection): string {
  return `It is refused by n${id}: ${why}`;
}

function describeDuplicate(id: NodeId): string {
  return `n${id} runs twice: stop the one on a copy of the data directory, or give it an id of its own`;
}

function needsHello({ isKnown, hasAcceptedOurHello, since, tries }: Peer): boolean {
  return (!isKnown || !hasAcceptedOurHello) && (since !== undefined || tries < HELLO_ATTEMPTS_MAX);
}

function isEqual(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  return a.length === b.length && a.every((id, i) => id === b[i]);
}

function formatNodeNames(ids: readonly NodeId[]): string {
  return ids.map((id) => `n${id}`).join(' ');
}
