/**
 * Explains what a server will do with a message, by listing the checks of Figure 2 of the Raft paper with the actual
 * numbers.
 */

import { unreachable } from '../../lib/assert.ts';
import { majority } from '../../raft/quorum.ts';
import { RULES, type Rules } from '../../raft/rules.ts';
import { RULE_MUTANTS } from '../../sim/mutants/raft.ts';
import { findTerm } from '../../sim/trace/safety.ts';
import type { Frame, Message, DeliveryPreview, ServerState } from '../../sim/trace/trace.ts';
import { findLogEnd } from './run-history.ts';

/** Ends the text of a check whose result the receiver disregards, because the level has switched that rule off. */
const RULE_OFF_SUFFIX = ', but this rule is off';

/** Describes how the servers of the run differ from the paper. A `LessonSetup` can be passed directly. */
export interface RaftVariant {
  /** The name of the mutant that switches off a rule of Raft, if the run has one. */
  readonly mutantName?: string | undefined;
  /** The extensions that are enabled. If this field is undefined, all extensions are enabled. */
  readonly extensions?: readonly string[] | undefined;
}

/**
 * The context in which the receiver checks one message. Each `predict…` function takes this context and returns a
 * phrase that says what the receiver will do, such as `grant its vote`.
 */
interface DeliveryContext {
  readonly message: Message;
  readonly server: ServerState;
  readonly frame: Frame;
  readonly rules: Rules;
  readonly hasLeaderStickiness: boolean;
  /**
   * Records one check for display, and returns whether the receiver continues. `isMet` says whether the condition of
   * Figure 2 is met. `isAccepted` says whether the receiver treats the condition as met. The two differ only if the
   * rule is switched off.
   */
  readonly check: (isMet: boolean, passText: string, failText: string, isAccepted?: boolean) => boolean;
  readonly setEffect: (effect: DeliveryPreview['effect']) => void;
}

/** Predicts the effect of a message if it were delivered in the state of `frame`. */
export function previewDelivery(message: Message, frame: Frame, context: RaftVariant): DeliveryPreview {
  const { id, from, to } = message;
  const server = frame.servers.find((each) => each.id === to);
  const { status, selector, lacksHandshake } = frame.pending.find((each) => each.message.id === id) ?? {};
  if (status === 'lost') return createUndeliverablePreview(`n${to} will never receive it`, 'The message was lost');
  if (server === undefined || server.status === 'crashed') {
    return createUndeliverablePreview(`n${to} will not receive it`, `n${to} is down`);
  }
  if (server.faults.includes('failed disk')) {
    return createUndeliverablePreview(`n${to} will ignore it`, 'Its disk has failed, so it has stopped');
  }
  if (server.faults.includes('conflict')) {
    return createUndeliverablePreview(`n${to} will ignore it`, 'It has stopped because of a conflict');
  }
  if (lacksHandshake === true) {
    return createUndeliverablePreview(`n${to} would ignore it now`, `It has not accepted the connection from n${from}`);
  }

  const checks: DeliveryPreview['checks'][number][] = [];
  const check: DeliveryContext['check'] = (isMet, passText, failText, isAccepted = isMet) => {
    const text = isMet ? passText : failText;
    checks.push(isMet === isAccepted ? { isMet, text } : { isMet, text: text + RULE_OFF_SUFFIX, isRuleOff: true });
    return isAccepted;
  };
  const rules = RULE_MUTANTS.find(({ name }) => name === context.mutantName)?.rules ?? RULES;
  const hasLeaderStickiness = context.extensions?.includes('stickiness') ?? true;
  let effect: DeliveryPreview['effect'];
  const setEffect: DeliveryContext['setEffect'] = (value) => void (effect = value);
  const phrase = predictEffect({ message, server, frame, rules, hasLeaderStickiness, check, setEffect });

  const isCut = frame.links.some((link) => link.from === from && link.to === to && link.fault === 'cut');
  if (isCut && status === 'inFlight' && selector !== undefined) {
    return createUndeliverablePreview(`n${to} will not receive it`, `The link from n${from} to n${to} is cut`);
  }
  return {
    summary: `${server.status === 'frozen' ? 'Once it is thawed' : 'On delivery'}, n${to} will ${phrase}`,
    effect,
    checks,
  };
}

function createUndeliverablePreview(summary: string, text: string): DeliveryPreview {
  return { summary, checks: [{ isMet: false, text }] };
}

function predictEffect(delivery: DeliveryContext): string {
  const { rpc, kind } = delivery.message;
  switch (rpc) {
    case 'RequestVote':
    case 'PreVote':
      return kind === 'request' ? predictVote(delivery) : predictReply(delivery, predictVoteCount);
    case 'AppendEntries':
      return kind === 'request'
        ? predictLeaderRequest(delivery, predictAppend)
        : predictReply(delivery, predictFollowerReply);
    case 'heartbeat':
      return kind === 'request'
        ? predictLeaderRequest(delivery, predictHeartbeat)
        : predictReply(delivery, predictFollowerReply);
    case 'InstallSnapshot':
      return kind === 'request'
        ? predictLeaderRequest(delivery, predictInstall)
        : 'note how much of the snapshot has arrived';
    case 'other':
      return 'handle this message, which is not part of Figure 2';
    default:
      return unreachable(rpc);
  }
}

/** Predicts the response to a RequestVote or a PreVote (Figure 2, RequestVote RPC). */
function predictVote({ message, server, frame, rules, hasLeaderStickiness, check }: DeliveryContext): string {
  const { term, from } = message;
  const { currentTerm, trustsLeaderUntilMs = -Infinity } = server;
  const isPreVote = message.rpc === 'PreVote';
  const rejectionText = isPreVote ? 'refuse the pre-vote' : 'refuse its vote';

  const isTermValid = isPreVote
    ? check(
        term > currentTerm,
        `The proposed term ${term} is later than its own`,
        `It is already in term ${currentTerm}`,
      )
    : checkTerm(message, server, check, 'candidate');
  if (!isTermValid) return rejectionText;

  // The receiver of a PreVote checks for a live leader even if leader stickiness is off (thesis §9.6).
  const isTransfer = message.fields.some(({ name }) => name === 'transfer');
  if ((hasLeaderStickiness || isPreVote) && term > currentTerm && !isTransfer) {
    const hasLeader = server.role === 'leader' || frame.atMs < trustsLeaderUntilMs;
    const isRuleOn = rules.hasLiveLeader === RULES.hasLiveLeader;
    const noLeaderText = 'It has not heard from a leader within the minimum election timeout';
    const liveLeaderText =
      server.role === 'leader'
        ? 'It is the leader itself'
        : 'It has heard from the leader within the minimum election timeout';
    const mayVote = check(!hasLeader, noLeaderText, liveLeaderText, !hasLeader || !isRuleOn);
    if (!mayVote) return isPreVote ? rejectionText : 'ignore the request';
  }

  const prefix = isPreVote ? '' : describeNewTerm(message, server);
  const candidateLastEntry = {
    index: readField(message, 'lastLogIndex'),
    term: readField(message, 'lastLogTerm'),
  };
  const mayLackLostEntries =
    server.lostLog !== undefined && !rules.canVoteAfterLoss(server.lostLog, candidateLastEntry);
  if (mayLackLostEntries) {
    check(false, '', 'It may have lost entries that the candidate lacks');
    return prefix + rejectionText;
  }

  const votedFor = term > currentTerm ? 0 : (server.votedFor ?? 0);
  const canVoteText = votedFor === 0 ? `It has not voted in term ${term}` : `It has voted for n${from} before`;
  const alreadyVotedText = `It has already voted for n${votedFor} in term ${term}`;
  if (!isPreVote) {
    const hasVoteLeft = check(
      RULES.canGrantVote(votedFor, from),
      canVoteText,
      alreadyVotedText,
      rules.canGrantVote(votedFor, from),
    );
    if (!hasVoteLeft) return prefix + rejectionText;
  }

  const ownLastEntry = findLogEnd(server);
  const indexesText = `${candidateLastEntry.index} versus ${ownLastEntry.index}`;
  const comparisonText =
    candidateLastEntry.term === ownLastEntry.term
      ? `the last entries have the same term, and its last index is ${indexesText}`
      : `its last entry has term ${candidateLastEntry.term} versus ${ownLastEntry.term}`;
  const passText = `The candidate’s log is at least as up-to-date: ${comparisonText}`;
  const failText = `The candidate’s log is less up-to-date: ${comparisonText}`;
  const isUpToDate = RULES.isUpToDate(candidateLastEntry, ownLastEntry);
  const acceptsLog = check(isUpToDate, passText, failText, rules.isUpToDate(candidateLastEntry, ownLastEntry));
  if (!acceptsLog) return prefix + rejectionText;
  return isPreVote ? 'grant the pre-vote' : `${prefix}grant its vote`;
}

function predictLeaderRequest(
  delivery: DeliveryContext,
  predictIfAccepted: (delivery: DeliveryContext) => string,
): string {
  const { message, server, check } = delivery;
  if (!checkTerm(message, server, check, 'leader')) return 'reject it';
  if (server.role === 'leader' && server.currentTerm === message.term) {
    check(false, '', `It is the leader of term ${message.term} itself`);
    return 'stop, because a term cannot have two leaders';
  }
  return (
    (describeNewTerm(message, server) || (server.role === 'follower' ? '' : 'become a follower and ')) +
    predictIfAccepted(delivery)
  );
}

/** Predicts what a follower learns from a heartbeat (Figure 2, AppendEntries RPC, step 5). */
function predictHeartbeat({ message, server }: DeliveryContext): string {
  const leaderCommit = readField(message, 'leaderCommit');
  return `reset its election timer${leaderCommit > server.commitIndex ? `, and raise its commitIndex to ${leaderCommit}` : ''}`;
}

/** Predicts how a follower changes its log (Figure 2, AppendEntries RPC, steps 2 to 4). */
function predictAppend({ message, server, rules, check }: DeliveryContext): string {
  const prevIndex = readField(message, 'prevLogIndex');
  const prevTerm = readField(message, 'prevLogTerm');
  const snapshotIndex = server.snapshot?.lastIncludedIndex ?? 0;
  const entries = message.entries.filter(({ index }) => index > snapshotIndex);
  const conflict = entries.find(({ index, term }) => (findTerm(server, index) ?? term) !== term);
  if (conflict !== undefined && conflict.index <= server.commitIndex) {
    check(false, '', `It has committed another entry at index ${conflict.index}`);
    return 'stop rather than overwrite a committed entry';
  }

  const ownTerm = prevIndex < snapshotIndex ? prevTerm : findTerm(server, prevIndex);
  let passText = `It has an entry of term ${prevTerm} at index ${prevIndex}`;
  if (prevIndex === 0) passText = 'The entries begin at the start of the log';
  else if (prevIndex < snapshotIndex) passText = `Its snapshot includes index ${prevIndex}`;
  const failText =
    ownTerm === undefined
      ? `It has no entry at index ${prevIndex}`
      : `Its entry at index ${prevIndex} is of term ${ownTerm}, not of term ${prevTerm}`;
  const isAccepted = check(ownTerm === prevTerm, passText, failText, rules.matchesPrevious(ownTerm, prevTerm));
  if (!isAccepted) return 'reject it';

  const firstDeletedEntry = entries.find(({ index, term }) => {
    const termAtIndex = findTerm(server, index);
    return termAtIndex !== undefined && rules.mustTruncate({ index, term: termAtIndex }, term);
  });
  const affectedEntry = firstDeletedEntry ?? conflict;
  if (affectedEntry !== undefined) {
    const ownEntryText = `Its entry of term ${findTerm(server, affectedEntry.index)} at index ${affectedEntry.index}`;
    const conflictText = `${ownEntryText} conflicts with the new one and must be deleted`;
    check(
      affectedEntry === conflict,
      conflictText,
      `${ownEntryText} does not conflict and must stay`,
      firstDeletedEntry !== undefined,
    );
    if (firstDeletedEntry !== undefined) return `replace its entries from index ${firstDeletedEntry.index} on`;
  }

  const newEntryCount = entries.filter(({ index }) => findTerm(server, index) === undefined).length;
  if (newEntryCount === 0) return 'accept it and leave its log as it is';
  return newEntryCount === 1 ? 'append the entry' : `append ${newEntryCount} entries`;
}

/** Predicts whether a follower installs a snapshot (Figure 13, InstallSnapshot RPC). */
function predictInstall({ message, server, rules, check, setEffect }: DeliveryContext): string {
  const index = readField(message, 'lastIncludedIndex');
  const { commitIndex } = server;
  const passText = `The snapshot ends at index ${index}, after its commitIndex ${commitIndex}`;
  const failText = `It has already committed index ${index}`;
  if (!check(index > commitIndex, passText, failText, rules.shouldInstallSnapshot(index, commitIndex))) {
    return 'keep its own state';
  }
  const isLastPart = message.fields.some(({ name, value }) => name === 'done' && value === 'true');
  if (!isLastPart) return 'wait for the rest of the snapshot';
  setEffect('installSnapshot');
  return 'install the snapshot';
}

/**
 * Predicts how a server handles a reply. A later term makes any server a follower, and a reply counts only in the term
 * of its request (Figure 2, Rules for Servers).
 */
function predictReply(delivery: DeliveryContext, predictIfAccepted: (delivery: DeliveryContext) => string): string {
  const { message, server, rules, check } = delivery;
  const { term, rpc, kind } = message;
  // A granted pre-vote carries the term that was proposed, which is the next one.
  const isGrantedPreVote = rpc === 'PreVote' && kind === 'accepted';
  const expectedTerm = server.currentTerm + (isGrantedPreVote ? 1 : 0);
  if (term > server.currentTerm && !isGrantedPreVote) {
    check(false, '', `The reply’s term ${term} is later than its own term ${server.currentTerm}`);
    return `${server.role === 'follower' ? 'move to' : 'become a follower in'} term ${term}`;
  }

  const passText = `The reply is of term ${term}, as expected`;
  const failText = `The reply is of term ${term}, not of term ${expectedTerm}`;
  const isCurrent = check(term === expectedTerm, passText, failText, rules.isCurrentReply(term, expectedTerm));
  if (!isCurrent) return 'ignore the reply';

  const campaignRole = rpc === 'PreVote' ? 'preCandidate' : 'candidate';
  const role = rpc === 'PreVote' || rpc === 'RequestVote' ? campaignRole : 'leader';
  const roleText = { preCandidate: 'asking for pre-votes', candidate: 'a candidate', leader: 'the leader' }[role];
  const hasRole = check(server.role === role, `It is still ${roleText}`, `It is no longer ${roleText}`);
  if (!hasRole) return 'ignore the reply';
  return predictIfAccepted(delivery);
}

function createGrantedVote(from: number): { readonly from: number; readonly granted: boolean } {
  return { from, granted: true };
}

function predictVoteCount({ message, server, frame, rules, check }: DeliveryContext): string {
  if (message.kind === 'rejected') return 'get no vote from this reply';

  const { from } = message;
  const isNewVoter = !server.votes.includes(from);
  // To find out whether the active rules count a voter twice, give them two votes from the same voter.
  const isCountingDuplicates =
    rules.electionResult([[1, 2, 3]], [createGrantedVote(1), createGrantedVote(1)]) === 'won';
  const isCounted = isNewVoter || isCountingDuplicates;
  check(isNewVoter, `It has not counted n${from} yet`, `It has counted n${from} already`, isCounted);
  if (!isCounted) return 'ignore the reply';

  const voters = listVoters(frame);
  // The frame lists each voter only once, so the tally is unknown if duplicates are counted.
  if (voters === undefined || isCountingDuplicates) return 'count the vote';
  const votes = [...server.votes, from];
  const voteCountText = `With this reply it has received ${votes.length} of ${voters.length} votes`;
  const hasWon = rules.electionResult([voters], votes.map(createGrantedVote)) === 'won';
  const isMajority = votes.length >= majority(voters.length);
  check(isMajority, `${voteCountText}, a majority`, `${voteCountText}, not a majority`, hasWon);
  if (!hasWon) return 'count the vote';
  return message.rpc === 'PreVote' ? 'become a candidate' : 'become the leader';
}

/** Predicts how a leader handles the reply of a follower (Figure 2, Rules for Servers, Leaders). */
function predictFollowerReply({ message, server, frame, rules, check, setEffect }: DeliveryContext): string {
  const { from, kind, rpc } = message;
  const progress = server.progress.find(({ id }) => id === from);
  // A rejection that has only the fields `term` and `success` is the reply to a request from an earlier term. It says
  // nothing about the follower's log.
  if (progress === undefined || (kind === 'rejected' && message.fields.length === 2)) return 'ignore the reply';
  if (rpc === 'heartbeat') return `note that n${from} still follows it`;
  if (kind === 'rejected') {
    setEffect('retry');
    return `retry from an earlier nextIndex for n${from}, unless it has done so already`;
  }

  const matchIndex = readField(message, 'matchIndex');
  const isBeyondMatchIndex = matchIndex > progress.matchIndex;
  const relation = `${isBeyondMatchIndex ? '' : 'not '}beyond`;
  const beyondText = `Index ${matchIndex} is ${relation} matchIndex ${progress.matchIndex}`;
  const isMatchIndexUpdated = rules.matchAfterAck(progress.matchIndex, matchIndex) !== progress.matchIndex;
  check(isBeyondMatchIndex, beyondText, beyondText, isMatchIndexUpdated);
  if (!isMatchIndexUpdated) return 'ignore the reply';

  const updateText = `set matchIndex of n${from} to ${matchIndex}`;
  const voters = listVoters(frame);
  if (voters === undefined || matchIndex <= server.commitIndex) return updateText;
  const getMatchIndex = (id: number): number =>
    id === from
      ? matchIndex
      : (server.progress.find((each) => each.id === id)?.matchIndex ?? server.log.at(-1)?.index ?? 0);

  const replicatedIndex = rules.replicatedIndex([voters], getMatchIndex);
  const index = replicatedIndex > server.commitIndex ? replicatedIndex : matchIndex;
  const copyCount = voters.filter((id) => getMatchIndex(id) >= index).length;
  const copiesText = `Index ${index} is known to be on ${copyCount} of ${voters.length} servers`;
  const isMajority = copyCount >= majority(voters.length);
  const isReplicated = replicatedIndex > server.commitIndex;
  check(isMajority, `${copiesText}, a majority`, `${copiesText}, not a majority`, isReplicated);
  if (!isReplicated) return updateText;

  const term = findTerm(server, index) ?? 0;
  const passText = `That entry is of its current term ${term}`;
  const failText = `That entry is of term ${term}, not of its current term`;
  const canCommit = rules.canCommitByCounting(term, server.currentTerm);
  check(term === server.currentTerm, passText, failText, canCommit);
  return canCommit ? `commit index ${index}` : updateText;
}

function checkTerm(
  { term }: Message,
  { currentTerm }: ServerState,
  check: DeliveryContext['check'],
  sender: string,
): boolean {
  const prefix = `The ${sender}’s term ${term} is`;
  return check(
    term >= currentTerm,
    `${prefix} not older than its own`,
    `${prefix} older than its own term ${currentTerm}`,
  );
}

/** Returns a phrase that says that the server adopts the message's later term, or '' if the term is not later. */
function describeNewTerm({ term }: Message, { currentTerm, role }: ServerState): string {
  return term <= currentTerm ? '' : `${role === 'follower' ? 'move to' : 'become a follower in'} term ${term} and `;
}

/** Returns the voters, or undefined during a membership change, when servers may disagree about them. */
function listVoters({ servers }: Frame): readonly number[] | undefined {
  const isChanging = servers.some(({ membership }) => membership !== 'voter');
  return isChanging ? undefined : servers.map(({ id }) => id);
}

export function readField({ fields }: Message, name: string): number {
  return Number(fields.find((field) => field.name === name)?.value);
}
