/**
 * Pauses the simulation of a level when the student may want to act, so that no level needs quick reactions. This
 * module also chooses the feedback on the commands that the student has executed.
 */

import { at, unreachable } from '../../lib/assert.ts';
import { type Action, formatAction } from '../../script/action.ts';
import { parseCommand } from '../../script/commands.ts';
import type { Executor } from '../../script/executor.ts';
import type { ServerState } from '../../sim/trace/trace.ts';
import type { TimedCommand } from '../../sim/virtual/api.ts';
import { watchForDeadEnd } from './dead-end.ts';
import { parseAction, parseGoals } from './lesson.ts';
import { actsOnCluster, type Feedback, type Level } from './level.ts';
import { isLeading } from './run-history.ts';

/** The commands that the student has executed, oldest first. */
type StudentCommands = readonly TimedCommand[];

interface Election {
  readonly leader: number;
  readonly term: number;
}

/** Why the simulation pauses. */
export type PauseReason =
  /** A server has become the leader. */
  | { readonly kind: 'election'; readonly election: Election }
  /** The level's solution would execute its next command now, possibly right after an election. */
  | { readonly kind: 'goodMoment'; readonly election: Election | undefined }
  /** The level has new feedback on the student's commands. */
  | { readonly kind: 'feedback' }
  /** A single step has ended without an event. */
  | { readonly kind: 'noEvent' }
  /** The simulation has run for `RUN_MS_MAX`. */
  | { readonly kind: 'longRun' }
  /** Running on cannot reach the goals. `candidates` are the servers whose elections keep failing, if any. */
  | { readonly kind: 'deadEnd'; readonly candidates: readonly number[] };

/** Two commands count as simultaneous if at most this much time passes between them. */
const SIMULTANEOUS_MS = 100;
/**
 * Feedback that already holds when its attempt is made pauses the run this much later, so that the student sees the
 * effect first.
 */
const FEEDBACK_DELAY_MS = 100;
/**
 * The simulation pauses after this long even without a dead end. Under a write load the logs never stop changing, and
 * elections may fail for a long time before one succeeds. This exceeds the time for which a client waits for its
 * response.
 */
const RUN_MS_MAX = 6000;

/** Ends the reason for a pause if running on cannot reach the goals. */
export const DEAD_END_REASON = 'Nothing more happens by itself. Make a move, go back, or ask for a hint.';
/** The reason for a pause after `RUN_MS_MAX`. It makes no claim about the future. */
export const LONG_RUN_REASON = 'The goal has not been reached so far. Make a move, go back, or keep running.';
/** This sentence follows the feedback on a wrong attempt. */
export const RETRY_HINT = 'Go back, or make another move.';
/** This sentence ends a text that would not say what to do next otherwise. */
const CONTINUE_HINT = 'Keep running, or make a move.';

/** Free play says this after a move that does not play. */
export const PAUSED_NOTICE = 'Time is paused. Press Play (▶︎) to go on.';

/** This sentence is appended to the reason for a pause if the level's solution would execute its next command now. */
export const GOOD_MOMENT_HINT = 'This may be a good moment to act.';

/**
 * Returns a function to call repeatedly while the simulation runs. That function returns the reason to pause now, or
 * undefined if the simulation should continue.
 *
 * @param oldText the feedback from before a move that has just been made. A different near miss is then reported at
 *   once.
 */
export function watchForPause(
  level: Level,
  executor: Executor,
  commands: StudentCommands,
  oldText?: string,
): () => PauseReason | undefined {
  const getServers = (): readonly ServerState[] => executor.time.trace().at(-1)?.servers ?? [];
  const startMs = executor.clock.nowMs();
  const startLeaderTerms = new Set(
    getServers()
      .filter(isLeading)
      .map(({ id, currentTerm }) => `${id} ${currentTerm}`),
  );

  let feedback = findFeedback(level, executor, commands);
  let checkedState: readonly unknown[] = [];
  const knownText = feedback?.actions ? feedback.text : (oldText ?? feedback?.text);
  const moveMs = commands.at(-1)?.atMs ?? 0;
  const wasSolutionWaiting = findNextSolutionStep(level, commands, executor) === 'wait';
  const findDeadEnd = watchForDeadEnd(level, executor);

  return () => {
    const servers = getServers();
    const nowMs = executor.clock.nowMs();
    const newLeader = servers.find(
      (each) => isLeading(each) && !startLeaderTerms.has(`${each.id} ${each.currentTerm}`),
    );
    const election = newLeader && { leader: newLeader.id, term: newLeader.currentTerm };
    if (wasSolutionWaiting && findNextSolutionStep(level, commands, executor) === 'act') {
      return { kind: 'goodMoment', election };
    }
    if (election !== undefined) return { kind: 'election', election };

    // Conditions are slow to evaluate, and most slices of playback change nothing that they depend on.
    const state = [servers, executor.time.trace().length, executor.lastRequestStatus];
    if (state.some((each, i) => each !== checkedState[i])) feedback = findFeedback(level, executor, commands);
    checkedState = state;
    const isDue = feedback?.actions !== undefined && startMs < moveMs + 1 && nowMs >= moveMs + FEEDBACK_DELAY_MS;
    if (isDue || (feedback?.text ?? knownText) !== knownText) return { kind: 'feedback' };

    const candidates = findDeadEnd();
    if (candidates !== undefined) return { kind: 'deadEnd', candidates };
    return nowMs - startMs >= RUN_MS_MAX ? { kind: 'longRun' } : undefined;
  };
}

/**
 * Returns the text to show at a pause, for the present state of the run. The level's feedback replaces the description
 * of the event, except for an election whose winner it does not name. If there is a `reason`, the text says what to do
 * next. Without one, it is only the feedback, and may be empty.
 */
export function getPauseText(
  level: Level,
  executor: Executor,
  commands: StudentCommands,
  reason: PauseReason | undefined,
): string {
  const feedback = findFeedback(level, executor, commands);
  if (reason === undefined) return feedback?.text ?? '';
  if (feedback === undefined) {
    const needsAdvice = reason.kind === 'election' || reason.kind === 'noEvent';
    return needsAdvice ? `${formatPauseReason(reason)} ${CONTINUE_HINT}` : formatPauseReason(reason);
  }

  const election = 'election' in reason ? reason.election : undefined;
  const omitsWinner = election !== undefined && !feedback.namedServers.includes(election.leader);
  const text = omitsWinner ? `${formatElection(election)} ${feedback.text}` : feedback.text;
  return `${text} ${chooseAdvice(reason, feedback)}`.trim();
}

/** Returns the sentence that follows a level's feedback. It is empty if the feedback needs none. */
function chooseAdvice({ kind }: PauseReason, { hasAdvice, actions }: Feedback): string {
  switch (kind) {
    case 'deadEnd':
      return DEAD_END_REASON;
    case 'longRun':
      return LONG_RUN_REASON;
    case 'goodMoment':
      return hasAdvice ? '' : GOOD_MOMENT_HINT;
    case 'election':
    case 'feedback':
    case 'noEvent':
      return hasAdvice || actions === undefined ? '' : RETRY_HINT;
    default:
      return unreachable(kind);
  }
}

/** Returns the reason for a pause as lesson text, without the level's feedback. */
export function formatPauseReason(reason: PauseReason): string {
  switch (reason.kind) {
    case 'election':
      return formatElection(reason.election);
    case 'goodMoment':
      return reason.election ? `${formatElection(reason.election)} ${GOOD_MOMENT_HINT}` : GOOD_MOMENT_HINT;
    case 'feedback':
      return CONTINUE_HINT;
    case 'noEvent':
      return 'A second has passed without an event.';
    case 'longRun':
      return LONG_RUN_REASON;
    case 'deadEnd':
      return reason.candidates.length === 0
        ? DEAD_END_REASON
        : `${formatFailingElections(reason.candidates)} ${DEAD_END_REASON}`;
    default:
      return unreachable(reason);
  }
}

/** Works like {@link formatPauseReason} for the replay with the rule on, which has neither a goal nor hints. */
export function formatReplayPause(reason: PauseReason): string {
  const advice = '“Reset” switches the rule off again.';
  if (reason.kind === 'deadEnd') return `Nothing more happens by itself. ${advice}`;
  if (reason.kind === 'longRun') return `The rule is still on. Keep running, or go back. ${advice}`;
  return formatPauseReason(reason);
}

/** Says why free play rests. `candidates` are the servers whose elections keep failing. */
export function formatRest(candidates: readonly number[], willMovePlay: boolean): string {
  const opening = willMovePlay ? 'Time rests until your next move.' : 'Time is paused.';
  if (candidates.length === 0) return `${opening} Nothing more happens by itself.`;
  return `${opening} ${formatFailingElections(candidates)} These elections go on under Play (▶︎).`;
}

function formatFailingElections(candidates: readonly number[]): string {
  const names = new Intl.ListFormat('en-GB').format(candidates.map((id) => `n${id}`));
  return `${names} cannot get votes from a majority, so every election fails.`;
}

function formatElection({ leader, term }: Election): string {
  return `n${leader} has been elected leader of term ${term}.`;
}

/**
 * Returns the first feedback whose conditions all hold now: that of the attempt that the student has made, or else a
 * near miss.
 */
export function findFeedback(level: Level, executor: Executor, commands: StudentCommands): Feedback | undefined {
  const attempts = level.wrongAttempts.filter(({ actions }) => matchesAttempt(actions, commands));
  return [...attempts, ...level.nearMisses].find(
    (each) =>
      statesAllExceptions(each, executor) &&
      executor.findEvidence(parseGoals({ goals: each.conditions })) !== undefined,
  );
}

/**
 * A text takes for granted that nobody leads, and that the servers which it names are running. Its conditions must
 * state every exception. A forgotten condition therefore hides a text, instead of making it false.
 */
function statesAllExceptions({ conditions, namedServers }: Feedback, { time }: Executor): boolean {
  const servers = time.trace().at(-1)?.servers ?? [];
  const isStated = (pattern: string): boolean => conditions.some((each) => new RegExp(`^${pattern}$`).test(each));
  const namesCrashedServer = servers.some(
    ({ id, status }) => status === 'crashed' && namedServers.includes(id) && !isStated(`n${id} crashed`),
  );
  if (namesCrashedServer) {
    return false;
  }
  const leaders = servers.filter(isLeading);
  const statedLeaderCount = isStated('two leaders') ? 2 : Number(isStated('(leader|not two leaders)'));
  if (leaders.length <= statedLeaderCount) return true;
  return leaders.every(({ id }) => isStated(`leader n${id}( in term \\d+)?`));
}

/**
 * Whether the student's commands match the lines of a wrong attempt. The student must also have advanced time exactly
 * where the attempt does, because the same commands can have different effects with different timing.
 */
function matchesAttempt(lines: readonly string[], commands: StudentCommands): boolean {
  const actions = lines.flatMap((line, i) =>
    actsOnCluster(line) ? { line, isAfterWait: !actsOnCluster(lines[i - 1] ?? line) } : [],
  );
  return (
    actions.length === commands.length &&
    actions.every(({ line, isAfterWait }, i) => {
      const { atMs } = at(commands, i);
      const elapsedMs = atMs - (commands[i - 1]?.atMs ?? atMs);
      return matchesLine(commands, i, line) && (isAfterWait ? elapsedMs > 0 : elapsedMs <= SIMULTANEOUS_MS);
    })
  );
}

/**
 * Returns whether the level's solution acts or waits after the student's commands. Returns undefined if the student has
 * deviated from the solution or has completed it.
 */
function findNextSolutionStep(
  { solution }: Level,
  commands: StudentCommands,
  executor: Executor,
): 'act' | 'wait' | undefined {
  const elapsedMs = executor.clock.nowMs() - (commands.at(-1)?.atMs ?? 0);
  let matchedCount = 0;
  for (const line of solution) {
    const step = parseAction(line);
    if (step.kind !== 'runFor') {
      if (matchedCount === commands.length) return 'act';
      if (!matchesLine(commands, matchedCount, line)) return undefined;
      matchedCount += 1;
    } else if (matchedCount === commands.length) {
      const isStillRunning = step.until === undefined ? elapsedMs < step.ms : !executor.isConditionMet(step.until);
      if (isStillRunning) return 'wait';
    }
  }
  return undefined;
}

/**
 * Whether the student's command at `index` matches a script line. Two differences are tolerated:
 *
 * - The command names a node with `via` and the line does not, provided that no earlier command has named that node.
 * - Only one of them has the word `next`, as in `hold next append`.
 */
function matchesLine(commands: StudentCommands, index: number, line: string): boolean {
  const parsed = parseCommand(at(commands, index).text);
  if (parsed.kind === 'error') return false;

  const { action } = parsed;
  const expected = parseAction(line);
  if (action.kind === 'request' && expected.kind === 'request' && expected.via === undefined) {
    const isMentioned = commands.slice(0, index).some(({ text }) => text.includes(`n${action.via}`));
    if (!isMentioned) return formatAction({ ...action, via: undefined }) === formatAction(expected);
  }
  return formatAction(omitNext(action)) === formatAction(omitNext(expected));
}

function omitNext(action: Action): Action {
  if (action.kind !== 'message' || action.selector.selection !== 'next') return action;
  return { ...action, selector: { ...action.selector, selection: 'all' } };
}
