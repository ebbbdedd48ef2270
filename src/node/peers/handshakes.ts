/**
 * Handshakes with peers. Before any other message, a peer must prove that it belongs to the same cluster, began from
 * the same state (restore-id.ts), uses the same storage engine, and still has the newest state of its own data
 * directory. A member that runs on a wiped directory, or on an old copy, has lost its votes and acknowledgements. If
 * such a member counted towards majorities under its old identity, committed entries could be lost. It is therefore
 * rejected until it is removed and added again.
 *
 * Non-members are accepted too. Such a node may be waiting to be added, or may be the leader of a newer configuration
 * that this node has not received yet (§6: servers accept entries from a leader that is not in their configuration).
 * The Raft core counts only members.
 */
import type { EngineKind, EnvelopeOf, BootId } from '../../net/protocol.ts';
import type { LogIndex, NodeId } from '../../raft/entry.ts';
import { type Config, bootstrapConfig, isVoter, listMembers } from '../../raft/membership.ts';
import { majority } from '../../raft/quorum.ts';
import { defined } from '../../lib/assert.ts';
import type { FileSystem } from '../../storage/fs.ts';
import { SAFETY_HOOKS, type SafetyHooks } from '../safety-hooks.ts';
import type { NodeOptions } from '../env.ts';
import { BootIds } from './boot-ids.ts';
import { describeClusterMismatch } from './handshake-text.ts';
import { PeerStore } from './peer-store.ts';
import { type Origin, canAdoptRestoreId, describeRestoreMismatch, shouldAdoptRestoreId } from './restore-id.ts';

type Hello = EnvelopeOf<'hello'>;
type Rejection = EnvelopeOf<'rejection'>;

/** The maximum number of non-members that are tracked. A new one replaces the oldest. */
const NON_MEMBERS_MAX = 64;
/** While a peer does not respond, the interval between hellos doubles, from the heartbeat interval up to this limit. */
const HELLO_INTERVAL_MS_MAX = 200;
/** The interval between hellos to a peer that is rejected, or that skips the handshake. */
const REJECTED_HELLO_INTERVAL_MS = 1000;
/**
 * The maximum number of unanswered hellos to a non-member. After that, the non-member must begin the handshake itself.
 */
const HELLO_ATTEMPTS_MAX = 16;

/**
 * A duplicate is a second process that uses the id of a running peer. It is assumed to be gone if it has not connected
 * for this long.
 */
const DUPLICATE_TIMEOUT_MS = 10_000;

interface Peer {
  /** The log index at which the peer was added. It is 0 for an initial member, and undefined for a non-member. */
  readonly addedAtIndex: LogIndex | undefined;
  /** Whether the peer's hello was accepted. */
  isAccepted: boolean;
  /** Whether the peer's hello is valid, but one of the two nodes has yet to adopt the restore id of the other. */
  isAdoptionPending: boolean;
  /**
   * Whether the peer's last hello has named a restore, even if the hello was rejected. This outlasts a reconnection, so
   * that an empty store takes no write before the next hello arrives.
   */
  isRestored: boolean;
  /** Whether the process that sent the last hello has ended, or is out of reach. */
  isGone: boolean;
  /** Whether the peer has accepted this node's hello. */
  hasAcceptedOurHello: boolean;
  /**
   * Whether the peer has accepted a hello from this node since this node last started, perhaps on an earlier
   * connection.
   */
  knowsOurBootId: boolean;
  /** The peer's last valid hello, perhaps from an earlier connection. */
  hello: Hello | undefined;
  /** The time at which the next hello is due if the handshake is incomplete, and the interval after that. */
  nextHelloMs: number;
  helloIntervalMs: number;
  helloAttempts: number;
  /** The reason why this node rejects the peer. It is empty if the peer is not rejected. */
  sentRejectionReason: string;
  /**
   * The last `sentRejectionReason` that was logged. Each reason is logged once, however often the connection breaks.
   */
  loggedSentRejectionReason: string;
  /** The message with which the peer has rejected this node. */
  receivedRejection: Rejection | undefined;
  /** A rejection for lost data outlasts a reconnection, so that an empty store takes no write before the next one. */
  dataLossRejection: Rejection | undefined;
  /** The last logged reason with which the peer has rejected this node. */
  loggedReceivedRejectionReason: string;
  /** The reason that the peer reported when it stopped permanently. It is empty while the peer works. */
  failureReason: string;
  /** The time at which a duplicate process last connected as this peer. */
  lastDuplicateMs: number;
  /** The reason why that process was rejected. */
  duplicateReason: string;
}

interface HelloResult {
  /** The rejection to send, or undefined if nothing is wrong. */
  readonly rejection: Rejection | undefined;
  /**
   * Whether the peer's messages are accepted. Messages from a removed member are accepted, but the member also gets a
   * rejection that tells it of its removal.
   */
  readonly isAccepted: boolean;
  /** Whether the rejection is new, and should be logged. */
  readonly isNew: boolean;
}

interface HandshakeOptions extends Pick<
  NodeOptions,
  'id' | 'voters' | 'addresses' | 'cluster' | 'dataDirectoryId' | 'restoreId' | 'directory' | 'memberAddressPolicy'
> {
  readonly fs: FileSystem;
  /** Returns the storage engine, which is known only once the directory is open. */
  readonly getEngineKind: () => EngineKind;
  /** Returns whether this node has neither entries nor a snapshot. */
  readonly isLogEmpty: () => boolean;
  /** See `Replica.runId`. */
  readonly runId: number;
  readonly heartbeatMs: number;
  readonly safetyHooks?: Pick<SafetyHooks, 'isSameDirectory' | 'containsBootId'>;
}

export class Handshakes {
  readonly #options: HandshakeOptions;
  readonly #safetyHooks: Pick<SafetyHooks, 'isSameDirectory' | 'containsBootId'>;
  readonly #peerStore: PeerStore;
  readonly bootIds: Readonly<BootIds>;
  readonly #peers: Map<NodeId, Peer> = new Map();
  #config: Config = bootstrapConfig([]);
  #configIndex: LogIndex = 0;
  #isConfigCommitted = false;
  #ownAddedAtIndex: LogIndex = 0;

  /** There are no peers until {@link setConfig} is called. Throws if `peers.json` cannot be read or created. */
  constructor(options: HandshakeOptions) {
    this.#options = options;
    this.#safetyHooks = options.safetyHooks ?? SAFETY_HOOKS;
    this.#peerStore = new PeerStore(options.fs, options.directory, options.voters, options.restoreId);
    this.bootIds = new BootIds(options.fs, options.directory, options.runId);
  }

  /** The initial voters of the cluster. The list is empty on a node that was added later. */
  get initialMembers(): readonly NodeId[] {
    return this.#peerStore.initialMembers;
  }

  renewPeersFile(): void {
    this.#peerStore.renew();
  }

  /** The other members, as recorded when a node last ran on this directory. */
  get knownPeers(): readonly NodeId[] {
    const { initialMembers, recordedPeers } = this.#peerStore;
    return [...initialMembers, ...recordedPeers].filter((id) => id !== this.#options.id);
  }

  /**
   * Sets the peers to the members of a configuration. A removed member stays a peer until its removal is committed.
   *
   * @param previousConfig the previous configuration, if the new one is not committed. This node keeps its identity as
   *   a member until its own removal is committed, because the other members may need its log (thesis §4.2.2).
   */
  setConfig(config: Config, index: LogIndex, isCommitted: boolean, previousConfig: Config = config): void {
    const { id: self } = this.#options;
    this.#ownAddedAtIndex = config.addedAtIndex.get(self) ?? previousConfig.addedAtIndex.get(self) ?? 0;
    this.#config = config;
    this.#configIndex = index;
    this.#isConfigCommitted = isCommitted;

    const members = listMembers(config).filter((id) => id !== this.#options.id);
    for (const id of members) {
      const addedAtIndex = config.addedAtIndex.get(id) ?? 0;
      // A node that was removed and added again is a new member, and late messages from the old member must not count
      // (see commit cecb5de8 of openraft).
      if (this.#peers.get(id)?.addedAtIndex !== addedAtIndex) this.#resetPeer(id, addedAtIndex);
    }

    // An uncommitted removal may still be undone, so a peer is forgotten only after the commit.
    if (!isCommitted) return;
    this.#peerStore.keepOnly(members);
    for (const [id, peer] of this.#peers) {
      if (peer.addedAtIndex !== undefined && !members.includes(id)) this.#resetPeer(id, undefined);
    }
  }

  /** All other members, including those whose removal is not committed yet. */
  get members(): readonly NodeId[] {
    return [...this.#peers].filter(([, peer]) => peer.addedAtIndex !== undefined).map(([id]) => id);
  }

  /** The initial members that run on a restored directory, if this node does not come from a restore itself. */
  get restoredMembers(): readonly NodeId[] {
    if (this.#peerStore.restoreId !== '') return [];
    const restoredIds: NodeId[] = [];
    for (const [id, peer] of this.#peers) if (peer.isRestored && peer.addedAtIndex === 0) restoredIds.push(id);
    return restoredIds.toSorted((a, b) => a - b);
  }

  /** Restarts the handshake after a peer has connected or reconnected. The peer does the same. */
  onConnected(id: NodeId): void {
    if (id === this.#options.id) return;
    this.#resetPeer(id, this.#peers.get(id)?.addedAtIndex);
  }

  /**
   * Ends the rejection of a process that is gone, because the next process with its id may be started correctly. If an
   * accepted peer has rejected this node, that remains in force: this node is still the one that has lost its data.
   */
  onGone(id: NodeId): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) return;
    peer.isGone = true;
    peer.isRestored = false;
    if (!peer.isAccepted) peer.receivedRejection = undefined;
  }

  /**
   * Handles a message from a node that has not completed the handshake. That node may consider an earlier handshake
   * still valid. If this node has used up its hello attempts, it therefore schedules one more hello.
   */
  onSkippedHandshake(id: NodeId, nowMs: number): void {
    if (id === this.#options.id) return;
    const peer = this.#peers.get(id) ?? this.#resetPeer(id, undefined);
    if (peer.helloAttempts < HELLO_ATTEMPTS_MAX) return;
    peer.helloAttempts = HELLO_ATTEMPTS_MAX - 1;
    peer.nextHelloMs = nowMs + REJECTED_HELLO_INTERVAL_MS;
  }

  /** Returns whether the handshake with a peer is complete on both sides. */
  isHandshakeComplete(id: NodeId): boolean {
    const peer = this.#peers.get(id);
    return peer !== undefined && peer.isAccepted && peer.hasAcceptedOurHello;
  }

  get handshakenPeers(): readonly NodeId[] {
    return [...this.#peers.keys()].filter((id) => this.isHandshakeComplete(id));
  }

  /** Returns whether messages from this peer are accepted. */
  isAccepted(id: NodeId): boolean {
    return this.#peers.get(id)?.isAccepted ?? false;
  }

  /**
   * Returns whether the peer has accepted a hello with this node's current boot id. Only then may the two nodes vote
   * for each other. Otherwise the peer may have accepted only a delayed hello from an earlier boot, and this node's
   * directory may have been wiped since. This node could then vote twice in one term (§5.2).
   */
  knowsOurBootId(id: NodeId): boolean {
    return this.#peers.get(id)?.knowsOurBootId ?? false;
  }

  /** Returns the last valid hello of a node, which need not be a member yet, or undefined if there is none. */
  getHello(id: NodeId): Hello | undefined {
    return this.#peers.get(id)?.hello;
  }

  /** Works like {@link getHello}, but ignores a hello from an earlier connection, or from a process that is gone. */
  getCurrentHello(id: NodeId): Hello | undefined {
    const peer = this.#peers.get(id);
    if (peer === undefined || peer.isGone) return undefined;
    return peer.isAccepted || peer.isAdoptionPending ? peer.hello : undefined;
  }

  /** Returns the client address that a member has last announced, even if that was before this node started. */
  getRecordedClientAddress(id: NodeId): string | undefined {
    const addedAtIndex = this.#peers.get(id)?.addedAtIndex;
    return addedAtIndex === undefined ? undefined : this.#peerStore.getDirectory(id, addedAtIndex)?.clientAddress;
  }

  /** The time at which the next hello is due, or Infinity if none is. */
  get deadlineMs(): number {
    let deadlineMs = Infinity;
    for (const peer of this.#peers.values()) if (needsHello(peer)) deadlineMs = Math.min(deadlineMs, peer.nextHelloMs);
    return deadlineMs;
  }

  /**
   * Returns the peers that need a hello now, and schedules their next one. Hellos are resent until the peer responds.
   */
  takeDuePeers(nowMs: number): readonly NodeId[] {
    const duePeers: NodeId[] = [];
    for (const [id, peer] of this.#peers) {
      if (!needsHello(peer) || peer.nextHelloMs > nowMs) continue;
      duePeers.push(id);
      peer.nextHelloMs = nowMs + (peer.sentRejectionReason === '' ? peer.helloIntervalMs : REJECTED_HELLO_INTERVAL_MS);
      peer.helloIntervalMs = Math.min(2 * peer.helloIntervalMs, HELLO_INTERVAL_MS_MAX);
      peer.helloAttempts += 1;
    }
    return duePeers;
  }

  createHello(id: NodeId, clientAddress: string): Hello {
    const peer = this.#peers.get(id);
    const { restoreId, isLogEmpty, isReceiverAdded } = this.#getOwnOrigin(id);
    return {
      kind: 'hello',
      cluster: this.#options.cluster,
      initialMembers: this.initialMembers,
      dataDirectoryId: this.#options.dataDirectoryId,
      bootIds: this.bootIds.all,
      addedAtIndex: this.#ownAddedAtIndex,
      clientAddress,
      peerAddress: this.#options.addresses?.get(this.#options.id) ?? '',
      engine: this.#options.getEngineKind(),
      acceptedRunId: peer?.isAccepted === true && peer.hello !== undefined ? getCurrentBootId(peer.hello).runId : 0,
      isConfirmed: peer?.hasAcceptedOurHello ?? false,
      receiverMembershipIndex: peer?.addedAtIndex ?? (this.#isConfigCommitted ? this.#configIndex : 0),
      restoreId,
      isLogEmpty,
      isReceiverAdded,
    };
  }

  #getOwnOrigin(receiver: NodeId): Origin {
    return {
      id: this.#options.id,
      restoreId: this.#peerStore.restoreId,
      isLogEmpty: this.#options.isLogEmpty(),
      isReceiverAdded: (this.#peers.get(receiver)?.addedAtIndex ?? 0) > 0,
    };
  }

  /** Returns one sentence for each current problem between this node and others. */
  listProblems(nowMs: number): readonly string[] {
    const peerProblems = [...this.#peers].flatMap(([id, { failureReason, lastDuplicateMs, duplicateReason }]) => [
      ...this.#describeRejections(id),
      ...(failureReason === '' ? [] : [`n${id} has stopped: ${failureReason}`]),
      ...(nowMs - lastDuplicateMs < DUPLICATE_TIMEOUT_MS ? [`It refuses a second n${id}: ${duplicateReason}`] : []),
    ]);
    return [...this.#describeMajorityLoss(), ...peerProblems];
  }

  /**
   * Reports a problem if so many voters have lost their data that the remaining voters are not a majority, and
   * therefore cannot remove and re-add the wiped voters.
   */
  #describeMajorityLoss(): readonly string[] {
    const { voters } = this.#config;
    const wipedVoters = voters.filter((id) => this.getRejectReason(id) === this.#describeWiped(id));
    if (wipedVoters.length === 0 || voters.length - wipedVoters.length >= majority(voters.length)) return [];

    const problem = 'Too many voters have lost their data, so members cannot be changed';
    const remedy = `start ${formatNodeNames(wipedVoters)} on their old directories`;
    const ownKeys = `the keys that "oxide-kv inspect DIR --keys ''" finds in the directory of this node`;
    const lastResort = `if those directories are lost, start a new cluster from a backup, or from ${ownKeys}`;
    return [`${problem}: ${remedy}; ${lastResort}`];
  }

  /**
   * Describes the first rejection between this node and a member, in either direction. It is undefined if there is
   * none. A node that knows no members yet considers all peers.
   */
  get firstRejectionText(): string | undefined {
    const { members } = this;
    return (members.length === 0 ? [...this.#peers.keys()] : members).flatMap((id) => this.#describeRejections(id))[0];
  }

  /** Returns one sentence for each rejection between this node and a peer, in either direction. */
  #describeRejections(id: NodeId): readonly string[] {
    const rejection = this.#peers.get(id)?.receivedRejection;
    const reason = this.getRejectReason(id);
    const isRejected = rejection !== undefined && rejection.configIndex >= this.#configIndex;
    return [
      ...(reason === undefined ? [] : [`It refuses n${id}: ${reason}`]),
      ...(isRejected ? [formatRejection(id, rejection)] : []),
    ];
  }

  /** Returns the reason why this node rejects a peer, or undefined if it does not. */
  getRejectReason(id: NodeId): string | undefined {
    const peer = this.#peers.get(id);
    if (peer === undefined || peer.isGone) return undefined;
    // If a peer is accepted despite a rejection reason, it is a removed member, which is not reported as a problem.
    return peer.sentRejectionReason === '' || peer.isAccepted ? undefined : peer.sentRejectionReason;
  }

  /**
   * Checks a hello, and accepts or rejects its sender.
   *
   * @throws StorageError if the peer's directory or its restore id cannot be recorded, in which case the peer is not
   *   accepted
   */
  handleHello(from: NodeId, hello: Hello): HelloResult {
    const peer = this.#peers.get(from) ?? this.#resetPeer(from, undefined);
    // A late hello from an earlier boot of the peer is ignored.
    if (peer.isAccepted && this.#isOutdated(from, peer, hello)) {
      return { rejection: undefined, isAccepted: false, isNew: false };
    }

    const rejectionReason = this.#checkHello(from, peer, hello);
    const isValid = rejectionReason === undefined;
    if (isValid && shouldAdoptRestoreId(this.#getOwnOrigin(from), { id: from, ...hello })) {
      this.#adoptRestoreId(hello.restoreId);
      return this.handleHello(from, hello);
    }

    const isAccepted = isValid && hello.restoreId === this.#peerStore.restoreId;
    peer.isAccepted = isAccepted;
    peer.isAdoptionPending = isValid && !isAccepted;
    peer.isRestored = hello.restoreId !== '';
    peer.isGone = false;
    if (isValid) peer.hello = hello;
    if (hello.acceptedRunId === this.#options.runId) peer.dataLossRejection = undefined;
    if (isAccepted) {
      peer.hasAcceptedOurHello = hello.acceptedRunId === this.#options.runId;
      peer.knowsOurBootId ||= peer.hasAcceptedOurHello;
      if (peer.hasAcceptedOurHello && peer.receivedRejection === undefined) peer.loggedReceivedRejectionReason = '';
    }

    const reason = isAccepted ? this.#describeRemoval(from, peer, hello) : rejectionReason;
    const isNew = reason !== undefined && reason !== peer.loggedSentRejectionReason;
    peer.sentRejectionReason = reason ?? '';
    peer.loggedSentRejectionReason = peer.sentRejectionReason;
    const isDataLoss = hello.cluster === this.#options.cluster && reason === this.#describeWiped(from);
    const { runId } = getCurrentBootId(hello);
    const rejection = reason === undefined ? undefined : this.#createRejection(reason, runId, isDataLoss);
    return { rejection, isAccepted, isNew };
  }

  /** Records the restore id durably. All handshakes so far were made with the old id, so they begin again. */
  #adoptRestoreId(restoreId: string): void {
    this.#peerStore.adoptRestoreId(restoreId);
    for (const [id, { addedAtIndex }] of Array.from(this.#peers)) this.#resetPeer(id, addedAtIndex);
  }

  /** Records that a peer has stopped permanently. Returns false if this was already known. */
  recordAlarm(from: NodeId, reason: string): boolean {
    const peer = this.#peers.get(from);
    if (peer === undefined || peer.failureReason === reason) return false;
    peer.failureReason = reason;
    return true;
  }

  /**
   * Creates the rejection for a duplicate process that connects as a live peer, and tells whether the rejection should
   * be logged.
   *
   * @param reason the reason, if the process is not simply a copy of the peer
   */
  rejectDuplicate(
    id: NodeId,
    runId: number,
    nowMs: number,
    reason: string = describeDuplicate(id),
  ): { readonly rejection: Rejection; readonly isNew: boolean } {
    const peer = this.#peers.get(id) ?? this.#resetPeer(id, undefined);
    const isNew = nowMs - peer.lastDuplicateMs > DUPLICATE_TIMEOUT_MS || reason !== peer.duplicateReason;
    peer.lastDuplicateMs = nowMs;
    peer.duplicateReason = reason;
    return { rejection: this.#createRejection(reason, runId), isNew };
  }

  /**
   * Returns the reason to reject a duplicate process that belongs to another cluster, or undefined if it belongs to
   * this one. A mistyped address can change the order of the addresses, and so give a node the id of another.
   */
  checkDuplicateCluster(id: NodeId, hello: Hello): string | undefined {
    if (hello.cluster === this.#options.cluster) return undefined;
    const peer = this.#peers.get(id) ?? this.#resetPeer(id, undefined);
    // As in `#checkHello`, the remedy for another cluster must not give up a restored directory.
    const restoreMismatch = hello.restoreId === '' ? undefined : this.#checkRestoreId(id, peer, hello);
    return restoreMismatch ?? this.#describeOtherCluster(id, hello);
  }

  /** Records that a peer rejects this node. Returns true if the rejection is new and not outdated. */
  recordRejection(from: NodeId, rejection: Rejection): boolean {
    const peer = this.#peers.get(from);
    if (peer === undefined || rejection.runId !== this.#options.runId) return false;
    peer.dataLossRejection = rejection.isDataLoss ? rejection : undefined;
    if (rejection.configIndex < this.#configIndex) return false;
    const isNew = peer.loggedReceivedRejectionReason !== rejection.reason;
    peer.receivedRejection = rejection;
    peer.loggedReceivedRejectionReason = rejection.reason;
    return isNew;
  }

  /**
   * Whether a member rejects this node, because this node was removed or has lost its directory. A rejected node lacks
   * committed entries and cannot win an election. It does not start elections, because they would only disrupt the
   * other nodes (thesis §4.2.3).
   */
  get isRejected(): boolean {
    return this.receivedRejectionText !== undefined;
  }

  /**
   * A sentence that says which peer rejects this node and why, or undefined if none does. Only accepted peers count,
   * with one exception: a node without any state yields to a restored member. Otherwise a majority of empty nodes would
   * elect a leader, and serve an empty store in place of the restored one.
   */
  get receivedRejectionText(): string | undefined {
    for (const [id, { addedAtIndex, isAccepted, isRestored, receivedRejection }] of this.#peers) {
      if (receivedRejection === undefined || receivedRejection.configIndex < this.#configIndex) continue;
      const mustYield = isRestored && addedAtIndex !== undefined && canAdoptRestoreId(this.#getOwnOrigin(id));
      if (isAccepted || mustYield) return formatRejection(id, receivedRejection);
    }
    return undefined;
  }

  /** Says which member rejects this node for lost data, until it is removed or this node is added again. */
  get dataLossText(): string | undefined {
    for (const [id, { addedAtIndex, dataLossRejection: rejection }] of this.#peers) {
      // An empty node does not know the members that were added later, but their configuration is newer than its own.
      const configIndexMin = addedAtIndex === undefined ? this.#configIndex : this.#ownAddedAtIndex;
      if (rejection !== undefined && rejection.configIndex >= configIndexMin) return formatRejection(id, rejection);
    }
    return undefined;
  }

  /** Returns the reason to reject a hello, if any. Records the directory with which a member first connects. */
  #checkHello(from: NodeId, peer: Peer, hello: Hello): string | undefined {
    const { cluster, id } = this.#options;
    if (from === id) return `n${from} is this node`;

    // This check comes first, because the remedies of the other checks would give up a restored directory.
    const restoreMismatch = this.#checkRestoreId(from, peer, hello);
    if (restoreMismatch !== undefined) return restoreMismatch;

    if (hello.cluster !== cluster) return this.#describeOtherCluster(from, hello);

    const { initialMembers } = this;
    const hasOtherInitialMembers =
      initialMembers.length > 0 &&
      hello.initialMembers.length > 0 &&
      !areIdsEqual(initialMembers, hello.initialMembers);
    if (hasOtherInitialMembers) {
      const peerMembers = formatNodeNames(hello.initialMembers);
      const ownMembers = formatNodeNames(initialMembers);
      return `n${from} was started with the initial members ${peerMembers}, but this cluster began with ${ownMembers}`;
    }

    // Sooner or later, one of the two nodes would need a snapshot from the other, and could not read it.
    if (hello.engine !== this.#options.getEngineKind()) return this.#describeWrongEngine(from, hello);

    // Either the peer is a non-member, or it was added again and this node does not know that yet. In both cases the
    // peer's directory is recorded later.
    if (peer.addedAtIndex === undefined || hello.addedAtIndex > peer.addedAtIndex) return undefined;

    const { dataDirectoryId } = hello;
    const bootId = getCurrentBootId(hello);
    const recordedDirectory = this.#peerStore.getDirectory(from, peer.addedAtIndex);
    // A node may send its first hello before it has opened its client port.
    const clientAddress = hello.clientAddress === '' ? recordedDirectory?.clientAddress : hello.clientAddress;
    const presentedDirectory = { addedAtIndex: peer.addedAtIndex, dataDirectoryId, ...bootId, clientAddress };
    const hasChanged =
      recordedDirectory?.runId !== bootId.runId ||
      recordedDirectory.progressCounter !== bootId.progressCounter ||
      recordedDirectory.clientAddress !== clientAddress;

    // Every voter has recorded on its own disk that it is an initial member, or at which index it was added. A wiped
    // voter lacks that record, so it is recognized even on its first connection.
    const isWiped =
      peer.addedAtIndex === 0 ? !hello.initialMembers.includes(from) : hello.addedAtIndex < peer.addedAtIndex;
    if (recordedDirectory === undefined && isWiped && isVoter(this.#config, from)) return this.#describeWiped(from);

    // The member was removed and added again, and this hello describes its former directory. Either the hello was
    // delayed, or the old node has come back with all its data. The hello is accepted, but the directory is not
    // recorded, because the member may still connect with its new directory. A new directory is recognized by its
    // `addedAtIndex` of 0 and its empty `initialMembers`.
    const isFormerDirectory =
      hello.addedAtIndex < peer.addedAtIndex && (hello.addedAtIndex > 0 || hello.initialMembers.length > 0);
    if (recordedDirectory === undefined && isFormerDirectory) return undefined;

    if (recordedDirectory === undefined) {
      this.#peerStore.record(from, presentedDirectory);
    } else if (!this.#safetyHooks.isSameDirectory(recordedDirectory.dataDirectoryId, dataDirectoryId)) {
      return this.#describeWiped(from);
    } else if (this.#isOutdated(from, peer, hello)) {
      return this.#describeOutdated(from);
    } else if (hasChanged) {
      this.#peerStore.update(from, presentedDirectory);
    }
    if (recordedDirectory?.runId !== bootId.runId) peer.failureReason = '';
    return undefined;
  }

  #describeOtherCluster(from: NodeId, hello: Hello): string {
    const { id, cluster } = this.#options;
    const isSelfWaiting = isWaitingToJoin({ initialMembers: this.initialMembers, addedAtIndex: this.#ownAddedAtIndex });
    return describeClusterMismatch(
      { id: from, cluster: hello.cluster, isWaitingToJoin: isWaitingToJoin(hello) },
      { id, cluster, isWaitingToJoin: isSelfWaiting },
    );
  }

  /** Returns the reason to reject a node that began from another state, unless one of the two can still adapt. */
  #checkRestoreId(from: NodeId, peer: Peer, hello: Hello): string | undefined {
    const own = this.#getOwnOrigin(from);
    const other = { id: from, ...hello };
    if (own.restoreId === other.restoreId) return undefined;

    // A node that was started as an initial member would found a cluster of its own. It counts as joining only once the
    // restored cluster has removed it, or has added it again.
    const isSelfJoining = !this.initialMembers.includes(own.id) || other.isReceiverAdded;
    const isPeerJoining = !hello.initialMembers.includes(from) || peer.addedAtIndex !== 0;
    if (isSelfJoining && canAdoptRestoreId(own)) return undefined;
    if (isPeerJoining && canAdoptRestoreId(other)) return undefined;

    // A member that has run in this cluster before has lost its disk. Another restore would lose the writes since then.
    const hasRunHere = this.#peerStore.getDirectory(from, 0) !== undefined;
    if (hasRunHere && canAdoptRestoreId(other)) return this.#describeWiped(from);
    return describeRestoreMismatch(other, own, (id) => this.#describeRemedy(id));
  }

  /**
   * Explains why a node with another engine is rejected. Of the two nodes, the one that is not a voter yet is told to
   * change its engine.
   */
  #describeWrongEngine(from: NodeId, { engine }: Hello): string {
    const { id, getEngineKind } = this.#options;
    const ownEngineKind = getEngineKind();
    const [nodeToRestart, requiredEngine] = isVoter(this.#config, id) ? [from, ownEngineKind] : [id, engine];
    const remedy = `start n${nodeToRestart} with --engine ${requiredEngine} on an empty directory`;
    return `n${from} uses the storage engine "${engine}", but n${id} uses "${ownEngineKind}": ${remedy}`;
  }

  #describeWiped(id: NodeId): string {
    return `n${id} is on a new data directory, so it has lost its votes and acknowledgements: ${this.#describeRemedy(id)}`;
  }

  /** Returns whether a hello comes from an old copy of the peer's directory, which lacks its newest boot id. */
  #isOutdated(from: NodeId, { addedAtIndex }: Peer, { dataDirectoryId, bootIds }: Hello): boolean {
    const recordedDirectory = addedAtIndex === undefined ? undefined : this.#peerStore.getDirectory(from, addedAtIndex);
    return (
      recordedDirectory?.dataDirectoryId === dataDirectoryId &&
      !this.#safetyHooks.containsBootId(bootIds, recordedDirectory)
    );
  }

  #describeOutdated(id: NodeId): string {
    const problem = `n${id} runs on an old copy of its data directory, or two processes use its id`;
    const remedy = `stop it, and if there is no newer copy, ${this.#describeRemedy(id)}`;
    return `${problem}. An old copy lacks its latest votes and acknowledgements: ${remedy}`;
  }

  #describeRemedy(id: NodeId): string {
    const address = this.#config.addresses.get(id) || 'ADDR';
    const addArguments = this.#options.memberAddressPolicy === 'none' ? `${id}` : `${id} ${address}`;
    return `remove n${id} and add it again, with "oxide-kv member remove ${id}" and "oxide-kv member add ${addArguments}"`;
  }

  /** Returns the notice for a member that was removed, or undefined for any other node. */
  #describeRemoval(from: NodeId, peer: Peer, hello: Hello): string | undefined {
    const wasMember = hello.addedAtIndex > 0 || hello.initialMembers.includes(from);
    const isRemoved = this.#isConfigCommitted && wasMember && peer.addedAtIndex === undefined;
    const wasAddedLater = hello.addedAtIndex > this.#configIndex;
    if (!isRemoved || wasAddedLater) {
      return undefined;
    }
    return this.#config.voters.length === 0 ? undefined : `n${from} is no longer a member of this cluster`;
  }

  #createRejection(reason: string, runId: number, isDataLoss = false): Rejection {
    return { kind: 'rejection', reason, configIndex: this.#configIndex, runId, isDataLoss };
  }

  /** Restarts the handshake with a peer. `addedAtIndex` is undefined for a non-member. */
  #resetPeer(id: NodeId, addedAtIndex: LogIndex | undefined): Peer {
    const previousPeer = this.#peers.get(id);
    const peer: Peer = {
      addedAtIndex,
      isAccepted: false,
      isAdoptionPending: false,
      isRestored: previousPeer?.isRestored ?? false,
      isGone: false,
      hasAcceptedOurHello: false,
      knowsOurBootId: previousPeer?.knowsOurBootId ?? false,
      hello: previousPeer?.hello,
      nextHelloMs: -Infinity,
      helloIntervalMs: this.#options.heartbeatMs,
      helloAttempts: 0,
      sentRejectionReason: '',
      loggedSentRejectionReason: previousPeer?.loggedSentRejectionReason ?? '',
      receivedRejection: undefined,
      dataLossRejection: previousPeer?.dataLossRejection,
      loggedReceivedRejectionReason: previousPeer?.loggedReceivedRejectionReason ?? '',
      failureReason: previousPeer?.failureReason ?? '',
      lastDuplicateMs: previousPeer?.lastDuplicateMs ?? -Infinity,
      duplicateReason: previousPeer?.duplicateReason ?? '',
    };
    // The deletion moves the peer to the end of the map, which keeps the oldest non-member first.
    this.#peers.delete(id);
    this.#peers.set(id, peer);
    if (addedAtIndex !== undefined) return peer;

    const nonMembers = [...this.#peers].filter(([, each]) => each.addedAtIndex === undefined);
    const [oldestNonMember] = nonMembers;
    if (nonMembers.length > NON_MEMBERS_MAX && oldestNonMember !== undefined) this.#peers.delete(oldestNonMember[0]);
    return peer;
  }
}

function getCurrentBootId({ bootIds }: Hello): BootId {
  return defined(bootIds.at(-1), 'current boot id');
}

/** Returns whether a node was started to join a cluster, and has not been added yet. */
function isWaitingToJoin({ initialMembers, addedAtIndex }: Pick<Hello, 'initialMembers' | 'addedAtIndex'>): boolean {
  return initialMembers.length === 0 && addedAtIndex === 0;
}

function formatRejection(id: NodeId, { reason }: Rejection): string {
  return `It is refused by n${id}: ${reason}`;
}

function describeDuplicate(id: NodeId): string {
  return `n${id} is used by two processes. Stop the one that has a copy of the data directory, or give it an id of its own`;
}

function needsHello({ isAccepted, hasAcceptedOurHello, addedAtIndex, helloAttempts }: Peer): boolean {
  return (!isAccepted || !hasAcceptedOurHello) && (addedAtIndex !== undefined || helloAttempts < HELLO_ATTEMPTS_MAX);
}

function areIdsEqual(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  return a.length === b.length && a.every((id, i) => id === b[i]);
}

function formatNodeNames(ids: readonly NodeId[]): string {
  return ids.map((id) => `n${id}`).join(' ');
}
