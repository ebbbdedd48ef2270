/**
 * Detects the step at which a node breaks a rule that safety depends on. The resulting violation often appears much later, and on
 * another node. The comment on each detector states the mistake that it finds.
 */
import { at } from '../../lib/assert.ts';
import { clip } from './code-error.ts';
import { RULES } from './figure2.ts';
import type { NodeState } from './protocol.ts';
import { countCommonEntries, formatEntry, isSameEntry } from './safety.ts';
import {
  type Detector,
  type Finding,
  type TracedStep,
  createFinding,
  formatLog,
  formatNodes,
  hasEntry,
  isCampaign,
  isUpToDate,
  isElectionWin,
  listEarlierSteps,
  readField,
} from './trace.ts';

const PERSISTENT_FIELDS: readonly ((state: NodeState) => string)[] = [
  (state) => `currentTerm ${state.currentTerm}`,
  (state) => `votedFor ${state.votedFor === null ? 'null' : `n${state.votedFor}`}`,
  (state) => `log ${formatLog(state)}`,
];

/** A restart loses state on which the node has acted. The mistake is at the step that changed this state. */
export const detectLostState: Detector = (step, trace) => {
  const { node, input, before, state } = step;
  if (input.kind !== 'restart' || step.position === undefined) return undefined;
  if (state.role === 'leader') {
    return createFinding(step, `n${node} is a leader directly after its restart.`, RULES.persistent);
  }
  const lostFields = PERSISTENT_FIELDS.filter((format) => format(before) !== format(state));
  const ownSteps = listEarlierSteps(trace, step).filter((earlier) => earlier.node === node);
  const change = ownSteps.findLast((earlier) =>
    lostFields.some((format) => format(earlier.before) !== format(earlier.state)),
  );
  if (change === undefined || !ownSteps.slice(ownSteps.indexOf(change)).some(({ sent }) => sent.length > 0))
    return undefined;
  const [stateBeforeText, stateAfterText] = [before, state].map((each) =>
    lostFields.map((format) => format(each)).join(', '),
  );
  const kinds = change.effects.map(({ kind }) => kind);
  const write = ownSteps.findLast(({ effects }) => effects.some(({ kind }) => kind === 'persist'));
  const saved = clip(write?.effects.findLast((effect) => effect.kind === 'persist')?.json ?? '');
  const text = `n${node} sent messages with ${stateBeforeText} in memory, but restarted with ${stateAfterText}.`;
  if (write?.input.kind === 'restart' && ownSteps.indexOf(write) > ownSteps.indexOf(change))
    return createFinding(write, `${text} In this step its constructor persisted ${saved}.`, RULES.persistent);
  let detail = `Its constructor got what it had last persisted: ${saved}.`;
  if (!kinds.includes('persist')) detail = 'It did not call persist() in this step.';
  else if (input.isTorn) detail = 'The crash came between its send() and a later persist().';
  return createFinding(change, `${text} ${detail}`, RULES.persistent);
};

/** A node changes its vote within a term, or does not record it. */
export const detectSecondVote: Detector = (step, trace) => {
  const { node, input, before, state, received } = step;
  const term = state.currentTerm;
  if (
    input.kind === 'timer' &&
    state.role === 'candidate' &&
    before.role === 'follower' &&
    term === before.currentTerm &&
    state.votedFor === node &&
    before.votedFor !== node
  ) {
    return createFinding(step, `n${node} starts an election, and stays in term ${term}.`, RULES.campaign);
  }
  if (isCampaign(step) && state.votedFor !== node) {
    return createFinding(
      step,
      `n${node} is a candidate in term ${term}, but its votedFor is not n${node}.`,
      RULES.campaign,
    );
  }
  if (
    input.kind !== 'restart' &&
    term === before.currentTerm &&
    before.votedFor !== null &&
    state.votedFor !== before.votedFor
  ) {
    const vote = `n${node} has voted for n${before.votedFor} in term ${term}`;
    if (state.votedFor === null)
      return createFinding(step, `${vote}, and forgets that in the same term.`, RULES.votedFor);
    return createFinding(step, `${vote}, and now votes for n${state.votedFor} in the same term.`, RULES.vote);
  }
  if (received?.purpose !== 'vote request' || state.votedFor === received.from) return undefined;
  if (!step.sent.some(({ id }) => readField(trace.messages[id], 'voteGranted') === true)) return undefined;
  return createFinding(
    step,
    `n${node} grants n${received.from} its vote, but its votedFor is not n${received.from}.`,
    RULES.vote,
    RULES.votedFor,
  );
};

/** A request misstates the log or the role of its sender, and so misleads a receiver that is correct. Indexes may count from 0 or from 1. */
export const detectWrongArguments: Detector = ({ received }) => {
  if (received === undefined) return undefined;
  const { from, sender, purpose } = received;
  const { log, commitIndex } = sender;
  const check = (rule: string, name: string, isPossible: (value: number) => boolean): Finding | undefined => {
    const value = readField(received, name);
    if (typeof value !== 'number' || isPossible(value)) return undefined;
    const text = `n${from} has the log ${formatLog(sender)} and commitIndex ${commitIndex}, and sends a request with ${name} ${value}.`;
    return createFinding(received.origin, text, rule);
  };
  if (purpose === 'vote request') {
    return (
      check(RULES.voteArguments, 'lastLogTerm', (term) => Math.max(term, 0) === (log.at(-1)?.term ?? 0)) ??
      check(RULES.voteArguments, 'lastLogIndex', (index) => index === log.length || index === log.length - 1)
    );
  }
  const prevLogIndex = readField(received, 'prevLogIndex');
  if (typeof prevLogIndex !== 'number') return undefined;
  if (sender.role !== 'leader' && received.origin.input.kind === 'timer') {
    return createFinding(
      received.origin,
      `n${from} is a ${sender.role}, and sends AppendEntries in term ${sender.currentTerm}.`,
      RULES.heartbeat,
    );
  }
  if (purpose !== 'append request') return undefined;
  const terms = [log[prevLogIndex - 1], log[prevLogIndex]].map((entry) => entry?.term ?? 0);
  return (
    check(RULES.appendArguments, 'prevLogTerm', (term) => terms.includes(Math.max(term, 0))) ??
    check(RULES.appendArguments, 'leaderCommit', (index) => index <= commitIndex)
  );
};

/** A node votes for a candidate of an earlier term, or for one whose log is behind its own. */
export const detectWrongVote: Detector = (step) => {
  const { node, before, state, received } = step;
  if (received?.purpose !== 'vote request' || state.votedFor !== received.from) return undefined;
  const { from, sender } = received;
  if (before.votedFor === from && before.currentTerm === state.currentTerm) return undefined;
  if (sender.currentTerm < state.currentTerm) {
    return createFinding(
      step,
      `n${node} is in term ${state.currentTerm}, and grants a request of term ${sender.currentTerm}.`,
      RULES.voteTerm,
    );
  }
  if (isUpToDate(sender, before)) return undefined;
  const text = `n${node} has the log ${formatLog(before)}, and votes for n${from}, whose log ${formatLog(sender)} is less up-to-date.`;
  return createFinding(step, text, RULES.upToDate);
};

/** A node becomes the leader before a majority has told it of its votes. */
export const detectWinWithoutMajority: Detector = (step, trace) => {
  if (!isElectionWin(step)) return undefined;
  const { node, state } = step;
  const responses = [...listEarlierSteps(trace, step), step].flatMap(({ node: to, before, received }) =>
    to === node && before.currentTerm === state.currentTerm && received !== undefined ? [received] : [],
  );
  const votes = responses.filter(
    ({ sender }) => sender.currentTerm === state.currentTerm && sender.votedFor === node,
  );
  const voters = new Set([node, ...votes.map(({ from }) => from)]);
  if (voters.size >= trace.world.majority) return undefined;
  const text = `n${node} becomes the leader of term ${state.currentTerm} with the votes of only ${voters.size} of ${trace.world.nodes.length} nodes (${formatNodes(voters)}).`;
  const staleResponse = responses.findLast(({ sender }) => sender.currentTerm < state.currentTerm);
  if (staleResponse !== undefined) {
    const detail = `It has received a response that n${staleResponse.from} sent in term ${staleResponse.sender.currentTerm}.`;
    return createFinding(step, `${text} ${detail}`, RULES.majority, RULES.staleMessage);
  }
  if (votes.length >= voters.size)
    return createFinding(step, `${text} One of these votes has reached it more than once.`, RULES.majority);
  const rejection = responses.findLast(
    (response) => response.purpose === 'vote response' && !votes.includes(response),
  );
  return createFinding(
    step,
    rejection === undefined ? text : `${text} n${rejection.from} has answered, but not voted for it.`,
    RULES.majority,
  );
};

/** A leader or candidate adopts a later term, but keeps its role. */
export const detectKeptRole: Detector = (step) => {
  const { node, before, state, received } = step;
  if (received === undefined || received.purpose === 'other') return undefined;
  if (state.currentTerm <= before.currentTerm || state.role === 'follower') return undefined;
  const text = `n${node} learns of term ${state.currentTerm} from n${received.from}, and is a ${state.role} afterwards.`;
  return createFinding(step, text, RULES.higherTerm);
};

/** A node acts on entries from a leader whose term is not its own. */
export const detectWrongLeader: Detector = (step) => {
  const { node, before, state, received } = step;
  if (received?.purpose !== 'append request') return undefined;
  const term = received.sender.currentTerm;
  if (term === state.currentTerm && term >= before.currentTerm) return undefined;
  const isChanged = formatLog(before) !== formatLog(state) || before.commitIndex !== state.commitIndex;
  if (!isChanged && readField(step.sent[0], 'success') !== true) return undefined;
  const text = `n${node} is in term ${before.currentTerm}, and accepts a request that n${received.from} sent as the leader of term ${term}`;
  return term < before.currentTerm
    ? createFinding(step, `${text}.`, RULES.appendTerm)
    : createFinding(step, `${text}, but stays in its term.`, RULES.higherTerm);
};

/** A follower deletes entries that its leader has, or ends with a log that is partly the leader's and partly not. */
export const detectWrongMerge: Detector = (step) => {
  const { node, before, state, received } = step;
  if (received?.purpose !== 'append request') return undefined;
  const { from, sender } = received;
  const keptCount = countCommonEntries(before.log, state.log);
  const agreedCount = countCommonEntries(sender.log, state.log);
  const change = `n${node} changes its log from ${formatLog(before)} to ${formatLog(state)}`;
  const deletedEntry = before.log[keptCount];
  if (
    deletedEntry !== undefined &&
    (isSameEntry(deletedEntry, sender.log[keptCount]) || deletedEntry.term === sender.currentTerm)
  ) {
    return createFinding(
      step,
      `${change}. It deletes ${formatEntry(deletedEntry)}, although nothing in the request of n${from} conflicts with that entry.`,
      RULES.conflict,
    );
  }
  const prevLogIndex = readField(received, 'prevLogIndex');
  const isAccepted = keptCount < state.log.length || readField(step.sent[0], 'success') === true;
  // If the student counts from 0, this overlooks a mismatch at the last entry, but it never reports a false one.
  if (
    isAccepted &&
    typeof prevLogIndex === 'number' &&
    prevLogIndex <= sender.log.length &&
    prevLogIndex > countCommonEntries(sender.log, before.log)
  ) {
    const text = `n${node} accepts a request with prevLogIndex ${prevLogIndex}, although its log ${formatLog(before)} does not match the log ${formatLog(sender)} of n${from} there.`;
    return createFinding(step, text, RULES.consistency);
  }
  const [keptEntry, offeredEntry] = [state.log[agreedCount], sender.log[agreedCount]];
  if (
    isAccepted &&
    offeredEntry !== undefined &&
    agreedCount <= keptCount &&
    hasEntry(received, offeredEntry)
  ) {
    const text = `n${node} accepts a request in which n${from} sends ${formatEntry(offeredEntry)} for index ${agreedCount + 1}, but afterwards its log is ${formatLog(state)}.`;
    return createFinding(
      step,
      text,
      keptEntry !== undefined && agreedCount < keptCount ? RULES.conflict : RULES.append,
    );
  }
  if (keptCount === state.log.length || agreedCount === state.log.length) return undefined;
  const text = `${change}, but the log of its leader n${from} is ${formatLog(sender)}.`;
  if (agreedCount > keptCount && isSameEntry(state.log[agreedCount], before.log[agreedCount])) {
    return createFinding(
      step,
      `${text} Entries that followed the replaced one are still there.`,
      RULES.conflict,
    );
  }
  if (agreedCount >= keptCount) return createFinding(step, text, RULES.append, RULES.replicate);
  return createFinding(
    step,
    text,
    ...(prevLogIndex === undefined ? [RULES.consistency] : []),
    RULES.conflict,
    RULES.append,
  );
};

/** A leader appends a command with a term other than its own, or changes its log in some other way. */
export const detectWrongCommand: Detector = (step) => {
  const { node, input, before, state } = step;
  const isAppended = countCommonEntries(before.log, state.log) === before.log.length;
  if (
    !isAppended &&
    before.role === 'leader' &&
    state.role === 'leader' &&
    input.kind !== 'command' &&
    step.received?.purpose !== 'append request'
  ) {
    const text = `The log of n${node} goes from ${formatLog(before)} to ${formatLog(state)}, although no other leader asks for that. Look for a call that changes the array where it should only read it.`;
    return createFinding(step, text, RULES.replicate);
  }
  if (input.kind !== 'command') return undefined;
  const entry = { term: state.currentTerm, command: input.command };
  if (
    step.sent.some((message) => hasEntry(message, entry)) &&
    !state.log.some(({ command }) => command === input.command)
  ) {
    const text = `n${node} sends ${input.command} to its peers, but afterwards its own log is ${formatLog(state)}.`;
    return createFinding(step, text, RULES.command, RULES.replicate);
  }
  if (isAppended && state.log.slice(before.log.length).every(({ term }) => term === state.currentTerm))
    return undefined;
  return createFinding(
    step,
    `n${node} leads term ${state.currentTerm}, and a command changes its log from ${formatLog(before)} to ${formatLog(state)}.`,
    RULES.command,
  );
};

/** A leader believes that a peer has entries which the peer has not confirmed. */
export const detectWrongMatchIndex: Detector = (step, trace) => {
  const { node, before, state, received } = step;
  if (state.role !== 'leader') return undefined;
  for (const peer of trace.world.node(node).peers) {
    const [oldIndex, index] = [before.matchIndex?.[peer] ?? 0, state.matchIndex?.[peer] ?? 0];
    if (index > 0 && isElectionWin(step)) {
      const originText =
        index === oldIndex ? ' That value is left from an earlier term in which it led.' : '';
      return createFinding(
        step,
        `n${node} begins to lead term ${state.currentTerm} with matchIndex ${index} for n${peer}, before n${peer} has confirmed anything in this term.${originText}`,
        RULES.leaderState,
      );
    }
    if (index <= oldIndex) continue;
    const raiseText = `n${node} raises its matchIndex for n${peer} to ${index}`;
    if (received?.from !== peer)
      return createFinding(step, `${raiseText} without a response from n${peer}.`, RULES.replicate);
    const agreedCount = countCommonEntries(state.log, received.sender.log);
    if (index <= agreedCount) continue;
    const text = `${raiseText} on a response that n${peer} sent when its log ${formatLog(received.sender)} matched ${formatLog(state)} only up to index ${agreedCount}.`;
    const claimedIndex = readField(received, 'matchIndex');
    if (typeof claimedIndex !== 'number' || claimedIndex <= agreedCount)
      return createFinding(step, text, RULES.replicate);
    return createFinding(
      received.origin,
      `n${peer} responds with matchIndex ${claimedIndex}, but its log ${formatLog(received.sender)} matches the log ${formatLog(state)} of n${node} only up to index ${agreedCount}.`,
      RULES.matchIndex,
    );
  }
  return undefined;
};

function isStaleResponse({ state, received }: TracedStep): boolean {
  const request = received?.purpose === 'append response' ? received.origin.received : undefined;
  return state.role === 'leader' && request !== undefined && request.sender.currentTerm < state.currentTerm;
}

/** A leader acts on the response to a request of an earlier term. */
export const detectStaleResponse: Detector = (step) => {
  const { node, before, state, received } = step;
  if (received === undefined || !isStaleResponse(step)) return undefined;
  const { from } = received;
  const isCounted =
    state.commitIndex > before.commitIndex ||
    (state.matchIndex?.[from] ?? 0) > (before.matchIndex?.[from] ?? 0);
  if (!isCounted) return undefined;
  const text = `n${node} leads term ${state.currentTerm}, and counts the response of n${from} to a request of an earlier term.`;
  return createFinding(step, text, RULES.staleMessage, RULES.replicate);
};

/** A node commits an entry that is not known to be safe. */
export const detectWrongCommit: Detector = (step, trace) => {
  const { node, before, state, received } = step;
  const index = state.commitIndex;
  if (index <= before.commitIndex || step.input.kind === 'restart') return undefined;
  const raiseText = `n${node} raises its commitIndex to ${index}`;
  if (state.role !== 'leader') {
    if (received?.purpose !== 'append request') return undefined;
    const { from, sender } = received;
    if (index > sender.commitIndex)
      return createFinding(
        step,
        `${raiseText}, but that of its leader n${from} was ${sender.commitIndex}.`,
        RULES.followerCommit,
      );
    const agreedCount = countCommonEntries(sender.log, state.log);
    if (index <= agreedCount) return undefined;
    return createFinding(
      step,
      `${raiseText}, but its log ${formatLog(state)} matches the log ${formatLog(sender)} of n${from} only up to index ${agreedCount}.`,
      RULES.followerCommit,
    );
  }
  if (index > state.log.length)
    return createFinding(step, `${raiseText}, beyond the end of its log.`, RULES.leaderCommit);
  const entry = at(state.log, index - 1);
  const stepsWithEntry = [...listEarlierSteps(trace, step), step].filter((each) =>
    isSameEntry(each.state.log[index - 1], entry),
  );
  const holders = new Set(stepsWithEntry.map((each) => each.node));
  if (holders.size < trace.world.majority) {
    const staleResponse = listEarlierSteps(trace, step)
      .concat(step)
      .find(
        (each) =>
          each.node === node &&
          each.state.currentTerm === state.currentTerm &&
          isStaleResponse(each) &&
          !holders.has(each.received?.from ?? node),
      );
    const text = `n${node} commits ${formatEntry(entry)}, which has reached only ${holders.size} of ${trace.world.nodes.length} nodes (${formatNodes(holders)}).`;
    if (staleResponse !== undefined) {
      const detail = `Before that, in this step, it received the response of n${staleResponse.received?.from} to a request of an earlier term.`;
      return createFinding(staleResponse, `${text} ${detail}`, RULES.staleMessage, RULES.replicate);
    }
    return createFinding(
      step,
      text,
      RULES.leaderCommit,
      ...(state.matchIndex === undefined ? [RULES.replicate, RULES.leaderState] : []),
    );
  }
  if (entry.term === state.currentTerm) return undefined;
  return createFinding(
    step,
    `n${node} leads term ${state.currentTerm}, and commits up to ${formatEntry(entry)}, which is an entry of term ${entry.term}.`,
    RULES.earlierEntries,
  );
};
