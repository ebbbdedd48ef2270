/** Explains what a server will do with a message, by listing the checks of Figure 2 of the Raft paper with the actual numbers. */
import { unreachable } from '../../lib/assert.ts';
import { majority } from '../../raft/quorum.ts';
import { RULES, type Rules } from '../../raft/rules.ts';
import { RULE_MUTANTS } from '../../sim/mutants/raft.ts';
import { findTerm } from '../../sim/time-travel/safety.ts';
import type { Frame, Message, Reception, ServerState } from '../../sim/time-travel/trace.ts';

/** Describes how the servers of the run differ from the paper. A `LessonSetup` can be passed directly. */
export interface ReceptionContext {
  /** The name of the rule that is switched off. */
  readonly broken?: string | undefined;
  /** The extensions that are on. Undefined means all of them. */
  readonly extensions?: readonly string[] | undefined;
}

/**
 * The context in which the receiver checks one message. The functions that take it return what the receiver will do, such as
 * `grant its vote`.
 */
interface Delivery {
  readonly message: Message;
  readonly server: ServerState;
  readonly frame: Frame;
  readonly rules: Rules;
  readonly isSticky: boolean;
  /** Records a check, and returns whether the receiver continues. `passes` differs from `holds` if the rule is switched off. */
  readonly check: (holds: boolean, passText: string, failText: string, passes?: boolean) => boolean;
}

/** Predicts the effect of a message if it were delivered in the state of `frame`. */
export function explainReception(message: Message, frame: Frame, context: ReceptionContext): Reception {
  const { id, from, to } = message;
  const server = frame.servers.find((each) => each.id === to);
  const { status, selector, lacksHandshake } = frame.pending.find((each) => each.message.id === id) ?? {};
  if (status === 'lost')
    return createUndeliveredReception(`n${to} will never receive it`, 'The message was lost');
  if (server === undefined || server.status === 'crashed')
    return createUndeliveredReception(`n${to} will not receive it`, `n${to} is down`);
  if (server.faults.includes('failed disk'))
    return createUndeliveredReception(`n${to} will ignore it`, 'Its disk has failed, so it has stopped');
  if (lacksHandshake === true)
    return createUndeliveredReception(
      `n${to} would ignore it now`,
      `It has not accepted the connection from n${from}`,
    );
  const checks: Reception['checks'][number][] = [];
  const check: Delivery['check'] = (holds, passText, failText, passes = holds) => {
    checks.push({
      holds,
      text: `${holds ? passText : failText}${holds === passes ? '' : ', but this rule is off'}`,
    });
    return passes;
  };
  const rules = RULE_MUTANTS.find(({ name }) => name === context.broken)?.rules ?? RULES;
  const isSticky = context.extensions?.includes('stickiness') ?? true;
  const effect = predict({ message, server, frame, rules, isSticky, check });
  const isCut = frame.links.some((link) => link.from === from && link.to === to && link.fault === 'cut');
  if (isCut && status === 'inFlight' && selector !== undefined)
    return createUndeliveredReception(
      `n${to} will not receive it`,
      `The link from n${from} to n${to} is cut`,
    );
  return {
    summary: `${server.status === 'frozen' ? 'Once it is thawed' : 'On delivery'}, n${to} will ${effect}`,
    checks,
  };
}

function createUndeliveredReception(summary: string, text: string): Reception {
  return { summary, checks: [{ holds: false, text }] };
}

function predict(delivery: Delivery): string {
  const { rpc, kind } = delivery.message;
  switch (rpc) {
    case 'RequestVote':
    case 'PreVote':
      return kind === 'request' ? predictVote(delivery) : predictReply(delivery, predictVoteCount);
    case 'AppendEntries':
      return kind === 'request'
        ? predictFromLeader(delivery, predictAppend)
        : predictReply(delivery, predictFollowerReply);
    case 'heartbeat':
      return kind === 'request'
        ? predictFromLeader(delivery, () => 'reset its election timer')
        : predictReply(delivery, predictFollowerReply);
    case 'InstallSnapshot':
      return kind === 'request'
        ? predictFromLeader(delivery, predictInstall)
        : 'note how much of the snapshot has arrived';
    case 'other':
      return 'handle this message, which is not part of Figure 2';
    default:
      return unreachable(rpc);
  }
}

/** Predicts the response to a RequestVote or a PreVote (Figure 2, RequestVote RPC). */
function predictVote({ message, server, frame, rules, isSticky, check }: Delivery): string {
  const { term, from } = message;
  const { currentTerm, trustsLeaderUntilMs = -Infinity } = server;
  const isPreVote = message.rpc === 'PreVote';
  const rejection = isPreVote ? 'refuse the pre-vote' : 'refuse its vote';
  const isTermValid = isPreVote
    ? check(
        term > currentTerm,
        `The proposed term ${term} is later than its own`,
        `It is already in term ${currentTerm}`,
      )
    : checkTerm(message, server, check, 'candidate');
  if (!isTermValid) return rejection;
  // The receiver of a PreVote checks for a live leader even if leader stickiness is off (thesis §9.6).
  if (
    (isSticky || isPreVote) &&
    term > currentTerm &&
    !message.fields.some(({ name }) => name === 'transfer')
  ) {
    const hasLeader = server.role === 'leader' || frame.atMs < trustsLeaderUntilMs;
    const isRuleOn = rules.hasLiveLeader === RULES.hasLiveLeader;
    const noLeaderText = 'It has not heard from a leader within the minimum election timeout';
    const liveLeaderText =
      server.role === 'leader'
        ? 'It is the leader itself'
        : 'It has heard from the leader within the minimum election timeout';
    if (!check(!hasLeader, noLeaderText, liveLeaderText, !hasLeader || !isRuleOn))
      return isPreVote ? rejection : 'ignore the request';
  }
  const prefix = isPreVote ? '' : describeNewTerm(message, server);
  if (
    server.isAbstaining === true &&
    !check(false, '', 'It may have lost entries, and does not vote until it has caught up')
  )
    return prefix + rejection;
  const vote = term > currentTerm ? 0 : (server.votedFor ?? 0);
  const canVoteText = vote === 0 ? `It has not voted in term ${term}` : `It has voted for n${from} before`;
  const alreadyVotedText = `It has already voted for n${vote} in term ${term}`;
  if (
    !isPreVote &&
    !check(RULES.canGrantVote(vote, from), canVoteText, alreadyVotedText, rules.canGrantVote(vote, from))
  )
    return prefix + rejection;
  const candidateLast = {
    index: readField(message, 'lastLogIndex'),
    term: readField(message, 'lastLogTerm'),
  };
  const index = server.log.at(-1)?.index ?? server.snapshot?.lastIncludedIndex ?? 0;
  const own = { index, term: findTerm(server, index) ?? 0 };
  const comparisonText =
    candidateLast.term === own.term
      ? `the same last term, and last index ${candidateLast.index} against ${own.index}`
      : `it ends in term ${candidateLast.term} against term ${own.term}`;
  const passText = `The candidate’s log is at least as up-to-date: ${comparisonText}`;
  const failText = `The candidate’s log is less up-to-date: ${comparisonText}`;
  if (!check(RULES.isUpToDate(candidateLast, own), passText, failText, rules.isUpToDate(candidateLast, own)))
    return prefix + rejection;
  return isPreVote ? 'grant the pre-vote' : `${prefix}grant its vote`;
}

function predictFromLeader(delivery: Delivery, accept: (delivery: Delivery) => string): string {
  const { message, server, check } = delivery;
  if (!checkTerm(message, server, check, 'leader')) return 'reject it';
  if (server.role === 'leader' && server.currentTerm === message.term) {
    check(false, '', `It is the leader of term ${message.term} itself`);
    return 'stop, because a term cannot have two leaders';
  }
  return (
    (describeNewTerm(message, server) || (server.role === 'follower' ? '' : 'become a follower and ')) +
    accept(delivery)
  );
}

/** Predicts how a follower changes its log (Figure 2, AppendEntries RPC, steps 2 to 4). */
function predictAppend({ message, server, rules, check }: Delivery): string {
  const [prevIndex, prevTerm] = [readField(message, 'prevLogIndex'), readField(message, 'prevLogTerm')];
  const baseIndex = server.snapshot?.lastIncludedIndex ?? 0;
  const entries = message.entries.filter(({ index }) => index > baseIndex);
  const conflict = entries.find(({ index, term }) => (findTerm(server, index) ?? term) !== term);
  if (conflict !== undefined && conflict.index <= server.commitIndex) {
    check(false, '', `It has committed another entry at index ${conflict.index}`);
    return 'stop rather than overwrite a committed entry';
  }
  const ownTerm = prevIndex < baseIndex ? prevTerm : findTerm(server, prevIndex);
  const passText =
    prevIndex === 0
      ? 'The entries begin at the start of the log'
      : prevIndex < baseIndex
        ? `Its snapshot includes index ${prevIndex}`
        : `It has an entry of term ${prevTerm} at index ${prevIndex}`;
  const failText =
    ownTerm === undefined
      ? `It has no entry at index ${prevIndex}`
      : `Its entry at index ${prevIndex} is of term ${ownTerm}, not of term ${prevTerm}`;
  if (!check(ownTerm === prevTerm, passText, failText, rules.matchesPrevious(ownTerm, prevTerm)))
    return 'reject it';
  const firstDeletedEntry = entries.find(({ index, term }) => {
    const own = findTerm(server, index);
    return own !== undefined && rules.mustTruncate({ index, term: own }, term);
  });
  const first = firstDeletedEntry ?? conflict;
  if (first !== undefined) {
    const own = `Its entry of term ${findTerm(server, first.index)} at index ${first.index}`;
    const conflicts = `${own} conflicts with the new one and must be deleted`;
    check(
      first === conflict,
      conflicts,
      `${own} is no conflict and must stay`,
      firstDeletedEntry !== undefined,
    );
    if (firstDeletedEntry !== undefined)
      return `replace its entries from index ${firstDeletedEntry.index} on`;
  }
  const count = entries.filter(({ index }) => findTerm(server, index) === undefined).length;
  return count === 0
    ? 'accept it and leave its log as it is'
    : `append ${count === 1 ? 'the entry' : `${count} entries`}`;
}

/** Predicts whether a follower installs a snapshot (Figure 13, InstallSnapshot RPC). */
function predictInstall({ message, server, rules, check }: Delivery): string {
  const index = readField(message, 'lastIncludedIndex');
  const { commitIndex } = server;
  const passText = `The snapshot ends at index ${index}, after its commitIndex ${commitIndex}`;
  const failText = `It has already committed index ${index}`;
  if (!check(index > commitIndex, passText, failText, rules.shouldInstallSnapshot(index, commitIndex)))
    return 'keep its own state';
  return message.fields.some(({ name, value }) => name === 'done' && value === 'true')
    ? 'install the snapshot'
    : 'wait for the rest of the snapshot';
}

/** Figure 2, Rules for Servers: a later term makes any server a follower, and a reply counts only in the term of its request. */
function predictReply(delivery: Delivery, count: (delivery: Delivery) => string): string {
  const { message, server, rules, check } = delivery;
  const { term, rpc, kind } = message;
  // A granted pre-vote carries the term that was proposed, which is the next one.
  const expectedTerm = server.currentTerm + (rpc === 'PreVote' && kind === 'accepted' ? 1 : 0);
  if (term > server.currentTerm && !(rpc === 'PreVote' && kind === 'accepted')) {
    check(false, '', `The reply’s term ${term} is later than its own term ${server.currentTerm}`);
    return `${server.role === 'follower' ? 'move to' : 'become a follower in'} term ${term}`;
  }
  const passText = `The reply is of term ${term}, as expected`;
  const failText = `The reply is of term ${term}, not of term ${expectedTerm}`;
  if (!check(term === expectedTerm, passText, failText, rules.isCurrentReply(term, expectedTerm)))
    return 'ignore the reply';
  const role = rpc === 'PreVote' ? 'preCandidate' : rpc === 'RequestVote' ? 'candidate' : 'leader';
  const name = { preCandidate: 'asking for pre-votes', candidate: 'a candidate', leader: 'the leader' }[role];
  return check(server.role === role, `It is still ${name}`, `It is no longer ${name}`)
    ? count(delivery)
    : 'ignore the reply';
}

function toVote(from: number): { readonly from: number; readonly granted: boolean } {
  return { from, granted: true };
}

function predictVoteCount({ message, server, frame, rules, check }: Delivery): string {
  if (message.kind === 'rejected') return 'get no vote from this reply';
  const { from } = message;
  const isNew = !server.votes.includes(from);
  const countsTwice = rules.electionResult([[1, 2, 3]], [toVote(1), toVote(1)]) === 'won';
  if (
    !check(isNew, `It has not counted n${from} yet`, `It has counted n${from} already`, isNew || countsTwice)
  )
    return 'ignore the reply';
  const voters = listVoters(frame);
  // The frame does not show how often a vote was counted.
  if (voters === undefined || countsTwice) return 'count the vote';
  const votes = [...server.votes, from];
  const voteCount = `${votes.length} of ${voters.length} votes`;
  const hasWon = rules.electionResult([voters], votes.map(toVote)) === 'won';
  const isMajority = votes.length >= majority(voters.length);
  if (!check(isMajority, `${voteCount} are a majority`, `${voteCount} are no majority`, hasWon))
    return 'count the vote';
  return message.rpc === 'PreVote' ? 'become a candidate' : 'become the leader';
}

/** Predicts how a leader handles the reply of a follower (Figure 2, Rules for Servers, Leaders). */
function predictFollowerReply({ message, server, frame, rules, check }: Delivery): string {
  const { from, kind, rpc } = message;
  const progress = server.progress.find(({ id }) => id === from);
  if (progress === undefined || (kind === 'rejected' && message.fields.length === 2))
    return 'ignore the reply';
  if (rpc === 'heartbeat') return `note that n${from} still follows it`;
  if (kind === 'rejected')
    return `retry from an earlier nextIndex for n${from}, unless it has done so already`;
  const matchIndex = readField(message, 'matchIndex');
  const isBeyond = matchIndex > progress.matchIndex;
  const beyondText = `Index ${matchIndex} is ${isBeyond ? '' : 'not '}beyond matchIndex ${progress.matchIndex}`;
  const isSet = rules.matchAfter(progress.matchIndex, matchIndex) !== progress.matchIndex;
  if (!check(isBeyond, beyondText, beyondText, isSet)) return 'ignore the reply';
  const update = `set matchIndex of n${from} to ${matchIndex}`;
  const voters = listVoters(frame);
  if (voters === undefined || matchIndex <= server.commitIndex) return update;
  const findMatch = (id: number): number =>
    id === from
      ? matchIndex
      : (server.progress.find((each) => each.id === id)?.matchIndex ?? server.log.at(-1)?.index ?? 0);
  const replicatedIndex = rules.replicatedIndex([voters], findMatch);
  const index = replicatedIndex > server.commitIndex ? replicatedIndex : matchIndex;
  const count = voters.filter((id) => findMatch(id) >= index).length;
  const copies = `Index ${index} is known to be on ${count} of ${voters.length} servers`;
  const isMajority = count >= majority(voters.length);
  if (
    !check(
      isMajority,
      `${copies}, a majority`,
      `${copies}, no majority`,
      replicatedIndex > server.commitIndex,
    )
  )
    return update;
  const term = findTerm(server, index) ?? 0;
  const passText = `That entry is of its current term ${term}`;
  const failText = `That entry is of term ${term}, not of its current term`;
  return check(
    term === server.currentTerm,
    passText,
    failText,
    rules.canCommitByCounting(term, server.currentTerm),
  )
    ? `commit index ${index}`
    : update;
}

function checkTerm(
  { term }: Message,
  { currentTerm }: ServerState,
  check: Delivery['check'],
  sender: string,
): boolean {
  const start = `The ${sender}’s term ${term} is`;
  return check(
    term >= currentTerm,
    `${start} not older than its own`,
    `${start} older than its own term ${currentTerm}`,
  );
}

function describeNewTerm({ term }: Message, { currentTerm, role }: ServerState): string {
  return term <= currentTerm
    ? ''
    : `${role === 'follower' ? 'move to' : 'become a follower in'} term ${term} and `;
}

/** Returns the voters, or undefined during a membership change, when servers may disagree about them. */
function listVoters({ servers }: Frame): readonly number[] | undefined {
  const isChanging = servers.some(({ membership }) => membership !== 'voter');
  return isChanging ? undefined : servers.map(({ id }) => id);
}

function readField({ fields }: Message, name: string): number {
  return Number(fields.find((field) => field.name === name)?.value);
}
