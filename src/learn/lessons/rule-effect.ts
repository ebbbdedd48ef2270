/**
 * Implements "Replay with the rule on". The commands with which the student solved a level are replayed on servers that
 * follow all rules. Comparing the traces of both runs reveals the first step that the rule prevents, which is then
 * explained in the terms of the Raft paper.
 */

import { majority } from '../../raft/quorum.ts';
import type { Executor } from '../../script/executor.ts';
import { waitForNextLine } from '../../script/script.ts';
import { findEntry, findTerm } from '../../sim/trace/safety.ts';
import type { Frame, LogEntry, ServerState, Trace } from '../../sim/trace/trace.ts';
import type { TimedCommand } from '../../sim/virtual/api.ts';
import { parseAction, startLesson } from './lesson.ts';
import type { Level } from './level.ts';
import { findLeader } from './run-history.ts';

/** Describes the first step that the rule prevented, and when that happened. */
interface RuleEffect {
  readonly atMs: number;
  /**
   * One or two sentences, which may contain `code` and **bold** markup. They may quote keys and values that the student
   * chose.
   */
  readonly text: string;
}

/**
 * Two steps count as the same step if their times in the two runs differ by at most this much. Enabling a rule can
 * shift the timing of later messages.
 */
const TIME_TOLERANCE_MS = 15;
/**
 * This delay is shorter than the time between any two events. A command is replayed this much later than its original
 * time, so that it still comes after any event that happened at that exact time.
 */
const EPSILON_MS = 1e-6;

/** A step of a server that a rule might prevent. */
interface ServerStep {
  readonly serverId: number;
  /** The same step has the same key in both runs. */
  readonly key: string;
  readonly atMs: number;
  /**
   * Explains why the step does not happen in the run that has the rule on. Returns undefined if no rule prevents the
   * step.
   */
  readonly explain: (server: ServerState, frame: Frame, trace: Trace) => string | undefined;
}

/**
 * Replays the student's commands with the rule enabled. The executor must contain the run that solved the level. The
 * replay replaces that run.
 *
 * @returns undefined if the rule prevents none of the steps of that run
 */
export async function findRuleEffect(
  level: Level,
  commands: readonly TimedCommand[],
  executor: Executor,
): Promise<RuleEffect | undefined> {
  const { mutantName: _, ...levelWithRuleOn } = level;
  const { time } = executor;
  const violationAtMs = time.trace()[time.violation()?.frameIndex ?? -1]?.atMs ?? Infinity;
  const steps = listSteps(time.trace()).filter(({ atMs }) => atMs >= (commands[0]?.atMs ?? 0) && atMs <= violationAtMs);
  await startLesson(levelWithRuleOn, executor);
  for (const { atMs, text } of commands) {
    await runUntilTime(atMs, executor);
    const action = parseAction(text);
    // With the rule enabled, a command may fail, for example because it delivers a message that was never sent.
    await waitForNextLine(action, executor.perform(action)).catch(() => undefined);
  }
  await runUntilTime((steps.at(-1)?.atMs ?? 0) + TIME_TOLERANCE_MS, executor);
  return findPreventedStep(steps, time.trace());
}

async function runUntilTime(atMs: number, { time }: Executor): Promise<void> {
  const ms = atMs + EPSILON_MS - time.nowMs();
  if (ms > 0) await time.runFor(ms, () => false);
}

/** Finds the first of `steps` that is missing from `trace` because a rule prevented it. */
function findPreventedStep(steps: readonly ServerStep[], trace: Trace): RuleEffect | undefined {
  const replayedSteps = listSteps(trace);
  for (const { serverId, key, atMs: stepMs, explain } of steps) {
    const isSameStep = (other: ServerStep): boolean =>
      other.serverId === serverId && other.key === key && Math.abs(other.atMs - stepMs) <= TIME_TOLERANCE_MS;
    if (replayedSteps.some(isSameStep)) continue;

    const pastFrames = trace.filter(({ atMs }) => atMs <= stepMs + TIME_TOLERANCE_MS);
    // Several frames may have the same timestamp as the step, because the student's next command, such as a crash, can
    // follow at the same instant.
    const framesAtStep = pastFrames.filter(
      ({ atMs }, i) =>
        atMs <= stepMs + 2 * EPSILON_MS && (atMs >= stepMs || (pastFrames[i + 1]?.atMs ?? Infinity) > stepMs),
    );
    for (const frame of [...framesAtStep.toReversed(), ...pastFrames.slice(-1)]) {
      const server = findServer(frame, serverId);
      const text = server && explain(server, frame, pastFrames);
      if (text !== undefined) return { atMs: Math.max(stepMs, frame.atMs), text };
    }
  }
  return undefined;
}

function listSteps(trace: Trace): readonly ServerStep[] {
  const steps: ServerStep[] = [];
  const requestTextById = new Map<number, string>();
  for (const [i, { atMs, servers, events }] of trace.entries()) {
    for (const server of servers) {
      for (const [key, explain] of listChanges(findServer(trace[i - 1], server.id) ?? server, server)) {
        steps.push({ serverId: server.id, key, atMs, explain });
      }
    }
    for (const each of events) {
      if (each.kind === 'request') requestTextById.set(each.id, each.text);
      if (each.kind !== 'response' || each.outcome !== 'ok') continue;
      const request = requestTextById.get(each.id) ?? '';
      const explain: ServerStep['explain'] = (server, _, pastFrames) => explainResponse(request, server, pastFrames);
      steps.push({ serverId: each.server, key: `${request}: ${each.text}`, atMs, explain });
    }
  }
  return steps;
}

/** Lists what one server did between two frames. */
function* listChanges(before: ServerState, after: ServerState): Generator<[key: string, ServerStep['explain']]> {
  const { id, currentTerm: term, votedFor, role, commitIndex } = after;
  const isNewVote = votedFor !== before.votedFor || term !== before.currentTerm;
  if (isNewVote && votedFor !== undefined && votedFor !== id) {
    yield [
      `votes for n${votedFor} in ${term}`,
      (voter, frame, trace) => explainVote(voter, findServer(frame, votedFor), term, trace),
    ];
  }

  if (role === 'leader' && before.role !== 'leader') {
    yield [`leads ${term}`, (candidate, frame) => explainElection(candidate, term, frame)];
  }
  const committedEntry = findEntry(after, commitIndex);
  if (role === 'leader' && commitIndex > before.commitIndex && committedEntry !== undefined) {
    yield [`commits ${commitIndex}`, (leader, frame) => explainCommit(leader, committedEntry, frame)];
  }

  const previousLastEntry = before.log.at(-1);
  if (previousLastEntry === undefined || after.log === before.log) return;
  if (previousLastEntry.index > (after.log.at(-1)?.index ?? 0)) {
    yield [`deletes ${previousLastEntry.index}`, (server) => explainKeptEntry(server, previousLastEntry, after)];
  }
  const appendedTerm = findTerm(after, previousLastEntry.index + 1);
  const keepsLastEntry = findTerm(after, previousLastEntry.index) === previousLastEntry.term;
  if (role === 'follower' && appendedTerm !== undefined && keepsLastEntry) {
    yield [
      `appends ${appendedTerm} after ${previousLastEntry.index} of ${previousLastEntry.term}`,
      (_, frame) => explainRejection(id, previousLastEntry, frame),
    ];
  }
}

function explainVote(
  voter: ServerState,
  candidate: ServerState | undefined,
  term: number,
  trace: Trace,
): string | undefined {
  if (candidate === undefined || voter.votedFor === candidate.id) return undefined;

  const isWiped = trace.some(({ events }) =>
    events.some((each) => each.kind === 'command' && each.text === `wipe n${voter.id}`),
  );
  if (isWiped) {
    const wipeText = `n${voter.id} has lost its persistent state, so the others no longer accept it as a member.`;
    return `${wipeText} n${candidate.id} does not get its vote.`;
  }

  if (voter.currentTerm !== term) return undefined;
  const rejectionText = `n${voter.id} refuses to vote for n${candidate.id}`;
  if (voter.votedFor !== undefined) {
    const voteText = `it has already voted for n${voter.votedFor} in term ${term}`;
    return `${rejectionText}: ${voteText}, and \`votedFor\` is on stable storage.`;
  }

  const voterLastEntry = voter.log.at(-1);
  const candidateLastEntry = candidate.log.at(-1);
  if (voterLastEntry === undefined || candidateLastEntry === undefined) return undefined;
  const reason = `${rejectionText}, because its own log is more up-to-date`;
  if (voterLastEntry.term > candidateLastEntry.term) {
    return `${reason}: it ends in term ${voterLastEntry.term}, and the candidate’s in term ${candidateLastEntry.term}.`;
  }
  if (voterLastEntry.term < candidateLastEntry.term || voterLastEntry.index <= candidateLastEntry.index) {
    return undefined;
  }
  const indexesText = `its own last index is ${voterLastEntry.index} and the candidate’s is ${candidateLastEntry.index}`;
  return `${reason}: both end in term ${voterLastEntry.term}, but ${indexesText}.`;
}

function explainElection(candidate: ServerState, term: number, { servers }: Frame): string | undefined {
  const { id, role, currentTerm, votes } = candidate;
  if (role !== 'candidate' || currentTerm !== term) return undefined;
  const voters = votes.map((voter) => `n${voter}`).toSorted();
  const votesText = `the ${votes.length === 1 ? 'vote' : 'votes'} of ${voters.join(' and ')}`;
  const majorityText = `a majority is ${majority(servers.length)} different servers`;
  return `n${id} stays a candidate in term ${term}. It has ${votesText}, and ${majorityText}.`;
}

function explainCommit(leader: ServerState, entry: LogEntry, { servers }: Frame): string | undefined {
  const { id, role, status, currentTerm, commitIndex } = leader;
  if (role !== 'leader' || status === 'crashed' || commitIndex >= entry.index) return undefined;
  const copyCount = servers.filter((server) => findTerm(server, entry.index) === entry.term).length;
  const prefix = `n${id} does not commit ${describeEntry(entry)}`;
  if (copyCount < majority(servers.length)) {
    return `${prefix}: only ${copyCount} of ${servers.length} servers store it, and a majority is ${majority(servers.length)}.`;
  }
  if (entry.term === currentTerm) return undefined;
  const copiesText = `${copyCount} of ${servers.length} servers store it`;
  const reason = `the entry is of term ${entry.term}, and n${id} leads term ${currentTerm}`;
  return `${prefix}, although ${copiesText}: ${reason}. An uncommitted entry may still be overwritten.`;
}

/** @param serverWithoutEntry the same server in the run with the rule off, just after it has lost the entry */
function explainKeptEntry(server: ServerState, entry: LogEntry, serverWithoutEntry: ServerState): string | undefined {
  if (findTerm(server, entry.index) !== entry.term) return undefined;
  const prefix = `n${server.id} keeps ${describeEntry(entry)}`;
  return serverWithoutEntry.status === 'crashed' || serverWithoutEntry.commitIndex === 0
    ? `${prefix}: it had synced the entry to stable storage before the entry could be committed.`
    : `${prefix}: the AppendEntries is shorter than its log, but does not conflict with it.`;
}

/** @param previousEntry the entry after which the follower appended new entries in the run with the rule off */
function explainRejection(id: number, previousEntry: LogEntry, frame: Frame): string | undefined {
  const leader = findLeader(frame);
  const term = leader && findTerm(leader, previousEntry.index);
  if (term === undefined || term === previousEntry.term) return undefined;
  const entryText = `its entry at index ${previousEntry.index} is of term ${previousEntry.term}`;
  const reason = `the consistency check fails: \`prevLogTerm\` is ${term}, but ${entryText}`;
  return `n${id} rejects AppendEntries, because ${reason}. The leader will lower nextIndex, and overwrite that entry.`;
}

function explainResponse(request: string, server: ServerState, trace: Trace): string | undefined {
  const traceEvents = trace.flatMap((frame) => frame.events);
  const requestEvent = traceEvents.findLast((each) => each.kind === 'request' && each.text === request);
  if (requestEvent?.kind !== 'request') return undefined;
  const response = traceEvents.find((each) => each.kind === 'response' && each.id === requestEvent.id);
  const { id, currentTerm, commitIndex } = server;
  if (requestEvent.isRetry && response !== undefined) {
    const effectText = `It does not execute the command again, and repeats the first response: \`${response.text}\`.`;
    return `n${id} recognizes the serial number of the retry. ${effectText}`;
  }
  if (requestEvent.step.kind !== 'get' || response !== undefined) return undefined;
  return findTerm(server, commitIndex) === currentTerm
    ? `n${id} does not answer \`${request}\`: no majority has replied to its heartbeats, so it may have been deposed.`
    : `n${id} does not answer \`${request}\` yet: until its no-op of term ${currentTerm} is committed, it does not know which entries are committed.`;
}

function describeEntry({ command, index }: LogEntry): string {
  return `\`${command}\` at index ${index}`;
}

function findServer(frame: Frame | undefined, id: number): ServerState | undefined {
  return frame?.servers.find((server) => server.id === id);
}
