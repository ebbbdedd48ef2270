/**
 * Builds the lettered steps of the space-time diagram (see diagram-content.ts). Each `describe…` function that returns
 * steps covers one action of one server. It returns an empty list if the trace does not show that action.
 *
 * The text of a step has no grammatical subject, as in "crashes.". `addSubjects` prepends the subject, such as "n1",
 * once the order of the steps is known.
 */

import type { LogEntry, ServerState } from '../../sim/trace/trace.ts';
import {
  type Delivery,
  type History,
  type ServerAtFrame,
  type RunEvent,
  pairWithRequest,
  findElection,
  findEntry,
  findLogEnd,
  findServer,
  hasEntry,
  isLeading,
  listTriggeringRequests,
  listEvents,
  listReplies,
} from './run-history.ts';

/** One action of one server. The diagram marks it with a letter. */
export interface Step extends ServerAtFrame {
  /** The entry that the step is about. */
  readonly entry?: LogEntry | undefined;
  /** The short plain-text label of the step in the diagram. */
  readonly label: string;
  /** The character that marks the step in the diagram. The default is the letter of the step. */
  readonly symbol?: string;
  /** The description of the step, which may contain `code` and **bold** markup. */
  readonly text: string;
  readonly deliveries?: readonly Delivery[];
  /** Whether the trace shows that the server broke a rule of Raft in this step. */
  readonly breaksRule?: boolean;
}

/**
 * Formats a text as inline code. Backticks are replaced, because the text may come from a student and must not break
 * the markup.
 */
export function formatInlineCode(text: string): string {
  return `\`${text.replaceAll('`', "'")}\``;
}

/** Formats ids as `n1, n2 and n3`. */
export function formatServers(ids: readonly number[], conjunction = 'and'): string {
  const names = [...new Set(ids)].toSorted((a, b) => a - b).map((id) => `n${id}`);
  return names.join(', ').replace(/, (?=n\d+$)/, ` ${conjunction} `);
}

/**
 * Adds the subject to the text of each step. The steps must be in time order.
 *
 * The text also mentions the election of the step's server, but only if the election came after the previous step.
 * Likewise, it mentions a crash of that server only if the crash came before the next step. These limits keep the text
 * in time order.
 */
export function addSubjects(history: History, steps: readonly Step[]): readonly Step[] {
  return steps.map((step, i) => {
    const { frameIndex, server, deliveries = [] } = step;
    const name = `n${server.id}`;
    const previous = steps[i - 1];
    const next = steps[i + 1];
    const hasCrashed = history.events.some(
      (event) =>
        event.kind === 'crashed' &&
        event.server.id === server.id &&
        event.frameIndex > frameIndex &&
        event.frameIndex < (next?.frameIndex ?? 0),
    );
    const text = hasCrashed && next?.server.id !== server.id ? `${step.text} Then ${name} crashes.` : step.text;

    const election = findElection(history, server);
    // If the step is in the same frame as the election, the server is described as the leader only if the step concerns
    // a log entry.
    const isElected =
      election !== undefined &&
      (election.frameIndex < frameIndex || (election.frameIndex === frameIndex && step.entry !== undefined));
    if (!isElected || !isLeading(server)) return { ...step, text: `${name} ${text}` };

    const termText = `term ${server.currentTerm}`;
    if (election.frameIndex > (previous?.frameIndex ?? frameIndex - 1)) {
      const votes = listVotes(history, election);
      return { ...step, text: `${name} wins ${termText}. It ${text}`, deliveries: [...votes, ...deliveries] };
    }
    if (previous?.server.id === server.id) return { ...step, text: `${name} ${text}` };

    const isDeposed = history.events.some(
      (event) =>
        event.kind === 'elected' && event.frameIndex < frameIndex && event.server.currentTerm > server.currentTerm,
    );
    const subject = isDeposed ? `${name} still acts as leader of ${termText}. It` : `${name}, leader of ${termText},`;
    return { ...step, text: `${subject} ${text}` };
  });
}

/**
 * Returns a phrase such as `only 2 of 5 servers` if `count` is not a majority. Returns undefined if `count` is a
 * majority, or if the membership changes during the run.
 */
function describeMinority({ trace }: History, count: number): string | undefined {
  const size = trace[0]?.servers.length ?? 0;
  const isMembershipFixed = trace.every(
    ({ servers }) =>
      servers.length === size &&
      servers.every(({ membership, status }) => membership === 'voter' || status === 'crashed'),
  );
  return isMembershipFixed && count * 2 <= size ? `only ${count} of ${size} servers` : undefined;
}

/** Returns the requests and replies that won an election. */
function listVotes(history: History, election: ServerAtFrame): readonly Delivery[] {
  return listReplies(history, 'RequestVote', election).flatMap((reply) => pairWithRequest(history, reply));
}

/** Describes how a leader was elected in its current term, and whether its votes broke a rule of Raft. */
export function describeElection(history: History, leader: ServerState): readonly Step[] {
  const election = findElection(history, leader);
  if (election === undefined) return [];

  const winText = `wins term ${leader.currentTerm}`;
  const step = { ...election, label: `n${leader.id} ${winText}`, deliveries: listVotes(history, election) };
  const leaderLastEntry = findLogEnd(findServer(history.trace, election.frameIndex - 1, leader.id));
  const voters = listReplies(history, 'RequestVote', election).map(({ message: { from }, sentFrame }) => ({
    id: from,
    ...findLogEnd(findServer(history.trace, sentFrame, from)),
  }));
  const ids = [...new Set(voters.map(({ id }) => id))];
  if (ids.length === 0) return [{ ...step, text: `leads term ${leader.currentTerm}.` }];

  const votesText = `${winText} with votes from itself${ids.length === 1 ? ' and' : ','} ${formatServers(ids)}`;
  const minorityText = describeMinority(history, ids.length + 1);
  if (minorityText !== undefined) return [{ ...step, text: `${votesText}: ${minorityText}.`, breaksRule: true }];

  // The last terms decide which log is more up-to-date, and then the lengths (§5.4.1).
  const moreUpToDateVoter = voters.find(
    ({ term, index }) => (term - leaderLastEntry.term || index - leaderLastEntry.index) > 0,
  );
  if (moreUpToDateVoter !== undefined) {
    return [
      {
        ...step,
        text: `${votesText}, although the log of n${moreUpToDateVoter.id} is more up-to-date.`,
        breaksRule: true,
      },
    ];
  }

  const laterTermText = `${winText}: its last entry has a later term than that of ${formatServers(ids, 'or')}.`;
  return [
    {
      ...step,
      text: voters.every(({ term }) => term < leaderLastEntry.term) ? laterTermText : `${votesText}.`,
    },
  ];
}

/** Describes the latest election if nobody has won it, as after a split vote. */
export function describeUndecidedElection({ trace, events, deliveries }: History): readonly Step[] {
  const term = Math.max(0, ...(trace.at(-1)?.servers ?? []).map(({ currentTerm }) => currentTerm));
  if (events.some(({ kind, server }) => kind === 'elected' && server.currentTerm === term)) return [];
  const [firstCandidacy, ...otherCandidacies] = events.filter(
    ({ kind, server }) => kind === 'campaigned' && server.currentTerm === term,
  );
  if (firstCandidacy === undefined) return [];
  const othersText =
    otherCandidacies.length > 0 ? `, like ${formatServers(otherCandidacies.map(({ server }) => server.id))}` : '';
  const text = `becomes a candidate in term ${term}${othersText}. Nobody has won this election.`;
  const votes = deliveries.filter(({ message }) => message.rpc === 'RequestVote' && message.term === term);
  return [{ ...firstCandidacy, label: `election of term ${term}`, text, deliveries: votes }];
}

/** Describes which server first appended an entry, and to which servers it replicated the entry. */
export function describeFirstAppend(history: History, entry: LogEntry): readonly Step[] {
  const [origin, ...laterAppends] = listEvents(history, 'appended', entry);
  if (origin === undefined) return [];
  const step = { ...origin, label: `${entry.command} at index ${entry.index}` };
  const entryText = `${formatInlineCode(entry.command)} at index ${entry.index}`;
  if (origin.frameIndex === 0 || !isLeading(origin.server)) {
    return [{ ...step, text: `has ${entryText}, from term ${entry.term}.` }];
  }
  if (laterAppends.length === 0) return [{ ...step, text: `appends ${entryText}. No other server has it.` }];
  const copies = laterAppends.filter(
    ({ server }) => server.id !== origin.server.id && server.currentTerm === entry.term,
  );
  const ids = [...new Set(copies.map(({ server }) => server.id))];
  const onlyText = ids.length + 1 < (history.trace[origin.frameIndex]?.servers.length ?? 0) ? ' only' : '';
  const text = `appends ${entryText}${ids.length > 0 ? ` and replicates it to ${formatServers(ids)}${onlyText}` : ''}.`;
  return [{ ...step, text, deliveries: copies.flatMap((copy) => listTriggeringRequests(history, copy)) }];
}

/** Describes how an entry was first committed. */
export function describeCommit(history: History, entry: LogEntry): readonly Step[] {
  const [commit] = listEvents(history, 'committed', entry);
  if (commit === undefined) return [];
  const { server } = commit;
  const step = { ...commit, label: `commits ${entry.command}` };
  const command = formatInlineCode(entry.command);

  const followers = server.progress.filter(({ id, matchIndex }) => id !== server.id && matchIndex >= entry.index);
  if (followers.length === 0) {
    return [
      {
        ...step,
        text: `marks ${command} as **committed**.`,
        deliveries: listTriggeringRequests(history, commit),
      },
    ];
  }

  const replies = listReplies(history, 'AppendEntries', commit);
  const deliveries = followers
    .flatMap(({ id }) => replies.findLast(({ message }) => message.from === id) ?? [])
    .flatMap((reply) => pairWithRequest(history, reply));
  // `describeFirstAppend` mentions only the replicas that were created in the entry's own term, so this step mentions
  // the later ones.
  const laterRecipientIds = listEvents(history, 'appended', entry)
    .filter((copy) => copy.frameIndex <= commit.frameIndex && copy.server.currentTerm > entry.term)
    .filter((copy) => copy.server.currentTerm === server.currentTerm)
    .map((copy) => copy.server.id);
  const copyText = laterRecipientIds.length > 0 ? `copies ${command} to ${formatServers(laterRecipientIds)}, ` : '';

  const minorityText = describeMinority(history, followers.length + 1);
  const replicasText = minorityText === undefined ? `${followers.length + 1} replicas` : `replicas on ${minorityText}`;
  const isOldTerm = (findEntry(server, server.commitIndex)?.term ?? Infinity) < server.currentTerm;
  const entryText = isOldTerm ? `this entry of term ${entry.term}` : command;
  const text = `${copyText}counts ${replicasText} and **commits** ${entryText}.`;
  return [{ ...step, text, deliveries, breaksRule: minorityText !== undefined || isOldTerm }];
}

/** Describes the last wipe of a disk, and names the servers that were wiped before. */
export function describeWipes({ events }: History, breaksRule = false): readonly Step[] {
  const wipes = events.filter(({ kind }) => kind === 'wiped');
  const wipe = wipes.at(-1);
  if (wipe === undefined) return [];
  const ids = wipes.map(({ server }) => server.id).filter((id) => id !== wipe.server.id);
  const othersText = ids.length > 0 ? ` The same has happened to ${formatServers(ids)}.` : '';
  const text = `is **wiped**, and loses its term, its vote and its log.${othersText}`;
  return [{ ...wipe, label: `n${wipe.server.id} is wiped`, text, breaksRule }];
}

/** Describes how servers lost an entry, other than by a wipe, without receiving another entry in its place. */
export function describeLoss(history: History, entry: LogEntry): readonly Step[] {
  const [loss, ...otherLosses] = listEvents(history, 'removed', entry).filter(
    ({ server }) => findEntry(server, entry.index) === undefined && server.isWiped !== true,
  );
  if (loss === undefined) return [];

  const command = formatInlineCode(entry.command);
  const isLostInCrash = ({ frameIndex, server }: ServerAtFrame): boolean =>
    server.status === 'crashed' || findServer(history.trace, frameIndex - 1, server.id)?.status === 'crashed';
  if (isLostInCrash(loss)) {
    const ids = otherLosses.filter(isLostInCrash).map(({ server }) => server.id);
    const othersText = ids.length > 0 ? ` The same happens to ${formatServers(ids)}.` : '';
    const text = `goes down, and ${command} is **missing** from its stable storage afterwards.${othersText}`;
    return [{ ...loss, label: `loses ${entry.command}`, text, breaksRule: true }];
  }

  const step = {
    ...loss,
    label: `deletes ${entry.command}`,
    deliveries: listTriggeringRequests(history, loss),
  };
  const cause = step.deliveries.at(-1);
  if (cause === undefined) return [{ ...step, text: `**deletes** ${command}.` }];

  const before = findServer(history.trace, loss.frameIndex - 1, loss.server.id);
  const isDelayed = cause.sentFrame < (listEvents(history, 'appended', entry)[0]?.frameIndex ?? 0);
  const breaksRule = cause.message.entries.every((each) => hasEntry(before, each));
  const requestText = `${isDelayed ? 'a delayed' : 'an'} AppendEntries from n${cause.message.from}`;
  const objection = breaksRule ? ', although no entry conflicts' : '';
  const text = `receives ${requestText} and **deletes** ${command}${objection}.`;
  return [{ ...step, text, breaksRule }];
}

/** Creates a step for a server at any frame, even one in which the server's state did not change. */
function createStepAt(
  { trace }: History,
  frameIndex: number,
  id: number,
  step: Omit<Step, keyof ServerAtFrame>,
): readonly Step[] {
  const server = findServer(trace, frameIndex, id);
  return server === undefined ? [] : [{ ...step, frameIndex, server }];
}

/**
 * Describes a vote that counted twice in one term. Either one server voted for both leaders, or one leader counted the
 * same vote twice.
 */
export function describeDoubleVote(history: History, elections: readonly ServerAtFrame[]): readonly Step[] {
  const replies = elections
    .flatMap((election) => listReplies(history, 'RequestVote', election))
    .toSorted((a, b) => a.sentFrame - b.sentFrame);
  const [first, second] =
    replies
      .map((reply) => replies.filter(({ message }) => message.from === reply.message.from))
      .find((votes) => votes.length > 1) ?? [];
  if (first === undefined || second === undefined) return [];

  const { from, to, term } = second.message;
  const createFaultyStep = (frameIndex: number, id: number, label: string, text: string): readonly Step[] =>
    createStepAt(history, frameIndex, id, { label, text, breaksRule: true });
  if (first.message.to === to) {
    return createFaultyStep(
      second.receivedFrame,
      to,
      `the vote of n${from} again`,
      `receives the same vote from n${from} more than once.`,
    );
  }

  const restartWithoutVote = history.events.find(
    ({ kind, frameIndex, server }) =>
      kind === 'restarted' &&
      server.id === from &&
      server.votedFor === undefined &&
      frameIndex > first.sentFrame &&
      frameIndex < second.sentFrame,
  );
  const lostVoteText = `restarts. Its \`votedFor\` is empty, although it has voted for n${first.message.to}.`;
  return [
    ...(restartWithoutVote === undefined
      ? []
      : createFaultyStep(restartWithoutVote.frameIndex, from, `n${from} forgets its vote`, lostVoteText)),
    ...createFaultyStep(
      second.sentFrame,
      from,
      `n${from} votes again`,
      `votes a second time in term ${term}, now for n${to}.`,
    ),
  ];
}

export function describeApply(history: History, event: RunEvent | undefined): readonly Step[] {
  if (event?.entry === undefined) return [];
  const { server, entry } = event;
  const text = `**applies** ${formatInlineCode(entry.command)} at index ${entry.index} to its state machine.`;
  const commit = listEvents(history, 'committed', entry).find((each) => each.server.id === server.id);
  return [
    {
      ...event,
      label: `applies ${entry.command}`,
      text,
      deliveries: listTriggeringRequests(history, commit ?? event),
    },
  ];
}

/** Describes the latest InstallSnapshot request that arrived. */
export function describeSnapshot(history: History): readonly Step[] {
  const delivery = history.deliveries.findLast(
    ({ message }) => message.rpc === 'InstallSnapshot' && message.kind === 'request',
  );
  if (delivery === undefined) return [];
  const { message, receivedFrame } = delivery;
  const text = `receives a **snapshot** from n${message.from}.`;
  return createStepAt(history, receivedFrame, message.to, {
    label: 'snapshot',
    text,
    deliveries: [delivery],
  });
}
