/**
 * Builds the content of the space-time diagram, which explains a run in at most four steps. Only the trace is read, so
 * the run may come from any implementation of Raft.
 */

import { formatRequest } from '../../sim/trace/trace-clients.ts';
import type { LogEntry, SafetyProperty, ServerState, Trace, Violation } from '../../sim/trace/trace.ts';
import {
  type Step,
  addSubjects,
  formatInlineCode,
  describeApply,
  describeCommit,
  describeDoubleVote,
  describeElection,
  describeLoss,
  describeUndecidedElection,
  describeWipes,
  describeFirstAppend,
  describeSnapshot,
} from './diagram-steps.ts';
import { type Rule, describeProperty, describeRule } from './rules.ts';
import {
  type Delivery,
  type History,
  pairWithRequest,
  findEntry,
  findServer,
  hasEntry,
  isLeading,
  isSameEntry,
  listTriggeringRequests,
  listEvents,
  listReplies,
  readHistory,
} from './run-history.ts';

/** The letters that label the steps. The diagram shows at most one step per letter. */
export const STEP_LETTERS = 'abcd';

/** The content of the space-time diagram and of the text beside it. */
export interface DiagramContent {
  readonly title: string;
  /** The steps in time order. If a property is violated, the last step is the one that violates it. */
  readonly steps: readonly Step[];
  /** The history of the run up to the end of the diagram. */
  readonly history: History;
  /** The index of the first frame that is relevant to the steps. */
  readonly startFrame: number;
  /** The messages and the entries that are relevant to the steps. */
  readonly deliveries: readonly Delivery[];
  readonly entries: readonly LogEntry[];
  /** The log indexes that show the violation. */
  readonly conflictIndexes: readonly number[];
  /** The safety property that the last step violates, if any. */
  readonly violatedProperty?: Rule;
  /** The rule that was switched off. */
  readonly disabledRule?: Rule | undefined;
}

/** The part of the diagram's content that depends on which property was violated. */
interface Analysis {
  readonly title: string;
  /**
   * The entries that show the violation. For each of them, `buildDiagramContent` adds a step that shows where it was
   * first appended.
   */
  readonly entries: readonly LogEntry[];
  /**
   * The other steps, ordered from least to most important. If there are too many steps, the least important are
   * dropped.
   */
  readonly steps: readonly Step[];
  /** The sentence that is appended to the text of the violating step. */
  readonly conclusion: string;
  /** Replaces the label of the violating step. */
  readonly label?: string;
}

/**
 * Analyzes the violation of one property. `servers` are the servers that the violation names. Returns undefined if the
 * trace does not show how the violation came about.
 */
type Analyzer = (history: History, servers: readonly ServerState[], violation: Violation) => Analysis | undefined;

/**
 * Builds the content of a diagram that shows how a run came to violate a property. Without a violation, the diagram
 * shows the latest events.
 *
 * @param mutantName the name of the mutant that ran, such as `any-log-wins`
 */
export function buildDiagramContent(
  trace: Trace,
  violation: Violation | undefined,
  mutantName?: string,
): DiagramContent {
  if (violation === undefined) return summarizeRecentEvents(readHistory(trace));

  const { frameIndex, property, entry, text } = violation;
  const history = readHistory(trace.slice(0, frameIndex + 1));
  const servers = violation.servers.flatMap((id) => findServer(trace, frameIndex, id) ?? []);
  const analysis = ANALYZERS[property](history, servers, violation);
  const entries = analysis?.entries ?? (entry === undefined ? [] : [entry]);

  const violatingStep = analysis?.steps.findLast((step) => step.frameIndex === frameIndex);
  let steps: readonly Step[] = servers.slice(0, 1).map((server) => ({ frameIndex, server, label: 'violation', text }));
  if (analysis !== undefined && violatingStep !== undefined) {
    // The step in which an entry was first appended is omitted if the analysis already has a step with the same label.
    const firstAppendSteps = entries.flatMap((each) => describeFirstAppend(history, each));
    const earlierSteps = [
      ...firstAppendSteps.filter(({ label }) => analysis.steps.every((step) => step.label !== label)),
      ...analysis.steps,
      ...describeWipes(history, !analysis.steps.some(({ breaksRule }) => breaksRule)),
    ]
      .filter((step) => step !== violatingStep)
      .slice(1 - STEP_LETTERS.length);
    const finalStep = {
      ...violatingStep,
      label: analysis.label ?? violatingStep.label,
      text: `${violatingStep.text} ${analysis.conclusion}`,
    };
    steps = addSubjects(history, [...earlierSteps.toSorted((a, b) => a.frameIndex - b.frameIndex), finalStep]);
  }

  return {
    ...createDiagramContent(analysis?.title ?? `${property} is violated`, history, steps, entries),
    conflictIndexes: entries.map(({ index }) => index),
    violatedProperty: describeProperty(property),
    disabledRule: mutantName === undefined ? undefined : describeRule(mutantName),
  };
}

function createDiagramContent(
  title: string,
  history: History,
  steps: readonly Step[],
  entries: readonly LogEntry[],
): DiagramContent {
  const stepDeliveries = steps.flatMap((step) => step.deliveries ?? []);
  const startFrame = Math.min(steps[0]?.frameIndex ?? 0, ...stepDeliveries.map(({ sentFrame }) => sentFrame));
  // The diagram shows every replica of these entries, so it also shows the message that delivered each replica.
  const copyDeliveries = entries
    .flatMap((entry) => listEvents(history, 'appended', entry))
    .flatMap((copy) => listTriggeringRequests(history, copy))
    .filter(({ sentFrame }) => sentFrame >= startFrame);

  return {
    title,
    steps,
    history,
    startFrame,
    deliveries: [...new Set([...stepDeliveries, ...copyDeliveries])],
    entries,
    conflictIndexes: [],
  };
}

/** Builds the content of a diagram that shows the latest elections, crashes, new entries and snapshots. */
function summarizeRecentEvents(history: History): DiagramContent {
  const recentEvents = history.events
    .filter(({ kind, server, entry }) =>
      kind === 'appended' ? isLeading(server) && entry?.command !== 'no-op' : kind === 'elected' || kind === 'crashed',
    )
    .slice(-2 * STEP_LETTERS.length);
  const steps = recentEvents.flatMap(({ kind, frameIndex, server, entry }) => {
    if (entry !== undefined) return [...describeFirstAppend(history, entry), ...describeCommit(history, entry)];
    if (kind === 'elected') return describeElection(history, server);
    return [{ frameIndex, server, label: `n${server.id} crashes`, text: 'crashes.' }];
  });
  const shownSteps = [
    ...steps,
    ...describeWipes(history),
    ...describeUndecidedElection(history),
    ...describeSnapshot(history),
  ]
    .toSorted((a, b) => a.frameIndex - b.frameIndex)
    .slice(-STEP_LETTERS.length);
  const entries = recentEvents.flatMap(({ entry }) => entry ?? []);
  return createDiagramContent('The run so far', history, addSubjects(history, shownSteps), entries);
}

const analyzeTwoLeaders: Analyzer = (history, [secondLeader]) => {
  const term = secondLeader?.currentTerm;
  const elections = history.events.filter(({ kind, server }) => kind === 'elected' && server.currentTerm === term);
  if (elections.length < 2) return undefined;
  return {
    title: 'Two leaders in one term',
    entries: [],
    steps: [
      ...describeDoubleVote(history, elections),
      ...elections.flatMap(({ server }) => describeElection(history, server)),
    ],
    conclusion: '**The term now has two leaders.**',
    label: `second leader of term ${term}`,
  };
};

const analyzeChangedLeaderLog: Analyzer = (history, [server], { entry, frameIndex }) => {
  if (server === undefined || entry === undefined) return undefined;
  const verb = findEntry(server, entry.index) === undefined ? 'deletes' : 'overwrites';
  const text = `**${verb}** ${formatInlineCode(entry.command)} at index ${entry.index}`;
  const deliveries = listTriggeringRequests(history, { frameIndex, server });
  return {
    title: 'A leader changed its own log',
    entries: [entry],
    steps: [
      ...describeElection(history, server),
      { frameIndex, server, label: `leader removes ${entry.command}`, text, deliveries },
    ],
    conclusion: `while it leads term ${server.currentTerm}.`,
  };
};

const analyzeDivergedLogs: Analyzer = (history, [server, other], { frameIndex }) => {
  if (server === undefined || other === undefined) return undefined;
  const sharedEntry = server.log.findLast(({ index, term }) => findEntry(other, index)?.term === term);
  const ownEntry = server.log.findLast((entry) => entry.index <= (sharedEntry?.index ?? 0) && !hasEntry(other, entry));
  const otherEntry = ownEntry && findEntry(other, ownEntry.index);
  if (sharedEntry === undefined || ownEntry === undefined || otherEntry === undefined) return undefined;
  const deliveries = listTriggeringRequests(history, { frameIndex, server });
  const breaksRule = deliveries.length > 0;
  const cause = breaksRule ? `accepts an AppendEntries from n${deliveries[0]?.message.from}. It ` : '';
  const text = `${cause}now has an entry of term ${sharedEntry.term} at index ${sharedEntry.index}, like n${other.id}.`;
  const commandsText = `${formatInlineCode(ownEntry.command)} and ${formatInlineCode(otherEntry.command)}`;
  return {
    title: 'Two logs differ before a shared entry',
    entries: [ownEntry, otherEntry],
    steps: [{ frameIndex, server, label: `logs differ at index ${ownEntry.index}`, text, deliveries, breaksRule }],
    conclusion: `**But their logs differ at index ${ownEntry.index}:** ${commandsText}.`,
  };
};

const analyzeIncompleteLeader: Analyzer = (history, servers, { entry }) => {
  const leader = entry && servers.find((server) => isLeading(server) && !hasEntry(server, entry));
  if (entry === undefined || leader === undefined) return undefined;
  // An entry that the leader has appended in its new term is left out, because it did not contribute to the violation.
  const conflictingEntries = leader.log.filter(({ index, term }) => index === entry.index && term < leader.currentTerm);
  return {
    title: 'A leader lacks a committed entry',
    entries: [entry, ...conflictingEntries],
    steps: [...describeLoss(history, entry), ...describeCommit(history, entry), ...describeElection(history, leader)],
    conclusion: `**n${leader.id} lacks the committed entry** ${formatInlineCode(entry.command)}.`,
    label: `leader without ${entry.command}`,
  };
};

const analyzeDivergedStates: Analyzer = (history, [server], { entry }) => {
  const applyEvents = history.events.filter((event) => event.kind === 'applied' && event.entry?.index === entry?.index);
  const second = applyEvents.findLast((event) => event.server.id === server?.id);
  const first = applyEvents.find((event) => !isSameEntry(event.entry, second?.entry));
  if (first?.entry === undefined || second?.entry === undefined) return undefined;
  return {
    title: 'Two entries applied at one index',
    entries: [first.entry, second.entry],
    steps: [...describeApply(history, first), ...describeApply(history, second)],
    conclusion: `**n${first.server.id} has applied a different entry there.**`,
  };
};

/** A client's request, represented by the step in which it gets its response. An acknowledged write has an `entry`. */
interface Operation extends Step {
  readonly id: number;
  readonly command: string;
  /** The index of the frame in which the request was first sent. */
  readonly sentFrame: number;
}

function listOperations({ trace }: History): readonly Operation[] {
  const requests = new Map<number, Pick<Operation, 'command' | 'sentFrame'>>();
  const firstAttemptFrames = new Map<string, number>();
  return trace.flatMap(({ events }, frameIndex) =>
    events.flatMap((each) => {
      if (each.kind === 'request') {
        const command = formatRequest(each.step);
        if (!each.isRetry) firstAttemptFrames.set(command, frameIndex);
        requests.set(each.id, { command, sentFrame: firstAttemptFrames.get(command) ?? frameIndex });
      }
      if (each.kind !== 'response') return [];
      const request = requests.get(each.id);
      const server = findServer(trace, frameIndex, each.server);
      if (request === undefined || server === undefined) return [];
      const text = `answers a client’s ${formatInlineCode(request.command)} with ${formatInlineCode(each.text)}.`;
      return [{ ...each, ...request, frameIndex, server, label: `${request.command}: ${each.text}`, text }];
    }),
  );
}

const analyzeLinearizability: Analyzer = (history, _servers, { requests }) => {
  const allOperations = listOperations(history);
  const operations = allOperations.filter(({ id }) => requests.includes(id));
  const lastOperation = operations.at(-1);
  if (lastOperation === undefined) return undefined;

  const [first, second] =
    allOperations.map((each) => listExecutions(history, each)).findLast(({ length }) => length > 1) ?? [];
  if (first !== undefined && second !== undefined) {
    const applyEvent = listEvents(history, 'applied', first).find(
      ({ server }) => server.id === lastOperation.server.id,
    );
    const repeatedSteps = describeFirstAppend(history, second).map((step) => ({
      ...step,
      text: `${step.text} It is the same request again.`,
      breaksRule: true,
    }));
    return {
      title: 'A command was applied twice',
      entries: [first, second],
      steps: [...describeApply(history, applyEvent), ...repeatedSteps, lastOperation],
      conclusion: `**One request was executed twice,** at index ${first.index} and at index ${second.index}.`,
    };
  }

  const write = operations.findLast(
    (each) => each !== lastOperation && each.frameIndex <= lastOperation.sentFrame && each.entry !== undefined,
  );
  if (write?.entry !== undefined) return analyzeMissedWrite(history, write, write.entry, lastOperation);
  const conclusion = '**No order of the operations explains this response.**';
  return { title: 'The responses contradict each other', entries: [], steps: operations, conclusion };
};

/**
 * Returns the log entries that were applied for an operation. Returns an empty list if the trace has another request
 * with the same command, because the entries might then belong to that request.
 */
function listExecutions(history: History, { command, sentFrame, server, entry }: Operation): readonly LogEntry[] {
  const isAmbiguous = history.trace.some(
    ({ events }, frameIndex) =>
      frameIndex !== sentFrame &&
      events.some((each) => each.kind === 'request' && !each.isRetry && formatRequest(each.step) === command),
  );
  if (isAmbiguous) return [];
  return server.log
    .filter((each) => each.command === entry?.command && each.index <= server.lastApplied)
    .filter((each) => (listEvents(history, 'appended', each)[0]?.frameIndex ?? -1) >= sentFrame);
}

function analyzeMissedWrite(history: History, write: Step, entry: LogEntry, read: Operation): Analysis {
  const { server } = read;
  const command = formatInlineCode(entry.command);
  const isDeposed = isLeading(server) && server.currentTerm < entry.term;
  const isBehind = hasEntry(server, entry) && server.commitIndex < entry.index;
  const isCompacted = entry.index <= (server.snapshot?.lastIncludedIndex ?? 0);
  const isLost = isLeading(server) && !isDeposed && !hasEntry(server, entry) && !isCompacted;
  const breaksRule = isDeposed || isBehind;

  const reason = isBehind
    ? `has ${command} at index ${entry.index}, but its \`commitIndex\` is still ${server.commitIndex}. It `
    : '';
  const heartbeats = listReplies(history, 'heartbeat', read)
    .filter(({ receivedFrame }) => breaksRule && receivedFrame > read.sentFrame)
    .slice(-server.progress.length - 1)
    .flatMap((reply) => pairWithRequest(history, reply));
  const acknowledgements = describeCommit(history, entry).flatMap(({ deliveries = [] }) => deliveries);

  return {
    title: isLost ? 'An acknowledged write was lost' : 'A read returned a stale value',
    entries: [entry],
    steps: [
      ...(isDeposed ? describeElection(history, write.server) : []),
      ...describeLoss(history, entry),
      {
        ...write,
        text: `**acknowledges** the write ${command} to its client.`,
        deliveries: acknowledgements,
      },
      { ...read, text: `${reason}${read.text}`, deliveries: heartbeats, breaksRule },
    ],
    conclusion: '**The read misses the acknowledged write.**',
  };
}

const ANALYZERS: Readonly<Record<SafetyProperty, Analyzer>> = {
  'Election Safety': analyzeTwoLeaders,
  'Leader Append-Only': analyzeChangedLeaderLog,
  'Log Matching': analyzeDivergedLogs,
  'Leader Completeness': analyzeIncompleteLeader,
  'State Machine Safety': analyzeDivergedStates,
  Linearizability: analyzeLinearizability,
};
