/**
 * Decides when a node without data takes part in Raft, and who asks for votes first. See "A first start" in
 * ../README.md.
 *
 * Such a node cannot tell a first start from the loss of its disk. If a majority of empty nodes elected a leader, they
 * could begin a second store beside the one whose data a stopped member still has. So an initial member with neither a
 * term nor a log handles no message of Raft until every other initial member has recorded its directory. A member of
 * an existing store would not do that, because it has recorded the node's former directory.
 */

import { StorageError } from '../../lib/errors.ts';
import type { EnvelopeOf } from '../../net/protocol.ts';
import type { NodeId } from '../../raft/entry.ts';
import type { Message } from '../../raft/messages.ts';
import { majority } from '../../raft/quorum.ts';
import type { Raft } from '../../raft/raft.ts';
import { replaceFile } from '../../storage/files.ts';
import type { FileSystem } from '../../storage/fs.ts';
import type { Conditions } from '../conditions.ts';
import type { NodeOptions } from '../env.ts';
import type { EventSink } from '../events.ts';
import type { SafetyHooks } from '../safety-hooks.ts';
import { formatNodeNames } from './handshake-text.ts';
import type { Handshakes } from './handshakes.ts';
import type { PeerStore } from './peer-store.ts';

/** This empty file records that an initial member was told to join before its first term. */
const JOINED_FILE = 'joined';
const JOINING_TEXT =
  'has no data, and was started with --join, now or earlier, so it waits for a leader. Add it to the cluster, as "New disk" in the guide "Repair a store" says; or, to begin a new store, start it without --join on a new --data directory';

/** A shorter wait is not logged, because nodes that are started together need about this long to meet. */
const WAIT_NOTICE_MS = 1000;
/**
 * A node that is connected to nobody waits this long. If it asked at once, its request could be on its way just when
 * the connections come up, and would be out of turn. Later it asks anyway, so that its log shows the lack of a
 * majority.
 */
const DIALLING_WAIT_MS = 3000;
/** After a new connection, a node waits this long for the first member, which may still be starting. */
const ABSENT_FIRST_MEMBER_WAIT_MS = 250;
/** It waits longer once the first member is connected, because that member then asks as soon as it gets a processor. */
const CONNECTED_FIRST_MEMBER_WAIT_MS = 1000;
/** Each member waits this much longer than the one with the next lower id, which is time enough for an election. */
const TURN_MS = 200;

interface FirstStartContext extends EventSink {
  readonly options: Pick<
    NodeOptions,
    | 'id'
    | 'voters'
    | 'directory'
    | 'addresses'
    | 'memberAddressPolicy'
    | 'isStoreNew'
    | 'shouldCampaignOnBootstrap'
    | 'soleVoterWaitMs'
  >;
  readonly fs: FileSystem;
  readonly raft: Pick<Raft, 'log' | 'term' | 'leader' | 'isOnlyVoter' | 'isAbstaining' | 'step'>;
  readonly peerStore: Pick<PeerStore, 'initialMembers' | 'keepOnly' | 'renew'>;
  readonly handshakes: Pick<
    Handshakes,
    'handshakenPeers' | 'isHandshakeComplete' | 'getHello' | 'rejections' | 'askAgain'
  >;
  readonly conditions: Conditions;
  readonly safetyHooks: Pick<SafetyHooks, 'listMembersToMeet'>;
  /** The time of the current turn. */
  readonly nowMs: number;
}

export class FirstStart {
  readonly #node: FirstStartContext;
  /** The initial members that must record this node before it takes part. The list is empty if it need not wait. */
  #membersToMeet: readonly NodeId[];
  /** The members that have recorded this node since its start, each with the directory that holds the record. */
  readonly #confirmations: Map<NodeId, string> = new Map();
  /** Whether `--join` was added or dropped while this node was empty. Either way, it only follows a leader. */
  readonly #hasJoinChanged: boolean;
  /** A member whose wait has ended a moment earlier asks only once, and would otherwise lose an election timeout. */
  #heldPreVote: Message | undefined;
  #noticeAtMs: number;
  #loggedText: string | undefined;
  readonly #order: FirstElectionOrder;
  /** Whether this node has yet to start the first election of a new cluster. */
  #isBootstrapping: boolean;
  /** The node starts no election before this time (see {@link NodeOptions.soleVoterWaitMs}). */
  #soleVoterWaitUntilMs: number;

  /** @throws StorageError if the node has no term yet, and its options name other initial members than before */
  constructor(node: FirstStartContext) {
    const { options, raft, safetyHooks, nowMs } = node;
    const { initialMembers } = node.peerStore;
    this.#node = node;

    // A node that repairs itself has an empty log too, but it has kept its term.
    const isLogEmpty = raft.log.last.index === 0;
    this.#hasJoinChanged = isLogEmpty && reconcileOptions(node);
    if (this.#hasJoinChanged) raft.step(nowMs, { kind: 'joining' });
    if (this.#joiningText !== undefined) node.logEvent('notice', 'founding', JOINING_TEXT);

    const mustWait =
      isLogEmpty && raft.term === 0 && initialMembers.includes(options.id) && options.isStoreNew !== true;
    const otherMembers = initialMembers.filter((id) => id !== options.id);
    this.#membersToMeet = mustWait ? safetyHooks.listMembersToMeet(otherMembers) : [];
    this.#noticeAtMs = nowMs + WAIT_NOTICE_MS;

    const orderedMembers = options.shouldCampaignOnBootstrap === true ? initialMembers : [];
    this.#order = new FirstElectionOrder(options.id, orderedMembers, nowMs);
    this.#isBootstrapping = this.#order.isFirst;

    const mayFoundAlone = isLogEmpty && raft.log.config.voters.length === 1 && !this.#hasJoinChanged;
    const waitMs = mayFoundAlone ? (options.soleVoterWaitMs ?? 0) : 0;
    this.#soleVoterWaitUntilMs = nowMs + waitMs;
    if (waitMs > 0) {
      const text = `is new and has no peers: in ${waitMs} ms it forms a store of its own, unless one of its former members contacts it`;
      node.logEvent('notice', 'founding', text);
    }
  }

  /**
   * Whether this node may replace its record of a peer's directory. Without a term it has relied on no peer yet, and it
   * then waits for the new directory to confirm it, just as it would after a restart.
   */
  get mayReplaceRecords(): boolean {
    return this.#membersToMeet.length > 0 && this.#node.raft.term === 0;
  }

  /** Whether some starts of this node had `--join` and others did not, and it has no term yet. */
  get isToldToJoin(): boolean {
    return this.#hasJoinChanged && this.#node.raft.term === 0;
  }

  /** Whether this node waits for other initial members. */
  get isWaiting(): boolean {
    return this.mayReplaceRecords && this.#listAwaitedIds().length > 0;
  }

  /**
   * Whether this node has been a member from the beginning, and so would know of an earlier directory of another
   * initial member. A node that was added again abstains until its log tells of that addition.
   */
  get isInitialMember(): boolean {
    const { options, raft, peerStore } = this.#node;
    if (this.mayReplaceRecords) return true;
    const wasAdded = raft.isAbstaining || (raft.log.config.addedAtIndex.get(options.id) ?? 0) > 0;
    return !wasAdded && peerStore.initialMembers.includes(options.id);
  }

  /** A member that was replaced cannot confirm this node. A member with data that does confirm it speaks for both. */
  #listAwaitedIds(): readonly NodeId[] {
    const { handshakes } = this.#node;
    const ids = this.#membersToMeet.filter((id) => !this.#confirmations.has(id));
    const isKnownToStore = [...this.#confirmations.keys()].some((id) => handshakes.getHello(id)?.isLogEmpty === false);
    return isKnownToStore ? ids.filter((id) => (handshakes.getHello(id)?.addedAtIndex ?? 0) === 0) : ids;
  }

  /** The time at which the wait is logged. */
  get deadlineMs(): number {
    return this.isWaiting ? this.#noticeAtMs : Infinity;
  }

  /** The election timer does not fire before this time. */
  get noElectionUntilMs(): number {
    // The first leader's first entry ends the turns, so that they delay no later election.
    const ownTurnMs = this.#node.raft.log.last.index === 0 ? this.#order.waitUntilMs : -Infinity;
    return Math.max(this.#soleVoterWaitUntilMs, ownTurnMs);
  }

  /** The sentence for the status. A node that is refused, or has met a restored member, has better advice already. */
  get problem(): string | undefined {
    const text = this.#joiningText ?? this.#describeWait();
    return text === undefined ? undefined : `It ${text}`;
  }

  get #joiningText(): string | undefined {
    const { options, handshakes } = this.#node;
    const isJoining = this.isToldToJoin && options.memberAddressPolicy === 'needed';
    return isJoining && !handshakes.rejections.has('showsInStatus') ? JOINING_TEXT : undefined;
  }

  #describeWait(): string | undefined {
    const { options, conditions, handshakes } = this.#node;
    const hasBetterAdvice = this.#hasJoinChanged || conditions.has('rejected') || conditions.has('emptyStore');
    if (!this.isWaiting || hasBetterAdvice) return undefined;

    const awaitedIds = this.#listAwaitedIds();
    const names = awaitedIds.map((id) => {
      const address = options.addresses?.get(id);
      return address === undefined ? `n${id}` : `n${id} at ${address}`;
    });
    const haveAllAnswered = awaitedIds.every((id) => handshakes.getHello(id)?.isReceiverStranger === true);
    const startRemedy = `${haveAllAnswered ? 'See the status of' : 'Start'} ${names.length === 1 ? 'that node' : 'them'}`;
    const lossRemedy =
      options.memberAddressPolicy === 'needed'
        ? 'start it with --join, as "New disk" in the guide "Repair a store" says'
        : 'replace it';
    const reason = 'a new store begins only when all its first members have met';
    return `has no data, and waits for ${names.join(', ')}: ${reason}. ${startRemedy}; or, if this node has lost its data, ${lossRemedy}`;
  }

  /** A rejected sole voter must not elect itself before a reconnected peer has had time to reject it again. */
  onConnected(nowMs: number): void {
    const { raft, conditions, options } = this.#node;
    if (!conditions.has('rejected') || !raft.isOnlyVoter) return;
    this.#soleVoterWaitUntilMs = nowMs + (options.soleVoterWaitMs ?? 0);
  }

  /** Handles a hello that this node has accepted. */
  onHello(from: NodeId, hello: EnvelopeOf<'hello'>): void {
    if (!this.mayReplaceRecords) return;
    // A member that comes back on another directory has lost its record of this node.
    if (this.#confirmations.get(from) !== hello.dataDirectoryId) this.#confirmations.delete(from);
    if (!this.#node.handshakes.isHandshakeComplete(from)) return;

    if (hello.isReceiverAdded) this.#endWaitAsNewMember();

    // A peer also accepts nodes whose directory it does not record.
    const isRecorded = hello.receiverMembershipIndex === 0 && hello.isReceiverStranger !== true;
    if (isRecorded) this.#confirmations.set(from, hello.dataDirectoryId);

    // An empty member takes its confirmation back when it is refused or told to join. But this hello may be a late one.
    const isWithheld = hello.isLogEmpty && hello.isReceiverStranger === true;
    if (isWithheld && this.#confirmations.delete(from)) this.#node.handshakes.askAgain(from);

    if (this.isWaiting || this.#loggedText === undefined) return;
    this.#loggedText = undefined;
    this.#node.logEvent('notice', 'founding', isRecorded ? 'has met all first members' : 'was added again');
  }

  /**
   * A node that was added again is a new member, and abstains until it has the log (raft/abstention.ts). The store has
   * begun without it, so the empty folders that it has met may all be stand-ins.
   */
  #endWaitAsNewMember(): void {
    const { peerStore, handshakes } = this.#node;
    peerStore.keepOnly(this.#membersToMeet.filter((id) => handshakes.getHello(id)?.isLogEmpty === false));
    this.#membersToMeet = [];
    peerStore.renew();
  }

  /** Drops a message that arrives during the wait. Only the last request for a pre-vote is kept for afterwards. */
  dropOrHold(message: Message): void {
    if (message.kind === 'vote' && message.isPreVote) this.#heldPreVote = message;
  }

  /** Returns the request that {@link dropOrHold} has kept, once the wait is over. */
  takeHeldPreVote(): Message | undefined {
    if (this.isWaiting) return undefined;
    const message = this.#heldPreVote;
    this.#heldPreVote = undefined;
    return message;
  }

  /**
   * The first election of a new cluster overlaps with the dialling, and each new connection loses the messages in
   * flight. So a candidate asks the peer again, if it is this node's turn.
   */
  onHandshakeComplete(peer: NodeId): void {
    const { raft, options, nowMs } = this.#node;
    if (options.shouldCampaignOnBootstrap !== true || raft.log.last.index > 0) return;
    this.#order.onConnected(peer, nowMs);
    if (nowMs >= this.#order.waitUntilMs && !this.isWaiting) raft.step(nowMs, { kind: 'reconnected', peer });
  }

  /** Call this method in every turn, after the peers' messages. */
  advance(): void {
    if (this.isWaiting) this.#logWait();
    else if (this.#isBootstrapping) this.#startFirstElection();
  }

  /** Logs the awaited members whenever they change. */
  #logWait(): void {
    if (this.#noticeAtMs !== Infinity && this.#node.nowMs < this.#noticeAtMs) return;
    this.#noticeAtMs = Infinity;

    const text = this.#describeWait();
    if (text === undefined || text === this.#loggedText) return;
    this.#loggedText = text;
    this.#node.logEvent('notice', 'founding', text);
  }

  /**
   * Starts an election at once in a new cluster, where there is no leader to disturb. The pre-vote takes place as
   * usual.
   */
  #startFirstElection(): void {
    const { raft, handshakes, conditions, nowMs } = this.#node;
    if (nowMs < this.#soleVoterWaitUntilMs || !conditions.allow('campaign')) return;

    const isNewCluster = raft.term === 0 && raft.leader === 0 && raft.log.last.index === 0;
    const connectedCount = handshakes.handshakenPeers.length + 1;
    if (isNewCluster && connectedCount < majority(raft.log.config.voters.length)) return;

    this.#isBootstrapping = false;
    if (isNewCluster) raft.step(nowMs, { kind: 'campaign' });
  }
}

/**
 * Compares the options of a node that has an empty log with the initial members that its first start has recorded.
 * Returns whether one start has told the node to join, and another has not. The options do not simply win, because a
 * `--join` that gets lost at a restart would then begin an empty store.
 */
function reconcileOptions({ options, fs, raft, peerStore }: FirstStartContext): boolean {
  const { voters, directory } = options;
  const { initialMembers } = peerStore;
  if (initialMembers.length === 0) return voters.length > 0;

  if (raft.term === 0 && voters.length === 0) replaceFile(fs, directory, JOINED_FILE, []);
  if (fs.exists(`${directory}/${JOINED_FILE}`)) return true;

  const recordedText = formatNodeNames(initialMembers);
  const votersText = formatNodeNames(voters.toSorted((a, b) => a - b));
  if (raft.term > 0 || votersText === recordedText) return false;

  const problem = `its first start named the first members ${recordedText}, but this one names ${votersText}`;
  const remedy = 'It holds no data: use a new --data directory, or the --peers of the first start';
  throw new StorageError(`Cannot open data directory "${directory}": ${problem}. ${remedy}`);
}

/**
 * The nodes of a new cluster start and dial each other at the same time. On a busy machine, all their election timers
 * run out before any connection exists. The randomized timeouts (§5.2) then separate nobody: if all nodes asked as soon
 * as they were connected, they would split the vote. So they take turns, in the order of their ids. This only delays a
 * node's own candidacy, and therefore cannot affect safety.
 */
class FirstElectionOrder {
  /** The ids of the initial members, in ascending order. */
  readonly #members: readonly NodeId[];
  /** The number of initial members that come before this node, or -1 if it is none of them. */
  readonly #rank: number;
  /** The members that have been connected. Each counts once, so that a flapping connection delays no election. */
  readonly #seenMembers: Set<NodeId> = new Set();
  #waitUntilMs: number;

  constructor(id: NodeId, initialMembers: readonly NodeId[], nowMs: number) {
    this.#members = initialMembers.toSorted((a, b) => a - b);
    this.#rank = this.#members.indexOf(id);
    this.#waitUntilMs = this.#rank > 0 ? nowMs + DIALLING_WAIT_MS : -Infinity;
  }

  /** Whether this node is the one that starts the first election, without waiting for a timeout. */
  get isFirst(): boolean {
    return this.#rank === 0;
  }

  /** Until this time, the node leaves the first election to the members with lower ids. */
  get waitUntilMs(): number {
    return this.#waitUntilMs;
  }

  /** Handles a completed handshake with a peer. */
  onConnected(peer: NodeId, nowMs: number): void {
    const isNewMember = this.#members.includes(peer) && !this.#seenMembers.has(peer);
    if (this.#rank <= 0 || !isNewMember) return;
    this.#seenMembers.add(peer);

    const hasSeenFirstMember = this.#seenMembers.has(Math.min(...this.#members));
    const firstMemberWaitMs = hasSeenFirstMember ? CONNECTED_FIRST_MEMBER_WAIT_MS : ABSENT_FIRST_MEMBER_WAIT_MS;
    this.#waitUntilMs = nowMs + firstMemberWaitMs + (this.#rank - 1) * TURN_MS;
  }
}
