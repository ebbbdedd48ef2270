/** The sentences of which stories are made. Each function returns no step if the trace does not show what it would say. */
import type { LogEntry, ServerState } from '../../sim/time-travel/trace.ts';
import {
  type Delivery,
  type History,
  type RunEvent,
  addRequest,
  findEntry,
  findInTerm,
  findServer,
  hasEntry,
  isLeading,
  listCauses,
  listEvents,
  listReplies,
} from './run-history.ts';

/** One lettered step of a story. */
export interface Step {
  /** The position of its frame in the trace. */
  readonly at: number;
  readonly serverId: number;
  /** A few plain words for the diagram. */
  readonly label: string;
  /** Sentences in lesson markup. */
  readonly text: string;
  readonly deliveries: readonly Delivery[];
  /** Whether the trace shows that a server did here what Raft forbids. */
  readonly isFaulty: boolean;
}

/** Creates a step at the frame and server of an event. */
export function createStep(
  { at, server }: Pick<RunEvent, 'at' | 'server'>,
  label: string,
  text: string,
  deliveries: readonly Delivery[] = [],
  isFaulty = false,
): Step {
  return { at, serverId: server.id, label, text, deliveries, isFaulty };
}

/** Marks a text as code. It may come from a learner, so it must not end the markup. */
export function quote(text: string): string {
  return `\`${text.replaceAll('`', "'")}\``;
}

/** Formats ids as `n1, n2 and n3`. */
export function formatServers(ids: readonly number[]): string {
  const names = [...new Set(ids)].toSorted((a, b) => a - b).map((id) => `n${id}`);
  return names.join(', ').replace(/, (?=n\d+$)/, ' and ');
}

/** Returns the size of the cluster, unless its membership changes: then no single number says what a majority is. */
function countVoters({ trace }: History): number | undefined {
  const count = trace[0]?.servers.length;
  const isFixed = trace.every(
    ({ servers }) =>
      servers.length === count &&
      servers.every(({ membership, status }) => membership === 'voter' || status === 'crashed'),
  );
  return isFixed ? count : undefined;
}

/** Returns the requests and replies that won an election. */
function listVotes(history: History, election: RunEvent | undefined): readonly Delivery[] {
  if (election === undefined) return [];
  return listReplies(history, 'RequestVote', election).flatMap((reply) => addRequest(history, reply));
}

/** Returns the position of the last entry, which may be in the snapshot. */
function findLast(server: ServerState | undefined): Omit<LogEntry, 'command'> {
  const { lastIncludedIndex: index = 0, lastIncludedTerm: term = 0 } = server?.snapshot ?? {};
  return server?.log.at(-1) ?? { index, term };
}

/** Returns a positive number if log `a` is more up-to-date than log `b` (§5.4.1). */
function compareLogs(a: ServerState | undefined, b: ServerState): number {
  return findLast(a).term - findLast(b).term || findLast(a).index - findLast(b).index;
}

/** Tells how a leader was elected in its current term, and what was wrong with its votes. */
export function tellElection(history: History, leader: ServerState | undefined): readonly Step[] {
  const election = findInTerm(history, 'elected', leader);
  if (election === undefined) return [];
  const { id, currentTerm } = election.server;
  const label = `n${id} wins term ${currentTerm}`;
  const replies = listReplies(history, 'RequestVote', election);
  if (replies.length === 0)
    return [createStep(election, `n${id} leads`, `n${id} leads term ${currentTerm}.`)];
  const voters = new Set(replies.map(({ message }) => message.from));
  const candidate = findServer(history.trace, election.at - 1, id) ?? election.server;
  const ballots = replies.map(({ message: { from }, sentAt }) => ({
    from,
    voter: findServer(history.trace, sentAt, from),
  }));
  const better = ballots.filter(({ voter }) => compareLogs(voter, candidate) > 0).map(({ from }) => from);
  const size = countVoters(history);
  const isMinority = size !== undefined && (voters.size + 1) * 2 <= size;
  const votes = `votes from itself${voters.size === 1 ? ' and' : ','} ${formatServers([...voters])}`;
  let text = `${label} with ${votes}.`;
  if (isMinority) text = `${label} with ${votes}: only ${voters.size + 1} of ${size} servers.`;
  else if (better.length > 0)
    text = `${label} with ${votes}, although the log of n${better[0]} is more up-to-date.`;
  else if (ballots.every(({ voter }) => findLast(voter).term < findLast(candidate).term))
    text = `${label}: its last entry has a later term than that of ${formatServers([...voters]).replace(' and ', ' or ')}.`;
  return [createStep(election, label, text, listVotes(history, election), isMinority || better.length > 0)];
}

/** Tells of the latest election if nobody has won it, as after a split vote. */
export function tellOpenElection({ trace, events, deliveries }: History): readonly Step[] {
  const term = Math.max(0, ...(trace.at(-1)?.servers ?? []).map(({ currentTerm }) => currentTerm));
  if (events.some(({ kind, server }) => kind === 'elected' && server.currentTerm === term)) return [];
  const isCandidate = ({ role, currentTerm }: ServerState): boolean =>
    role === 'candidate' && currentTerm === term;
  const at = trace.findIndex(({ servers }) => servers.some(isCandidate));
  const server = trace[at]?.servers.find(isCandidate);
  if (server === undefined) return [];
  const ids = new Set(
    trace.slice(at).flatMap(({ servers }) => servers.filter(isCandidate).map(({ id }) => id)),
  );
  const text = `${formatServers([...ids])} ${ids.size > 1 ? 'become candidates' : 'becomes a candidate'} in term ${term}. Nobody has won this election.`;
  const votes = deliveries.filter(({ message }) => message.rpc === 'RequestVote' && message.term === term);
  return [createStep({ at, server }, `election of term ${term}`, text, votes)];
}

/** Tells where entries come from and how far their leaders replicated them, in the order of their creation. */
export function tellOrigins(history: History, entries: readonly (LogEntry | undefined)[]): readonly Step[] {
  const origins = entries
    .flatMap((entry) => listEvents(history, 'appended', entry).slice(0, 1))
    .toSorted((a, b) => a.at - b.at);
  return origins.flatMap((origin, i) => {
    const { at, server, entry } = origin;
    if (entry === undefined) return [];
    const label = `${entry.command} at index ${entry.index}`;
    const what = `${quote(entry.command)} at ${origins[i - 1]?.entry?.index === entry.index ? 'the same index' : `index ${entry.index}`}`;
    if (at === 0 || !isLeading(server))
      return [createStep(origin, label, `n${server.id} has ${what}, from term ${entry.term}.`)];
    const election = findInTerm(history, 'elected', server);
    const isNew = election !== undefined && election.at > (origins[0]?.at ?? at);
    const copies = listEvents(history, 'appended', entry).filter(
      (copy) => copy.server.id !== server.id && copy.server.currentTerm === entry.term,
    );
    const ids = new Set(copies.map((copy) => copy.server.id));
    const isPartial = ids.size + 1 < (history.trace[at]?.servers.length ?? 0);
    const crashAt = findInTerm(history, 'crashed', server)?.at ?? Infinity;
    const clauses = [
      ...(isNew ? [`wins term ${entry.term}`] : []),
      `appends ${what}`,
      ...(ids.size > 0 ? [`replicates it to ${formatServers([...ids])}${isPartial ? ' only' : ''}`] : []),
      ...(crashAt < (listEvents(history, 'committed', entry)[0]?.at ?? Infinity) ? ['crashes'] : []),
    ];
    const predicate =
      clauses.length > 2
        ? `${clauses.slice(0, -1).join(', ')}, and ${clauses.at(-1)}`
        : clauses.join(' and ');
    const isStale = history.events.some(
      (event) => event.kind === 'elected' && event.at < at && event.server.currentTerm > entry.term,
    );
    const subject = isNew
      ? `n${server.id}`
      : `n${server.id}, ${isStale ? 'still ' : ''}leader of term ${entry.term},`;
    const deliveries = [
      ...(isNew ? listVotes(history, election) : []),
      ...copies.flatMap((copy) => listCauses(history, copy)),
    ];
    const isAlone = clauses.length < 3 && listEvents(history, 'appended', entry).length === 1;
    return [
      createStep(
        origin,
        label,
        `${subject} ${predicate}.${isAlone ? ' No other server has it.' : ''}`,
        deliveries,
      ),
    ];
  });
}

/** Tells how an entry was first committed. */
export function tellCommit(history: History, entry: LogEntry): readonly Step[] {
  const [commit] = listEvents(history, 'committed', entry);
  if (commit === undefined) return [];
  const { at, server } = commit;
  const [name, command] = [`n${server.id}`, quote(entry.command)];
  const label = `commits ${entry.command}`;
  const followers = server.progress.filter(
    ({ id, matchIndex }) => id !== server.id && matchIndex >= entry.index,
  );
  if (followers.length === 0)
    return [
      createStep(commit, label, `${name} marks ${command} as **committed**.`, listCauses(history, commit)),
    ];
  const replies = listReplies(history, 'AppendEntries', commit);
  const acknowledgements = followers.flatMap(({ id }) => {
    const reply = replies.findLast(({ message }) => message.from === id);
    return reply === undefined ? [] : addRequest(history, reply);
  });
  const size = countVoters(history);
  const isMinority = size !== undefined && (followers.length + 1) * 2 <= size;
  const count = `counts ${isMinority ? `replicas on only ${followers.length + 1} of ${size} servers` : `${followers.length + 1} replicas`}`;
  const crash = findInTerm(history, 'crashed', server) === undefined ? '' : ' Later it crashes.';
  if (entry.term === server.currentTerm)
    return [
      createStep(
        commit,
        label,
        `${name} ${count} and **commits** ${command}.${crash}`,
        acknowledgements,
        isMinority,
      ),
    ];
  const copies = listEvents(history, 'appended', entry).filter(
    (copy) => copy.at <= at && copy.server.currentTerm === server.currentTerm,
  );
  const copying =
    copies.length > 0
      ? ` and copies ${command} to ${formatServers(copies.map((copy) => copy.server.id))}`
      : '';
  const isOldTerm = (findEntry(server, server.commitIndex)?.term ?? Infinity) < server.currentTerm;
  const object = isOldTerm ? `this entry of term ${entry.term}` : command;
  const text = `${name} wins term ${server.currentTerm}${copying}. It ${count} and **commits** ${object}.`;
  const votes = listVotes(history, findInTerm(history, 'elected', server));
  return [
    createStep(
      commit,
      label,
      text,
      [...votes, ...copies.flatMap((copy) => listCauses(history, copy)), ...acknowledgements],
      isMinority || isOldTerm,
    ),
  ];
}

/** Tells how servers lost an entry although no other entry took its place. */
export function tellLoss(history: History, entry: LogEntry): readonly Step[] {
  const losses = listEvents(history, 'removed', entry).filter(
    ({ server }) => findEntry(server, entry.index) === undefined,
  );
  const isFromDisk = ({ at, server }: RunEvent): boolean =>
    server.status === 'crashed' || findServer(history.trace, at - 1, server.id)?.status === 'crashed';
  const [loss] = losses;
  if (loss === undefined) return [];
  const [name, command] = [`n${loss.server.id}`, quote(entry.command)];
  if (isFromDisk(loss)) {
    const ids = [...new Set(losses.filter(isFromDisk).map(({ server }) => server.id))];
    const text = `${formatServers(ids)} ${ids.length > 1 ? 'go' : 'goes'} down, and ${command} is **missing** from ${ids.length > 1 ? 'their' : 'its'} stable storage afterwards.`;
    return [createStep(loss, `loses ${entry.command}`, text, [], true)];
  }
  const causes = listCauses(history, loss);
  const message = causes.at(-1)?.message;
  const before = findServer(history.trace, loss.at - 1, loss.server.id);
  const isDelayed = causes.some(
    ({ sentAt }) => sentAt < (listEvents(history, 'appended', entry)[0]?.at ?? 0),
  );
  const isNeedless = message?.entries.every((each) => hasEntry(before, each)) ?? false;
  const text =
    message === undefined
      ? `${name} **deletes** ${command}.`
      : `${name} receives ${isDelayed ? 'a delayed' : 'an'} AppendEntries from n${message.from} and **deletes** ${command}${isNeedless ? ', although no entry conflicts' : ''}.`;
  return [createStep(loss, `deletes ${entry.command}`, text, causes, isNeedless)];
}

/** Tells of a server whose vote counted twice in one term: for both leaders, or twice for one. */
export function tellDoubleVote(
  history: History,
  leaders: readonly (ServerState | undefined)[],
): readonly Step[] {
  const replies = leaders
    .flatMap((leader) => findInTerm(history, 'elected', leader) ?? [])
    .flatMap((election) => listReplies(history, 'RequestVote', election))
    .toSorted((a, b) => a.sentAt - b.sentAt);
  const findEarlier = (reply: Delivery): Delivery | undefined =>
    replies.find(
      (other) => other.message.from === reply.message.from && replies.indexOf(other) < replies.indexOf(reply),
    );
  const second = replies.find(findEarlier);
  const first = second && findEarlier(second);
  if (first === undefined || second === undefined) return [];
  const { from, to, term } = second.message;
  const step = { serverId: from, deliveries: [], isFaulty: true };
  if (first.message.to === to)
    return [
      {
        ...step,
        serverId: to,
        at: second.receivedAt,
        label: `the vote of n${from} again`,
        text: `n${to} receives the same vote from n${from} more than once.`,
      },
    ];
  const forgotAt = history.trace.findIndex((_, at) => {
    const voter = at > first.sentAt && at < second.sentAt ? findServer(history.trace, at, from) : undefined;
    return voter?.status === 'running' && voter.votedFor === undefined;
  });
  const forgetting = `n${from} restarts. Its \`votedFor\` is empty, although it has voted for n${first.message.to}.`;
  const hasCrashed = history.events.some(
    ({ kind, at, server }) => kind === 'crashed' && server.id === from && at > first.sentAt && at < forgotAt,
  );
  return [
    ...(hasCrashed ? [{ ...step, at: forgotAt, label: `n${from} forgets its vote`, text: forgetting }] : []),
    {
      ...step,
      at: second.sentAt,
      label: `n${from} votes again`,
      text: `n${from} votes a second time in term ${term}, now for n${to}.`,
    },
  ];
}

/** Tells that a server applied an entry. */
export function tellApply(history: History, event: RunEvent | undefined): readonly Step[] {
  if (event?.entry === undefined) return [];
  const { server, entry } = event;
  const text = `n${server.id} **applies** ${quote(entry.command)} at index ${entry.index} to its state machine.`;
  const commit = listEvents(history, 'committed', entry).find((each) => each.server.id === server.id);
  return [createStep(event, `applies ${entry.command}`, text, listCauses(history, commit ?? event))];
}

/** Tells of the latest InstallSnapshot request that arrived. */
export function tellSnapshot({ deliveries }: History): readonly Step[] {
  const delivery = deliveries.findLast(
    ({ message }) => message.rpc === 'InstallSnapshot' && message.kind === 'request',
  );
  if (delivery === undefined) return [];
  const { from, to } = delivery.message;
  const text = `n${to} receives a **snapshot** from n${from}.`;
  return [
    {
      at: delivery.receivedAt,
      serverId: to,
      label: 'snapshot',
      text,
      deliveries: [delivery],
      isFaulty: false,
    },
  ];
}
