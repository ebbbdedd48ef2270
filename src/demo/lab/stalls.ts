/**
 * Finds out why a cluster makes no progress in the fault-free phase, from the steps of its nodes and the timers that they set.
 * The comment on each detector states the mistake that it finds.
 */
import { at } from '../../lib/assert.ts';
import { RULES } from './figure2.ts';
import { LATENCY_MS } from './liveness.ts';
import { measureTimeouts } from './probe.ts';
import { countCommonEntries } from './safety.ts';
import {
  type Detector,
  type Finding,
  type Trace,
  type TracedStep,
  createFinding,
  detect,
  formatLog,
  formatNodes,
  hasEntry,
  isCampaign,
  isUpToDate,
  isElectionWin,
  listEarlierSteps,
  readField,
} from './trace.ts';
import type { WorldNode } from './world.ts';

const listFaultFreeSteps = ({ steps }: Trace): TracedStep[] => steps.filter(({ atMs }) => atMs !== undefined);
const countMsBetween = (first: TracedStep, second: TracedStep): number =>
  Math.round((second.atMs ?? 0) - (first.atMs ?? 0));

/**
 * Whether a timeout made a node attempt an election by sending to its peers. With pre-vote, the node is not yet a candidate at
 * that point.
 */
function isElectionAttempt({ input, state, sent }: TracedStep): boolean {
  return input.kind === 'timer' && state.role !== 'leader' && sent.length > 1;
}

/** A node gets a request for its vote that it should grant, and does not. */
const detectRejectedVote: Detector = (step, trace) => {
  const { node, before, state, received } = step;
  if (received?.purpose !== 'vote request') return undefined;
  const { from, sender } = received;
  const term = sender.currentTerm;
  if (state.currentTerm > term || !isUpToDate(sender, before)) return undefined;
  if (state.currentTerm < term) {
    // A node that has had a leader may rightly ignore candidates for a while (§6).
    if (trace.messages.some(({ purpose }) => purpose === 'append request')) return undefined;
    return createFinding(
      step,
      `n${node} gets a request of term ${term} from n${from}, and stays in term ${state.currentTerm}.`,
      RULES.higherTerm,
    );
  }
  if (state.votedFor === from) {
    if (step.sent.length === 0)
      return createFinding(step, `n${node} votes for n${from}, but sends no response.`, RULES.respond);
    if (readField(step.sent[0], 'voteGranted') !== false) return undefined;
    return createFinding(
      step,
      `n${node} has votedFor n${from}, but its response to n${from} refuses the vote.`,
      RULES.vote,
    );
  }
  if (state.votedFor === null) {
    if (readField(step.sent[0], 'voteGranted') === true) return undefined;
    const comparison = isUpToDate(before, sender) ? 'as up-to-date as' : 'more up-to-date than';
    const text = `n${node} has not voted in term ${term}, and refuses its vote to n${from}, whose log ${formatLog(sender)} is ${comparison} its own ${formatLog(before)}.`;
    return createFinding(step, text, RULES.upToDate);
  }
  if (before.currentTerm === term || before.votedFor !== state.votedFor) return undefined;
  const text = `n${node} enters term ${term} with votedFor n${state.votedFor}, a vote of an earlier term, and refuses n${from}.`;
  return createFinding(step, text, RULES.votedFor);
};

/** A candidate requests no votes, or does not start a new term. */
const detectEmptyCampaign: Detector = (step) => {
  const { node, input, before, state, sent } = step;
  if (input.kind !== 'timer' || state.role !== 'candidate') return undefined;
  if (isCampaign(step) && sent.length === 0)
    return createFinding(step, `n${node} becomes a candidate, and sends no message.`, RULES.campaign);
  if (state.currentTerm > 0 || before.role !== 'follower' || state.votedFor !== node) return undefined;
  return createFinding(step, `n${node} starts an election, and stays in term 0.`, RULES.campaign);
};

/** A candidate has received the votes of a majority, and never leads that term. */
function findUncountedVotes(trace: Trace): Finding | undefined {
  const faultFreeSteps = listFaultFreeSteps(trace);
  const wonTerms = new Set(faultFreeSteps.filter(isElectionWin).map(({ state }) => state.currentTerm));
  const votersByCampaign = new Map<string, Set<number>>();
  for (const step of faultFreeSteps) {
    const { node, state, received } = step;
    const term = state.currentTerm;
    if (state.role !== 'candidate' || wonTerms.has(term) || received?.purpose !== 'vote response') continue;
    if (received.sender.currentTerm !== term || received.sender.votedFor !== node) continue;
    const voters = (votersByCampaign.get(`${node} ${term}`) ?? new Set([node])).add(received.from);
    votersByCampaign.set(`${node} ${term}`, voters);
    if (voters.size < trace.world.majority) continue;
    const text = `n${node} has the votes of ${voters.size} of ${trace.world.nodes.length} nodes in term ${term} (${formatNodes(voters)}), and stays a candidate.`;
    return createFinding(step, text, RULES.majority);
  }
  return undefined;
}

/** A node has no timer, so it cannot start an election. The mistake is at the step that left it without one. */
function findMissingTimer(trace: Trace, nodes: readonly WorldNode[]): Finding | undefined {
  const node = nodes.find(({ timers, state }) => timers.size === 0 && state.role !== 'leader');
  if (node === undefined) return undefined;
  const ownSteps = trace.steps.filter((step) => step.node === node.id);
  const last = ownSteps.findLast(
    (step) =>
      step.input.kind === 'timer' ||
      step.input.kind === 'restart' ||
      step.effects.some(({ kind }) => kind === 'clearTimer'),
  );
  const stepDown = ownSteps.findLast(
    ({ before, state }) => before.role === 'leader' && state.role !== 'leader',
  );
  const text = `n${node.id} is a ${node.state.role} without a running timer, so it never starts an election.`;
  if (last?.input.kind === 'restart')
    return createFinding(last, `${text} Its constructor set none.`, RULES.electionTimer);
  if (stepDown !== undefined && !ownSteps.slice(ownSteps.indexOf(stepDown)).some(isCampaign)) {
    return createFinding(
      stepDown,
      `${text} It has had no election timer since it stopped being the leader.`,
      RULES.electionTimer,
    );
  }
  return createFinding(
    last,
    `${text} Its last timer ended in this step, and a timer fires only once.`,
    node.state.role === 'candidate' ? RULES.campaign : RULES.electionTimer,
  );
}

/** The election timeouts give no candidate enough time to win. */
function findBadTimeouts(trace: Trace): Finding | undefined {
  const campaigns = listFaultFreeSteps(trace).filter(isElectionAttempt);
  const ownSteps = campaigns.filter(({ node }) => node === campaigns.at(-1)?.node);
  const gaps = ownSteps
    .slice(1)
    .map((step, i) => countMsBetween(at(ownSteps, i), step))
    .toSorted((a, b) => a - b);
  if (gaps.length < 3) return undefined;
  const step = at(ownSteps, 1);
  const [medianMs, longestMs] = [at(gaps, gaps.length >> 1), at(gaps, gaps.length - 1)];
  if (medianMs <= 2 * LATENCY_MS) {
    const text = `n${step.node} starts a new election after about ${medianMs} ms, but a request and its response take ${2 * LATENCY_MS} ms.`;
    return createFinding(step, text, RULES.timing);
  }
  const rivals = campaigns.filter((other) => Math.abs(countMsBetween(other, step)) <= LATENCY_MS);
  if (longestMs - at(gaps, 0) > LATENCY_MS || rivals.length < 2) return undefined;
  const text = `${formatNodes(rivals.map(({ node }) => node))} start their elections together, every ${longestMs} ms, and split the vote each time.`;
  return createFinding(step, text, RULES.splitVote);
}

/** The node with the most up-to-date log could win, but does not start an election. */
function findIdleNode(trace: Trace, running: readonly WorldNode[]): Finding | undefined {
  const faultFreeSteps = listFaultFreeSteps(trace);
  const bestNode = running.find((node) => running.every((peer) => isUpToDate(node.state, peer.state)));
  const ownSteps = faultFreeSteps
    .slice(faultFreeSteps.length >> 1)
    .filter(({ node }) => node === bestNode?.id);
  if (bestNode === undefined || bestNode.state.role === 'leader' || ownSteps.some(isElectionAttempt))
    return undefined;
  const rejection = faultFreeSteps.find(
    ({ node, state, received }) =>
      node === bestNode.id && received?.purpose === 'vote request' && state.votedFor !== received.from,
  );
  if (
    rejection !== undefined &&
    (rejection.effects.some(({ kind }) => kind === 'setTimer') || faultFreeSteps.some(isCampaign))
  ) {
    const isRestarted = rejection.effects.some(({ kind }) => kind === 'setTimer');
    const text = `n${bestNode.id} could win with its log, but starts no election${isRestarted ? '. It restarts its timer when it refuses a vote, as in this step' : ' while it refuses the others its vote'}.`;
    return createFinding(rejection, text, RULES.electionTimer);
  }
  const timeout = faultFreeSteps.find(({ node, input }) => node === bestNode.id && input.kind === 'timer');
  const text =
    timeout === undefined
      ? `No timer of n${bestNode.id} fires in all that time.`
      : `The timers of n${bestNode.id} fire, but it starts no election.`;
  return createFinding(timeout, text, RULES.electionTimer, RULES.campaign);
}

/** Describes the first attempt at an election, if nothing more exact is known. */
function findFailedElection(trace: Trace): Finding | undefined {
  const faultFreeSteps = listFaultFreeSteps(trace);
  const attempt = faultFreeSteps.find(isElectionAttempt);
  if (attempt === undefined) return undefined;
  const receivedResponses = faultFreeSteps.filter(
    ({ node, received }) => node === attempt.node && received?.origin.received?.origin === attempt,
  );
  const last = receivedResponses.at(-1);
  const outcome =
    last === undefined
      ? 'None of them responds'
      : `After ${receivedResponses.length} responses it is a ${last.state.role} in term ${last.state.currentTerm}`;
  const text = `n${attempt.node} times out and turns to its peers. ${outcome}, and later attempts fail too.`;
  return createFinding(
    attempt,
    text,
    ...(last === undefined ? [RULES.respond, RULES.vote] : [RULES.vote, RULES.majority]),
  );
}

/** A node starts an election although a leader of its term is running. */
const detectNeedlessElection: Detector = (step, trace) => {
  const { node, input, before, state } = step;
  const isDeposed =
    before.role === 'leader' && state.role !== 'leader' && state.currentTerm === before.currentTerm;
  if (isDeposed || (before.role === 'leader' && isCampaign(step))) {
    return createFinding(
      step,
      `n${node} leads term ${before.currentTerm}, and becomes a ${state.role} although it has heard of no later term.`,
      input.kind === 'timer' ? RULES.electionTimer : RULES.higherTerm,
    );
  }
  if (input.kind !== 'timer' || !isElectionAttempt(step)) return undefined;
  const earlierSteps = listEarlierSteps(trace, step).filter(({ atMs }) => atMs !== undefined);
  const victory = earlierSteps.findLast(
    (each) => isElectionWin(each) && each.state.currentTerm === before.currentTerm,
  );
  if (victory === undefined || countMsBetween(victory, step) <= 2 * LATENCY_MS) return undefined;
  const leader = victory.node;
  const lastHeardStep = earlierSteps.findLast(
    (each) =>
      each.node === node &&
      each.received?.purpose === 'append request' &&
      each.received.sender.currentTerm === before.currentTerm,
  );
  if (lastHeardStep === undefined) {
    const text = `n${leader} becomes the leader, and sends n${node} no heartbeat in the ${countMsBetween(victory, step)} ms until n${node} starts an election.`;
    return createFinding(victory, text, RULES.heartbeat);
  }
  const silenceMs = countMsBetween(lastHeardStep, step);
  const isReset = lastHeardStep.effects.some(
    (effect) => effect.kind === 'setTimer' && effect.name === input.name,
  );
  if (!isReset && silenceMs < 0.75 * (measureTimeouts(trace.world.program)?.shortestMs ?? 0)) {
    const text = `n${node} hears from its leader n${leader}, and starts an election only ${silenceMs} ms later. This step did not postpone its timeout.`;
    return createFinding(lastHeardStep, text, RULES.electionTimer);
  }
  const text = `After this step, n${leader} sends n${node} nothing for ${silenceMs} ms, and n${node} starts an election.`;
  const idleTimerStep = earlierSteps
    .slice(earlierSteps.indexOf(lastHeardStep))
    .find((each) => each.node === leader && each.input.kind === 'timer' && each.sent.length === 0);
  const detail =
    idleTimerStep?.input.kind === 'timer'
      ? ` Meanwhile the timer "${idleTimerStep.input.name}" of n${leader} fires, and sends nothing.`
      : '';
  return createFinding(lastHeardStep.received?.origin, text + detail, RULES.heartbeat);
};

/** A candidate hears from the leader of its term, but stays a candidate. */
const detectStubbornCandidate: Detector = (step) => {
  const { node, state, received } = step;
  if (
    received?.purpose !== 'append request' ||
    state.role !== 'candidate' ||
    received.sender.currentTerm !== state.currentTerm
  )
    return undefined;
  return createFinding(
    step,
    `n${node} hears from n${received.from}, the leader of its own term, and stays a candidate.`,
    RULES.concede,
  );
};

/** Explains why the leaders of the fault-free phase lost their leadership. */
export function explainLostLeader(trace: Trace): Finding | undefined {
  return detect(trace, [detectNeedlessElection, detectStubbornCandidate], listFaultFreeSteps(trace));
}

/** Explains why the running nodes have no leader. */
export function explainNoLeader(trace: Trace, running: readonly WorldNode[]): Finding | undefined {
  return (
    findUncountedVotes(trace) ??
    detect(trace, [detectRejectedVote, detectEmptyCampaign], listFaultFreeSteps(trace)) ??
    findMissingTimer(trace, running) ??
    explainLostLeader(trace) ??
    findBadTimeouts(trace) ??
    findIdleNode(trace, running) ??
    findFailedElection(trace)
  );
}

/** Explains why the last command has not reached the log of a node, or has not been applied by it. */
export function explainLostCommand(trace: Trace, node: WorldNode): Finding | undefined {
  const start = trace.steps.findLast(({ input }) => input.kind === 'command');
  if (start?.input.kind !== 'command') return undefined;
  const { command } = start.input;
  const leader = trace.world.node(start.node);
  if (leader.state.currentTerm !== start.state.currentTerm) return explainLostLeader(trace);
  const index = leader.state.log.findIndex((entry) => entry.command === command) + 1;
  if (index === 0)
    return createFinding(
      start,
      `n${leader.id} gets the command ${command} from a client, and its log stays ${formatLog(leader.state)}.`,
      RULES.command,
    );
  const laterSteps = trace.steps.slice(trace.steps.indexOf(start));
  const requests = laterSteps.filter(
    (step) => step.node === node.id && step.received?.purpose === 'append request',
  );
  const agreedCount = countCommonEntries(leader.state.log, node.state.log);
  if (agreedCount < index) return explainLag(leader, node, requests);
  if (leader.state.commitIndex < index) {
    const responses = laterSteps.filter(
      (step) => step.node === leader.id && step.received?.purpose === 'append response',
    );
    const last = responses.findLast((step) => step.received?.sender.log[index - 1] !== undefined);
    if (last === undefined)
      return createFinding(
        start,
        `All running nodes store ${command}, but none responds to n${leader.id}.`,
        RULES.respond,
      );
    const peer = last.received?.from ?? 0;
    const matchIndex = leader.state.matchIndex?.[peer];
    const text = `All running nodes store ${command} at index ${index} and respond, but the commitIndex of their leader n${leader.id} stays ${leader.state.commitIndex}.`;
    if (matchIndex === undefined || matchIndex >= index) return createFinding(last, text, RULES.leaderCommit);
    return createFinding(last, `${text} Its matchIndex for n${peer} is ${matchIndex}.`, RULES.replicate);
  }
  if (node.state.commitIndex < index) {
    const text = `n${node.id} stores ${command} and hears from n${leader.id}, whose commitIndex is ${leader.state.commitIndex}, but its own stays ${node.state.commitIndex}.`;
    return createFinding(requests.at(-1), text, RULES.followerCommit);
  }
  const commit = laterSteps.find((step) => step.node === node.id && step.state.commitIndex >= index);
  const text = `n${node.id} has commitIndex ${node.state.commitIndex}, but has applied ${node.appliedCount} commands since it started.`;
  const hasNull = commit?.effects.some((effect) => effect.kind === 'apply' && effect.command === null);
  return createFinding(commit, hasNull ? `${text} In this step it calls io.apply(null).` : text, RULES.apply);
}

/** Explains why the requests of a leader do not bring the log of a follower up to date. */
function explainLag(leader: WorldNode, node: WorldNode, requests: readonly TracedStep[]): Finding {
  const agreedCount = countCommonEntries(leader.state.log, node.state.log);
  const logs = `The log ${formatLog(node.state)} of n${node.id} matches the log ${formatLog(leader.state)} of n${leader.id} up to index ${agreedCount}.`;
  const offers = requests.filter(({ received }) => {
    const prevLogIndex = readField(received, 'prevLogIndex');
    return (
      hasEntry(received, leader.state.log[agreedCount]) &&
      (typeof prevLogIndex !== 'number' || prevLogIndex <= agreedCount)
    );
  });
  const offer = offers.at(-1);
  if (offer !== undefined && offers.length > 2) {
    const isRejected = readField(offer.sent[0], 'success') === false;
    const text = `${logs} n${node.id} gets the entry that follows again and again, and does not store it.`;
    return createFinding(
      offer,
      text,
      ...(isRejected ? [RULES.consistency, RULES.replicate] : [RULES.conflict, RULES.append]),
    );
  }
  const last = requests.at(-1)?.received;
  const prevLogIndex = readField(last, 'prevLogIndex');
  const isAhead = typeof prevLogIndex === 'number' && prevLogIndex > agreedCount;
  const detail = isAhead
    ? `still sends it prevLogIndex ${prevLogIndex}, and never goes back far enough`
    : 'does not send it the entry that follows';
  return createFinding(last?.origin, `${logs} n${leader.id} ${detail}.`, RULES.replicate);
}

/** Explains a message storm by the kind of step that sends most of the requests. */
export function explainStorm(trace: Trace): Finding | undefined {
  const sendingSteps = listFaultFreeSteps(trace).filter(({ sent }) => sent.length > 0);
  const timerSteps = sendingSteps.filter(({ received }) => received === undefined);
  const responseSteps = sendingSteps.filter(
    ({ received }) => received?.purpose.endsWith('request') === false,
  );
  const step = (responseSteps.length > timerSteps.length ? responseSteps : timerSteps).at(-1);
  if (step === undefined) return undefined;
  const { node, received } = step;
  if (received === undefined) {
    const text = `n${node} sends messages whenever this timer fires, and it fires very often.`;
    return findBadTimeouts(trace) ?? createFinding(step, text, RULES.heartbeat);
  }
  const text = `n${node} answers each message of n${received.from} with a new one at once, so the exchange never pauses.`;
  if (readField(received, 'success') !== false) return createFinding(step, text, RULES.replicate);
  const request = received.origin.received;
  const prevLogIndex = readField(request, 'prevLogIndex');
  const detail = `n${received.from} has the log ${formatLog(received.sender)}, and keeps refusing requests${prevLogIndex === undefined ? '' : ` with prevLogIndex ${prevLogIndex}`}.`;
  return createFinding(step, `${text} ${detail}`, RULES.replicate, RULES.consistency);
}
