/** Explains a run in at most four steps. It reads only the trace, so the run may be that of any implementation of Raft. */
import type {
  LogEntry,
  Occurrence,
  SafetyProperty,
  ServerState,
  Trace,
  Violation,
} from '../../sim/time-travel/trace.ts';
import { type Rule, describeProperty, describeRule } from './rules.ts';
import {
  type Delivery,
  type History,
  addRequest,
  findEntry,
  findInTerm,
  findServer,
  hasEntry,
  isLeading,
  isSameEntry,
  listCauses,
  listEvents,
  readHistory,
} from './run-history.ts';
import {
  type Step,
  createStep,
  quote,
  tellApply,
  tellCommit,
  tellDoubleVote,
  tellElection,
  tellLoss,
  tellOpenElection,
  tellOrigins,
  tellSnapshot,
} from './story-steps.ts';

/** The letters of the steps, which also limit their number. */
export const STEP_LETTERS = 'abcd';

/** The story of a run without a violation covers this many of its latest elections, crashes and new entries. */
const RECENT_EVENTS_MAX = 6;

/** What the space-time diagram draws and says. */
export interface Story {
  readonly title: string;
  /** If a property is violated, the last step is the violating one. */
  readonly steps: readonly Step[];
  /** The run up to the end of the story. */
  readonly history: History;
  /** The position of the first frame that matters. */
  readonly startAt: number;
  /** The messages and the entries that matter. */
  readonly deliveries: readonly Delivery[];
  readonly entries: readonly LogEntry[];
  /** The log indexes that show the violation. */
  readonly conflicts: readonly number[];
  /** The violated property, and the rule that was off. */
  readonly property: Rule | undefined;
  readonly cause: Rule | undefined;
}

/** The part of a story that depends on the property. */
interface Plot {
  readonly title: string;
  /** In any order, but the least important first. */
  readonly steps: readonly Step[];
  /** The sentence that ends the violating step, and that step's label. */
  readonly conclusion: string;
  readonly label: string;
  /** The entries that show the violation, and others that lead to it. */
  readonly entries: readonly (LogEntry | undefined)[];
  readonly context?: readonly (LogEntry | undefined)[];
}

/** Returns undefined if the trace does not show how the violation came about. `servers` are those of the violation. */
type Plotter = (history: History, servers: readonly ServerState[], violation: Violation) => Plot | undefined;

/**
 * Tells how a run came to violate a property or, without a violation, what happened last.
 *
 * @param ruleOff the name of the mutant that ran, such as `any-log-wins`
 */
export function tellStory(trace: Trace, violation: Violation | undefined, ruleOff?: string): Story {
  if (violation === undefined) return tellRecentEvents(readHistory(trace));
  const { frameIndex: at, property } = violation;
  const history = readHistory(trace.slice(0, at + 1));
  const servers = violation.servers.flatMap((id) => findServer(trace, at, id) ?? []);
  const plot = PLOTTERS[property](history, servers, violation);
  const last = plot?.steps.findLast((step) => step.at === at);
  const earlier = plot?.steps.filter((step) => step !== last).slice(1 - STEP_LETTERS.length) ?? [];
  const ending =
    plot === undefined || last === undefined
      ? {
          at,
          serverId: violation.servers[0] ?? 0,
          label: 'violation',
          text: violation.text,
          deliveries: [],
          isFaulty: false,
        }
      : { ...last, label: plot.label, text: `${last.text} ${plot.conclusion}`.trim() };
  const steps = [...earlier.toSorted((a, b) => a.at - b.at), ending];
  const told = steps.flatMap((step) => step.deliveries);
  const startAt = Math.min(...steps.map((step) => step.at), ...told.map(({ sentAt }) => sentAt));
  const entries = (plot?.entries ?? [violation.entry]).filter((entry) => entry !== undefined);
  // Every copy of these entries is drawn, so the message that brought it is drawn too.
  const copying = entries
    .flatMap((entry) => listEvents(history, 'appended', entry))
    .flatMap((copy) => listCauses(history, copy));
  return {
    title: plot?.title ?? `${property} is violated`,
    steps,
    history,
    startAt,
    deliveries: [...new Set([...told, ...copying.filter(({ sentAt }) => sentAt >= startAt)])],
    entries: [...entries, ...(plot?.context ?? []).filter((entry) => entry !== undefined)],
    conflicts: [...new Set(entries.map(({ index }) => index))],
    property: describeProperty(property),
    cause: ruleOff === undefined ? undefined : describeRule(ruleOff),
  };
}

function tellRecentEvents(history: History): Story {
  const recent = history.events
    .filter(
      ({ kind, server, entry }) =>
        kind === 'elected' ||
        kind === 'crashed' ||
        (kind === 'appended' && isLeading(server) && entry?.command !== 'no-op'),
    )
    .slice(-RECENT_EVENTS_MAX);
  const steps = recent.flatMap((event) => {
    const { kind, server, entry } = event;
    if (kind === 'crashed') return [createStep(event, `n${server.id} crashes`, `n${server.id} crashes.`)];
    if (entry === undefined) return tellElection(history, server);
    return [...tellOrigins(history, [entry]), ...tellCommit(history, entry)];
  });
  const shown = [...steps, ...tellOpenElection(history), ...tellSnapshot(history)]
    .toSorted((a, b) => a.at - b.at)
    .slice(-STEP_LETTERS.length);
  const deliveries = [...new Set(shown.flatMap((step) => step.deliveries))];
  const moments = [...shown.map(({ at }) => at), ...deliveries.map(({ sentAt }) => sentAt)];
  return {
    title: 'The run so far',
    steps: shown,
    history,
    startAt: moments.length === 0 ? 0 : Math.min(...moments),
    deliveries,
    entries: recent.flatMap(({ entry }) => entry ?? []),
    conflicts: [],
    property: undefined,
    cause: undefined,
  };
}

const plotTwoLeaders: Plotter = (history, [second]) => {
  const first = history.events.find(
    ({ kind, server }) => kind === 'elected' && server.currentTerm === second?.currentTerm,
  )?.server;
  if (first === undefined || first.id === second?.id) return undefined;
  return {
    title: 'Two leaders in one term',
    steps: [
      ...tellDoubleVote(history, [first, second]),
      ...tellElection(history, first),
      ...tellElection(history, second),
    ],
    conclusion: '**The term now has two leaders.**',
    label: `second leader of term ${first.currentTerm}`,
    entries: [],
  };
};

const plotChangedLog: Plotter = (history, [leader], { entry, frameIndex: at }) => {
  if (leader === undefined || entry === undefined) return undefined;
  const successor = findEntry(leader, entry.index);
  const change =
    successor === undefined
      ? `**deletes** ${quote(entry.command)}`
      : `**overwrites** ${quote(entry.command)} with ${quote(successor.command)}`;
  const text = `n${leader.id} ${change} at index ${entry.index}`;
  return {
    title: 'A leader changed its own log',
    steps: [
      ...tellElection(history, leader),
      ...tellOrigins(history, [entry]),
      createStep(
        { at, server: leader },
        '',
        text,
        listCauses(history, { kind: 'removed', at, server: leader }),
      ),
    ],
    conclusion: `while it leads term ${leader.currentTerm}.`,
    label: `leader removes ${entry.command}`,
    entries: [entry],
    context: [successor],
  };
};

const plotDivergedLogs: Plotter = (history, [server, other], { frameIndex: at }) => {
  const shared = server?.log.findLast(({ index, term }) => findEntry(other, index)?.term === term);
  const own = server?.log.findLast(
    (entry) =>
      entry.index <= (shared?.index ?? 0) &&
      findEntry(other, entry.index) !== undefined &&
      !hasEntry(other, entry),
  );
  const theirs = own && findEntry(other, own.index);
  if (
    server === undefined ||
    other === undefined ||
    shared === undefined ||
    own === undefined ||
    theirs === undefined
  )
    return undefined;
  const causes = listCauses(history, { kind: 'appended', at, server });
  const verb =
    causes.length > 0 ? `accepts an AppendEntries from n${causes[0]?.message.from}. It now has` : 'now has';
  const text = `n${server.id} ${verb} an entry of term ${shared.term} at index ${shared.index}, like n${other.id}.`;
  return {
    title: 'Two logs differ before a shared entry',
    steps: [
      ...tellOrigins(history, [own, theirs]),
      createStep({ at, server }, '', text, causes, causes.length > 0),
    ],
    conclusion: `**But their logs differ at index ${own.index}:** ${quote(own.command)} and ${quote(theirs.command)}.`,
    label: `logs differ at index ${own.index}`,
    entries: [own, theirs],
    context: [shared],
  };
};

const plotIncompleteLeader: Plotter = (history, servers, { entry }) => {
  const leader = entry && servers.find((server) => isLeading(server) && !hasEntry(server, entry));
  if (entry === undefined || leader === undefined) return undefined;
  const election = findInTerm(history, 'elected', leader);
  const other = findEntry(findServer(history.trace, (election?.at ?? 0) - 1, leader.id), entry.index);
  const rival = isSameEntry(other, entry) ? undefined : other;
  return {
    title: 'A leader lacks a committed entry',
    steps: [
      ...tellOrigins(history, [entry, rival]),
      ...tellLoss(history, entry),
      ...tellCommit(history, entry),
      ...tellElection(history, leader),
    ],
    conclusion: `**n${leader.id} lacks the committed entry** ${quote(entry.command)}.`,
    label: `leader without ${entry.command}`,
    entries: [entry, rival],
  };
};

const plotDivergedStates: Plotter = (history, [server], { entry, frameIndex }) => {
  const applied = history.events.filter(
    (event) => event.kind === 'applied' && event.entry?.index === entry?.index,
  );
  const second = applied.findLast((event) => event.at === frameIndex && event.server.id === server?.id);
  const first = applied.find((event) => !isSameEntry(event.entry, second?.entry));
  if (first?.entry === undefined || second?.entry === undefined) return undefined;
  return {
    title: 'Two entries applied at one index',
    steps: [
      ...tellOrigins(history, [first.entry, second.entry]),
      ...tellApply(history, first),
      ...tellApply(history, second),
    ],
    conclusion: `**n${first.server.id} has applied a different entry there.**`,
    label: `applies ${second.entry.command}`,
    entries: [first.entry, second.entry],
  };
};

/** A client's request with its response. */
interface Operation {
  readonly command: string;
  readonly sentAt: number;
  readonly at: number;
  readonly server: ServerState;
  readonly response: Extract<Occurrence, { kind: 'response' }>;
}

function listOperations({ trace }: History): readonly Operation[] {
  const requests = new Map<number, Pick<Operation, 'command' | 'sentAt'>>();
  return trace.flatMap(({ occurrences }, at) =>
    occurrences.flatMap((each) => {
      if (each.kind === 'request') {
        // An operation begins with its first attempt.
        const command = each.text.replace(/ \(retry\)$/, '');
        const first =
          command === each.text
            ? undefined
            : [...requests.values()].findLast((other) => other.command === command);
        requests.set(each.id, first ?? { command, sentAt: at });
      }
      if (each.kind !== 'response') return [];
      const [request, server] = [requests.get(each.id), findServer(trace, at, each.server)];
      return request === undefined || server === undefined
        ? []
        : [{ ...request, at, server, response: each }];
    }),
  );
}

function tellResponse(operation: Operation): Step {
  const { command, server, response } = operation;
  const text = `n${server.id} answers a client’s ${quote(command)} with ${quote(response.text)}.`;
  return createStep(operation, `${command}: ${response.text}`, text);
}

const plotContradiction: Plotter = (history, _servers, { requests }) => {
  const all = listOperations(history);
  const operations = all.filter(({ response }) => requests.includes(response.id));
  const last = operations.at(-1);
  if (last === undefined) return undefined;
  const plot = { label: tellResponse(last).label, steps: operations.map(tellResponse), entries: [] };
  const repeated = findRepetition(history, all);
  if (repeated.length > 0) {
    const steps = [...tellOrigins(history, repeated), tellResponse(last)];
    const [first, second] = repeated;
    const applied = listEvents(history, 'applied', first).filter(
      ({ server }) => server.id === last.server.id,
    );
    return {
      ...plot,
      title: 'A command was applied twice',
      steps: [
        ...tellApply(history, applied[0]),
        ...steps.map((step, i) =>
          i === 1 ? { ...step, isFaulty: true, text: `${step.text} It is the same request again.` } : step,
        ),
      ],
      conclusion: `**One request was executed twice,** at index ${first?.index} and at index ${second?.index}.`,
      entries: repeated,
    };
  }
  const write = operations.findLast(({ at, response }) => at <= last.sentAt && response.entry !== undefined);
  const entry = write?.response.entry;
  if (write === undefined || entry === undefined || write === last)
    return {
      ...plot,
      title: 'The responses contradict each other',
      conclusion: '**No order of the operations explains this response.**',
    };
  return { ...plot, ...plotMissedWrite(history, write, entry, last), entries: [entry] };
};

/** Returns the two applied entries of a command that clients have requested only once. */
function findRepetition(history: History, operations: readonly Operation[]): readonly LogEntry[] {
  for (const { command, sentAt, server, response } of operations.toReversed()) {
    const isOnly = !history.trace.some(
      ({ occurrences }, at) =>
        at !== sentAt && occurrences.some((each) => each.kind === 'request' && each.text === command),
    );
    const entries = server.log.filter(
      (entry) =>
        entry.command === response.entry?.command &&
        entry.index <= server.lastApplied &&
        (listEvents(history, 'appended', entry)[0]?.at ?? -1) >= sentAt,
    );
    if (isOnly && entries.length > 1) return entries.slice(0, 2);
  }
  return [];
}

function plotMissedWrite(
  history: History,
  write: Operation,
  entry: LogEntry,
  read: Operation,
): Pick<Plot, 'title' | 'steps' | 'conclusion'> {
  const { server } = read;
  const isDeposed = server.currentTerm < entry.term;
  const isLost =
    !isDeposed &&
    !hasEntry(server, entry) &&
    isLeading(server) &&
    (server.snapshot?.lastIncludedIndex ?? 0) < entry.index;
  const heartbeats = history.deliveries
    .filter(
      ({ message, receivedAt }) =>
        message.kind === 'accepted' &&
        message.rpc === 'heartbeat' &&
        message.to === server.id &&
        receivedAt > read.sentAt,
    )
    .slice(-server.progress.length - 1);
  let reason = '';
  if (isDeposed && isLeading(server))
    reason = `n${server.id} still acts as leader of term ${server.currentTerm}. `;
  else if (hasEntry(server, entry) && server.commitIndex < entry.index)
    reason = `n${server.id} has ${quote(entry.command)} at index ${entry.index}, but its \`commitIndex\` is still ${server.commitIndex}. `;
  const answer = tellResponse(read);
  const acknowledgement = createStep(
    write,
    `${write.command}: ${write.response.text}`,
    `n${write.server.id} **acknowledges** the write ${quote(entry.command)} to its client.`,
    tellCommit(history, entry)[0]?.deliveries,
  );
  return {
    title: isLost ? 'An acknowledged write was lost' : 'A read returned a stale value',
    steps: [
      ...tellOrigins(history, [entry]),
      ...(server.currentTerm === entry.term
        ? []
        : tellElection(history, isDeposed ? listEvents(history, 'appended', entry)[0]?.server : server)),
      ...tellLoss(history, entry),
      acknowledgement,
      {
        ...answer,
        text: `${reason}${reason === '' ? answer.text : answer.text.replace(/^n\d+/, 'It')}`,
        deliveries: reason === '' ? [] : heartbeats.flatMap((reply) => addRequest(history, reply)),
        isFaulty: reason !== '',
      },
    ],
    conclusion: '**That misses the acknowledged write.**',
  };
}

const PLOTTERS: Readonly<Record<SafetyProperty, Plotter>> = {
  'Election Safety': plotTwoLeaders,
  'Leader Append-Only': plotChangedLog,
  'Log Matching': plotDivergedLogs,
  'Leader Completeness': plotIncompleteLeader,
  'State Machine Safety': plotDivergedStates,
  Linearizability: plotContradiction,
};
