/**
 * Keeps the state of the handshake with each peer, schedules hellos, and carries out the verdict on each hello that
 * arrives. The verdicts come from check-hello.ts, and all sentences from handshake-text.ts. "A node on a wrong disk" in
 * ../README.md states when a node obeys a rejection for lost data.
 */
import type { EngineKind, EnvelopeOf, RejectionCause } from '../../net/protocol.ts';
import type { LogIndex, NodeId } from '../../raft/entry.ts';
import { type Config, bootstrapConfig, listMembers } from '../../raft/membership.ts';
import { type Message, isVoteMessage } from '../../raft/messages.ts';
import { majority } from '../../raft/quorum.ts';
import type { FileSystem } from '../../storage/fs.ts';
import { SAFETY_HOOKS } from '../safety-hooks.ts';
import type { NodeOptions } from '../env.ts';
import { BootIds } from './boot-ids.ts';
import {
  type HelloHooks,
  type OwnState,
  type Sender,
  type Verdict,
  checkDuplicateHello,
  checkHello,
  getCurrentBootId,
  isDataLoss,
  isFromEarlierCluster,
} from './check-hello.ts';
import {
  PEER_PROBLEMS,
  describeDuplicate,
  describeMajorityLoss,
  describeRejection,
  describeStranger,
} from './handshake-text.ts';
import { type DirectoryIdentity, PeerStore } from './peer-store.ts';
import { canAdoptRestoreId } from './restore-id.ts';

type Hello = EnvelopeOf<'hello'>;
type Rejection = EnvelopeOf<'rejection'>;
/** Why a node is rejected, as a value and as a sentence. */
export type Explanation = Pick<Rejection, 'why' | 'reason'>;

/** The maximum number of non-members that are tracked. A new one replaces the oldest that is not obeyed. */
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

/** What this node knows about a peer. Everything but `handshake` outlasts a reconnection. */
interface Peer {
  /** The log index at which the peer was added. It is 0 for an initial member, and undefined for a non-member. */
  readonly addedAtIndex: LogIndex | undefined;
  readonly handshake: Handshake;
  /** The peer's last valid hello. */
  hello?: Hello;
  /** Whether the peer has accepted a hello from this node since this node last started. */
  knowsOurBootId: boolean;
  /**
   * Whether the peer's last hello has named a restore, even if the hello was rejected. It is kept so that an empty
   * store takes no write before the next hello arrives.
   */
  isRestored: boolean;
  /** Whether this node has rejected the peer for lost data, and has not seen it on a right disk since. */
  hasLostData: boolean;
  /** The index of the configuration with which this node has committed the peer's removal since it last started. */
  removedAtIndex?: LogIndex;
  receivedRejection?: ReceivedRejection | undefined;
  /** The last reason in each direction that was logged. It is logged once, however often the connection breaks. */
  loggedSentReason?: string | undefined;
  loggedReceivedReason?: string | undefined;
  /** The message with which the peer's last process has reported that it stopped permanently. */
  alarm?: EnvelopeOf<'alarm'> | undefined;
  /** When a duplicate process last connected as this peer, and why it was rejected. */
  duplicate?: { readonly atMs: number; readonly reason: string };
}

/** The state of one handshake with a peer. A new connection replaces it. */
interface Handshake {
  /** Whether the peer's hello was accepted. */
  isAccepted: boolean;
  /**
   * Whether this node obeys a rejection from the peer. It does so if the peer is accepted, unless the peer is still on
   * a wrong disk, and is accepted only because it was removed.
   */
  isTrusted: boolean;
  /** Whether the peer's hello is valid, but one of the two nodes has yet to adopt the restore id of the other. */
  isAdoptionPending: boolean;
  /** Whether the process that sent the last hello has ended, or is out of reach. */
  isGone: boolean;
  /** Whether the peer has accepted this node's hello. */
  hasAcceptedOurHello: boolean;
  /** The time at which the next hello is due if the handshake is incomplete, and the interval after that. */
  nextHelloMs: number;
  helloIntervalMs: number;
  helloAttempts: number;
  /** The message with which this node has rejected the peer. */
  sentRejection?: Rejection | undefined;
}

/** A peer's rejection of this node. */
interface ReceivedRejection extends Rejection {
  /** The handshake of the connection that brought the rejection. */
  readonly handshake: Handshake;
  /** This stays set if the peer goes on to remove this node, because a removal does not bring the data back. */
  readonly isForDataLoss: boolean;
}

/** A rejection for lost data that this node obeys, with the facts that decide on its remedy. */
export interface DataLossRejection extends Pick<Rejection, 'lostVoters'> {
  readonly by: NodeId;
  /** Whether this node knows the members, and the sender is none of them. */
  readonly isByStranger: boolean;
}

interface HelloResult {
  /** The rejection to send, or undefined if nothing is wrong. */
  readonly rejection: Rejection | undefined;
  /** Whether the peer's messages are accepted. Those of a removed member are, despite its rejection. */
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
  readonly safetyHooks?: HelloHooks;
}

export class Handshakes {
  readonly #options: HandshakeOptions;
  readonly #safetyHooks: HelloHooks;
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
      // The rejection of an earlier membership must not come back when this node is removed once more.
      if ((peer.receivedRejection?.configIndex ?? 0) < this.#ownAddedAtIndex) peer.receivedRejection = undefined;
      if (peer.addedAtIndex === undefined || members.includes(id)) continue;
      peer.removedAtIndex = index;
      this.#resetPeer(id, undefined);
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
    peer.isRestored = false;
    peer.handshake.isGone = true;
  }

  /**
   * Handles a message from a node that has not completed the handshake. That node may consider an earlier handshake
   * still valid. If this node has used up its hello attempts, it therefore schedules one more hello.
   */
  onSkippedHandshake(id: NodeId, nowMs: number): void {
    if (id === this.#options.id) return;
    const { handshake } = this.#trackPeer(id);
    if (handshake.helloAttempts < HELLO_ATTEMPTS_MAX) return;
    handshake.helloAttempts = HELLO_ATTEMPTS_MAX - 1;
    handshake.nextHelloMs = nowMs + REJECTED_HELLO_INTERVAL_MS;
  }

  /** Returns whether the handshake with a peer is complete on both sides. */
  isHandshakeComplete(id: NodeId): boolean {
    const handshake = this.#peers.get(id)?.handshake;
    return handshake !== undefined && handshake.isAccepted && handshake.hasAcceptedOurHello;
  }

  get handshakenPeers(): readonly NodeId[] {
    return [...this.#peers.keys()].filter((id) => this.isHandshakeComplete(id));
  }

  /** Returns whether messages from this peer are accepted. */
  isAccepted(id: NodeId): boolean {
    return this.#peers.get(id)?.handshake.isAccepted ?? false;
  }

  /**
   * Returns whether the Raft core may see a message from an accepted peer. Only elections are restricted:
   *
   * - A node that is rejected for lost data takes no part, because it could elect a leader that lacks that data too.
   * - Two nodes exchange votes only once the peer has accepted a hello with this node's current boot id. Otherwise the
   *   peer may have accepted only a delayed hello from an earlier boot, and this node's directory may have been wiped
   *   since. This node could then vote twice in one term (§5.2).
   */
  canReceive(message: Message): boolean {
    if (message.kind === 'timeoutNow') return this.dataLossRejections.length === 0;
    if (!isVoteMessage(message)) return true;
    const mayVote = this.dataLossRejections.every(({ by }) => this.#isDoubtful(by));
    return mayVote && this.#peers.get(message.from)?.knowsOurBootId === true;
  }

  /**
   * Whether a peer calls this node's directory new, although it has a log, and this node was not replaced since. It is
   * then more likely that the peer has read a late hello, or is on a wrong disk that this node cannot recognize. A
   * healthy majority may need this node's vote.
   */
  #isDoubtful(id: NodeId): boolean {
    const { hello, receivedRejection } = this.#peers.get(id) ?? {};
    const wasReplaced = (hello?.receiverMembershipIndex ?? 0) > this.#ownAddedAtIndex;
    return receivedRejection?.why === 'wiped' && !this.#options.isLogEmpty() && !wasReplaced;
  }

  /** Returns the last valid hello of a node, which need not be a member yet, or undefined if there is none. */
  getHello(id: NodeId): Hello | undefined {
    return this.#peers.get(id)?.hello;
  }

  /** Works like {@link getHello}, but ignores a hello from an earlier connection, or from a process that is gone. */
  getCurrentHello(id: NodeId): Hello | undefined {
    const peer = this.#peers.get(id);
    if (peer === undefined || peer.handshake.isGone) return undefined;
    return peer.handshake.isAccepted || peer.handshake.isAdoptionPending ? peer.hello : undefined;
  }

  /** Returns the client address that a member has last announced, even if that was before this node started. */
  getRecordedClientAddress(id: NodeId): string | undefined {
    return this.#getRecordedDirectory(id)?.clientAddress;
  }

  #getRecordedDirectory(id: NodeId): DirectoryIdentity | undefined {
    const addedAtIndex = this.#peers.get(id)?.addedAtIndex;
    return addedAtIndex === undefined ? undefined : this.#peerStore.getDirectory(id, addedAtIndex);
  }

  /** The time at which the next hello is due, or Infinity if none is. */
  get deadlineMs(): number {
    let deadlineMs = Infinity;
    for (const peer of this.#peers.values()) {
      if (needsHello(peer)) deadlineMs = Math.min(deadlineMs, peer.handshake.nextHelloMs);
    }
    return deadlineMs;
  }

  /**
   * Returns the peers that need a hello now, and schedules their next one. Hellos are resent until the peer responds.
   */
  takeDuePeers(nowMs: number): readonly NodeId[] {
    const duePeers: NodeId[] = [];
    for (const [id, peer] of this.#peers) {
      const { handshake } = peer;
      if (!needsHello(peer) || handshake.nextHelloMs > nowMs) continue;
      duePeers.push(id);
      const isRejected = handshake.sentRejection !== undefined;
      handshake.nextHelloMs = nowMs + (isRejected ? REJECTED_HELLO_INTERVAL_MS : handshake.helloIntervalMs);
      handshake.helloIntervalMs = Math.min(2 * handshake.helloIntervalMs, HELLO_INTERVAL_MS_MAX);
      handshake.helloAttempts += 1;
    }
    return duePeers;
  }

  createHello(id: NodeId, clientAddress: string): Hello {
    const peer = this.#peers.get(id);
    const { restoreId, isLogEmpty, isReceiverAdded } = this.#getOwnState(id);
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
      acceptedRunId: this.isAccepted(id) && peer?.hello !== undefined ? getCurrentBootId(peer.hello).runId : 0,
      isConfirmed: peer?.handshake.hasAcceptedOurHello ?? false,
      receiverMembershipIndex: peer?.addedAtIndex ?? (this.#isConfigCommitted ? this.#configIndex : 0),
      restoreId,
      isLogEmpty,
      isReceiverAdded,
    };
  }

  /** Returns the state of this node that matters in a handshake with `peer`. */
  #getOwnState(peer: NodeId): OwnState {
    return {
      id: this.#options.id,
      cluster: this.#options.cluster,
      initialMembers: this.initialMembers,
      addedAtIndex: this.#ownAddedAtIndex,
      engine: this.#options.getEngineKind(),
      restoreId: this.#peerStore.restoreId,
      isLogEmpty: this.#options.isLogEmpty(),
      isReceiverAdded: (this.#peers.get(peer)?.addedAtIndex ?? 0) > 0,
      config: this.#config,
      configIndex: this.#configIndex,
      isConfigCommitted: this.#isConfigCommitted,
    };
  }

  /** Returns one sentence for each current problem between this node and others. */
  listProblems(nowMs: number): readonly string[] {
    const problems = [...this.#describeRemedies()];
    for (const [id, { addedAtIndex, alarm, duplicate }] of this.#peers) {
      problems.push(...this.#describeRejections(id));
      const isFailedMember = alarm !== undefined && addedAtIndex !== undefined;
      if (isFailedMember) problems.push(PEER_PROBLEMS.hasStopped(id, alarm.reason));
      const hasDuplicate = duplicate !== undefined && nowMs - duplicate.atMs < DUPLICATE_TIMEOUT_MS;
      if (hasDuplicate) problems.push(PEER_PROBLEMS.rejectsDuplicate(id, duplicate.reason));
    }
    return problems;
  }

  /** Says what to do about lost data in the cases in which it does not help to replace the rejected node. */
  #describeRemedies(): readonly string[] {
    const remedies = [...this.#peers.keys()].filter((id) => this.#isRejectingStranger(id)).map(describeStranger);
    for (const { by, lostVoters } of this.dataLossRejections) {
      if (lostVoters.length > 0) remedies.push(describeMajorityLoss(by, lostVoters));
    }
    if (this.#lostVoters.length > 0) remedies.push(describeMajorityLoss(this.#options.id, this.#lostVoters));
    return remedies;
  }

  /** The voters that have lost their data, if the others are no majority. A voter counts even while it is stopped. */
  get #lostVoters(): readonly NodeId[] {
    for (const voters of [this.#config.voters, this.#config.outgoing]) {
      const lostVoters = voters.filter((id) => this.#peers.get(id)?.hasLostData === true);
      if (voters.length - lostVoters.length < majority(voters.length)) return lostVoters;
    }
    return [];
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
    const rejection = this.#getReceivedRejection(id);
    const reason = this.getRejectReason(id);
    return [
      ...(reason === undefined ? [] : [PEER_PROBLEMS.rejects(id, reason)]),
      ...(rejection === undefined ? [] : [PEER_PROBLEMS.isRejectedBy(id, rejection.reason)]),
    ];
  }

  /** Returns the reason why this node rejects a peer, or undefined if it does not. */
  getRejectReason(id: NodeId): string | undefined {
    return this.#getSentRejection(id)?.reason;
  }

  #getSentRejection(id: NodeId): Rejection | undefined {
    const handshake = this.#peers.get(id)?.handshake;
    // If a peer is accepted despite a rejection, it is a removed member, which is not reported as a problem.
    return handshake === undefined || handshake.isGone || handshake.isAccepted ? undefined : handshake.sentRejection;
  }

  /**
   * Checks a hello, and accepts or rejects its sender.
   *
   * @throws StorageError if the peer's directory or its restore id cannot be recorded, in which case the peer is not
   *   accepted
   */
  handleHello(from: NodeId, hello: Hello): HelloResult {
    const peer = this.#trackPeer(from);
    const verdict = checkHello(this.#getOwnState(from), this.#getSender(from), hello, this.#safetyHooks);
    if (verdict.kind === 'ignore') return { rejection: undefined, isAccepted: false, isNew: false };

    if ('directory' in verdict && verdict.directory !== undefined) this.#recordDirectory(from, verdict.directory);
    if (verdict.kind === 'adoptRestoreId') {
      this.#adoptRestoreId(hello.restoreId);
      return this.handleHello(from, hello);
    }
    this.#recordHello(from, peer, hello, verdict);

    const { runId } = getCurrentBootId(hello);
    const rejection =
      'why' in verdict ? this.#createRejection(this.#explain(verdict.why, from, hello), runId) : undefined;
    const isNew = rejection !== undefined && rejection.reason !== peer.loggedSentReason;
    peer.handshake.sentRejection = rejection;
    peer.loggedSentReason = rejection?.reason;
    return { rejection, isAccepted: peer.handshake.isAccepted, isNew };
  }

  #getSender(id: NodeId): Sender {
    return {
      id,
      addedAtIndex: this.#peers.get(id)?.addedAtIndex,
      isAccepted: this.isAccepted(id),
      directory: this.#getRecordedDirectory(id),
      hasRunAsInitialMember: this.#peerStore.getDirectory(id, 0) !== undefined,
      callsUsWiped: this.#peers.get(id)?.receivedRejection?.why === 'wiped',
    };
  }

  #recordDirectory(id: NodeId, directory: DirectoryIdentity): void {
    if (this.#getRecordedDirectory(id) === undefined) this.#peerStore.record(id, directory);
    else this.#peerStore.update(id, directory);
  }

  #recordHello(id: NodeId, peer: Peer, hello: Hello, verdict: Verdict): void {
    const { handshake } = peer;
    const { kind } = verdict;
    handshake.isAccepted = kind === 'accept' || kind === 'acceptRemoved';
    handshake.isAdoptionPending = kind === 'awaitAdoption';
    handshake.isGone = false;
    peer.isRestored = hello.restoreId !== '';
    if (kind !== 'reject') peer.hello = hello;
    if (peer.alarm?.runId !== getCurrentBootId(hello).runId) peer.alarm = undefined;

    // A non-member has no recorded directory, and is accepted on any disk. So that alone does not clear it.
    const hasAcceptedOurHello = hello.acceptedRunId === this.#options.runId;
    if (kind === 'reject') peer.hasLostData ||= isDataLoss(verdict.why);
    else if (hasAcceptedOurHello || this.#getRecordedDirectory(id) !== undefined) peer.hasLostData = false;
    handshake.isTrusted = handshake.isAccepted && !peer.hasLostData;

    // The peer may have rejected a late hello, from before this node was added. A removed node is accepted too.
    if (hasAcceptedOurHello && peer.receivedRejection?.why !== 'removed') peer.receivedRejection = undefined;
    if (!handshake.isAccepted) return;
    handshake.hasAcceptedOurHello = hasAcceptedOurHello;
    peer.knowsOurBootId ||= hasAcceptedOurHello;
    if (hasAcceptedOurHello && this.#getReceivedRejection(id) === undefined) peer.loggedReceivedReason = undefined;
  }

  /** Records the restore id durably. All handshakes so far were made with the old id, so they begin again. */
  #adoptRestoreId(restoreId: string): void {
    this.#peerStore.adoptRestoreId(restoreId);
    for (const [id, { addedAtIndex }] of Array.from(this.#peers)) this.#resetPeer(id, addedAtIndex);
  }

  /** Records that a peer has stopped permanently. Returns false if this was known, or concerns an earlier process. */
  recordAlarm(from: NodeId, alarm: EnvelopeOf<'alarm'>): boolean {
    const peer = this.#peers.get(from);
    if (peer?.hello === undefined || peer.alarm?.reason === alarm.reason) return false;
    if (getCurrentBootId(peer.hello).runId !== alarm.runId) return false;
    peer.alarm = alarm;
    return true;
  }

  /**
   * Creates the rejection for a duplicate process that connects as a live peer, and tells whether the rejection should
   * be logged.
   *
   * @param explanation the explanation, if the process is not simply a copy of the peer
   */
  rejectDuplicate(
    id: NodeId,
    runId: number,
    nowMs: number,
    explanation: Explanation = { why: 'duplicate', reason: describeDuplicate(id) },
  ): { readonly rejection: Rejection; readonly isNew: boolean } {
    const peer = this.#trackPeer(id);
    const { reason } = explanation;
    const isNew = peer.duplicate?.reason !== reason || nowMs - peer.duplicate.atMs > DUPLICATE_TIMEOUT_MS;
    peer.duplicate = { atMs: nowMs, reason };
    return { rejection: this.#createRejection(explanation, runId), isNew };
  }

  /** Explains why a duplicate process belongs to another cluster. Returns undefined if it belongs to this one. */
  checkDuplicateCluster(id: NodeId, hello: Hello): Explanation | undefined {
    const why = checkDuplicateHello(this.#getOwnState(id), this.#getSender(id), hello);
    return why === undefined ? undefined : this.#explain(why, id, hello);
  }

  /** Records that a peer rejects this node. Returns true if the rejection is new and not outdated. */
  recordRejection(from: NodeId, rejection: Rejection): boolean {
    const peer = this.#peers.get(from);
    if (peer === undefined || rejection.runId !== this.#options.runId) return false;

    const { handshake, hello } = peer;
    const { why, reason, lostVoters } = rejection;
    const obeyed = this.#isRejectedForDataLossBy(from) ? peer.receivedRejection : undefined;
    if (obeyed === undefined || (handshake.isTrusted && isDataLoss(why))) {
      peer.receivedRejection = { ...rejection, handshake, isForDataLoss: isDataLoss(why) };
    } else if (why === obeyed.why || why === 'removed') {
      // A rejection for lost data gives way only to another that counts. But it takes over the newer advice.
      peer.receivedRejection = { ...obeyed, why, reason, lostVoters };
    } else {
      return false;
    }
    if (!this.#isCurrent(from, peer.receivedRejection)) return false;

    // The peer's acceptance of a later hello may have overtaken this rejection, so this node asks again.
    if (isDataLoss(why)) handshake.hasAcceptedOurHello = false;
    const isForeign =
      hello !== undefined && isFromEarlierCluster(this.#getOwnState(from), this.#getSender(from), hello);
    if (isForeign) handshake.isTrusted = false;

    const isNew = peer.loggedReceivedReason !== reason;
    peer.loggedReceivedReason = reason;
    return isNew;
  }

  /** Returns a peer's rejection of this node, whether this node obeys it or only reports it. */
  #getReceivedRejection(id: NodeId): ReceivedRejection | undefined {
    const peer = this.#peers.get(id);
    const rejection = peer?.receivedRejection;
    if (rejection === undefined || !this.#isCurrent(id, rejection)) return undefined;

    const { isTrusted, isGone } = rejection.handshake;
    const isOfThisConnection = rejection.handshake === peer?.handshake && (isTrusted || !isGone);
    return isOfThisConnection || this.#isRejectedForDataLossBy(id) ? rejection : undefined;
  }

  /** Only a rejection for lost data outlasts its connection, because a silent peer does not bring the data back. */
  #isRejectedForDataLossBy(id: NodeId): boolean {
    const rejection = this.#peers.get(id)?.receivedRejection;
    if (rejection === undefined) return false;
    return rejection.isForDataLoss && rejection.handshake.isTrusted && this.#isCurrent(id, rejection);
  }

  get dataLossRejections(): readonly DataLossRejection[] {
    return [...this.#peers]
      .filter(([id]) => this.#isRejectedForDataLossBy(id))
      .map(([by, { receivedRejection }]) => ({
        by,
        isByStranger: this.#isRejectingStranger(by),
        lostVoters: receivedRejection?.lostVoters ?? [],
      }));
  }

  #isRejectingStranger(id: NodeId): boolean {
    const isStranger = this.#config.voters.length > 0 && this.#peers.get(id)?.addedAtIndex === undefined;
    return isStranger && this.#getReceivedRejection(id)?.isForDataLoss === true;
  }

  /**
   * Whether a rejection still holds. That of a member holds until this node is added again. It must not be compared
   * with `#configIndex`, because after a start that is the index of this node's snapshot, and may lie far beyond the
   * last change of the members.
   *
   * The rejection of a node that was removed ends with its removal. But a node that has lost data may have forgotten
   * that the sender was ever added, and may since have written a log of its own beyond that index. So it obeys every
   * node that is no initial member, unless it has seen the removal being committed since its start.
   */
  #isCurrent(from: NodeId, { isForDataLoss, configIndex }: ReceivedRejection): boolean {
    const peer = this.#peers.get(from);
    if (peer?.removedAtIndex !== undefined && configIndex <= peer.removedAtIndex) return false;

    const mayBeForgottenMember = isForDataLoss && (peer?.hello?.addedAtIndex ?? 0) > 0;
    const mayBeMember = peer?.addedAtIndex !== undefined || mayBeForgottenMember;
    return configIndex >= (mayBeMember ? this.#ownAddedAtIndex : this.#configIndex);
  }

  /** Whether a member rejects this node, because this node was removed or has lost its directory. */
  get isRejected(): boolean {
    return this.receivedRejectionText !== undefined;
  }

  /**
   * A sentence that says which peer rejects this node and why, or undefined if none does. Only accepted peers count,
   * with one exception: a node without any state yields to a restored member. Otherwise a majority of empty nodes would
   * elect a leader, and serve an empty store in place of the restored one.
   */
  get receivedRejectionText(): string | undefined {
    for (const [id, { addedAtIndex, isRestored }] of this.#peers) {
      const rejection = this.#getReceivedRejection(id);
      if (rejection === undefined) continue;
      const mustYield = isRestored && addedAtIndex !== undefined && canAdoptRestoreId(this.#getOwnState(id));
      if (rejection.handshake.isTrusted || mustYield) return PEER_PROBLEMS.isRejectedBy(id, rejection.reason);
    }
    return undefined;
  }

  /**
   * Says which member rejects this node for being on a new directory, even if this node does not accept that member. An
   * empty store has no users to protect, and so follows this stricter rule.
   */
  get dataLossText(): string | undefined {
    for (const [id, { receivedRejection: rejection }] of this.#peers) {
      const isCurrent = rejection?.why === 'wiped' && this.#isCurrent(id, rejection);
      if (isCurrent) return PEER_PROBLEMS.isRejectedBy(id, rejection.reason);
    }
    return undefined;
  }

  #explain(why: RejectionCause, from: NodeId, hello: Hello): Explanation {
    // An old copy rejects a wiped peer too, but only the member that rejects both knows that they are a majority.
    const hasHeardOfLoss = this.dataLossRejections.some(({ lostVoters }) => lostVoters.length > 0);
    const isMajorityLost = hasHeardOfLoss || this.#lostVoters.length > 0;
    const own = { ...this.#getOwnState(from), memberAddressPolicy: this.#options.memberAddressPolicy, isMajorityLost };
    return { why, reason: describeRejection(why, { id: from, ...hello }, own) };
  }

  #createRejection({ why, reason }: Explanation, runId: number): Rejection {
    return { kind: 'rejection', reason, configIndex: this.#configIndex, runId, why, lostVoters: this.#lostVoters };
  }

  /** Returns the state of a peer. An unknown node is tracked as a non-member from now on. */
  #trackPeer(id: NodeId): Peer {
    return this.#peers.get(id) ?? this.#resetPeer(id, undefined);
  }

  /** Restarts the handshake with a peer. `addedAtIndex` is undefined for a non-member. */
  #resetPeer(id: NodeId, addedAtIndex: LogIndex | undefined): Peer {
    const handshake: Handshake = {
      isAccepted: false,
      isTrusted: false,
      isAdoptionPending: false,
      isGone: false,
      hasAcceptedOurHello: false,
      nextHelloMs: -Infinity,
      helloIntervalMs: this.#options.heartbeatMs,
      helloAttempts: 0,
    };
    const keptState = this.#peers.get(id) ?? { knowsOurBootId: false, isRestored: false, hasLostData: false };
    const peer: Peer = { ...keptState, addedAtIndex, handshake };
    // An outdated rejection must not come into force because its sender's id is added again.
    const rejection = peer.receivedRejection;
    if (rejection !== undefined && !this.#isCurrent(id, rejection)) peer.receivedRejection = undefined;

    // The deletion moves the peer to the end of the map, which keeps the oldest non-member first.
    this.#peers.delete(id);
    this.#peers.set(id, peer);
    if (addedAtIndex !== undefined) return peer;

    const nonMembers = [...this.#peers].filter(([, each]) => each.addedAtIndex === undefined);
    const oldestNonMember = nonMembers.find(([each]) => !this.#isRejectedForDataLossBy(each));
    if (nonMembers.length > NON_MEMBERS_MAX && oldestNonMember !== undefined) this.#peers.delete(oldestNonMember[0]);
    return peer;
  }
}

function needsHello({ addedAtIndex, handshake: { isAccepted, hasAcceptedOurHello, helloAttempts } }: Peer): boolean {
  return (!isAccepted || !hasAcceptedOurHello) && (addedAtIndex !== undefined || helloAttempts < HELLO_ATTEMPTS_MAX);
}
