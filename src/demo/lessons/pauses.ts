/**
 * Pauses the simulation of a level when the student may want to act, so that no level needs quick reactions. This module also
 * chooses the feedback on the commands that the student has executed.
 */
import { at } from '../../lib/assert.ts';
import { formatAction } from '../../sim/script/action.ts';
import type { Executor } from '../../sim/script/executor.ts';
import type { TimedCommand } from '../../sim/time-travel/api.ts';
import type { ServerState } from '../../sim/time-travel/trace.ts';
import { findDeadEnd, summarizeProgress } from './dead-end.ts';
import { parseAction, parseGoals } from './lesson.ts';
import { actsOnCluster, type Feedback, type Level } from './level.ts';
import { isLeading } from './run-history.ts';

/** The commands that the student has executed, oldest first. */
type StudentCommands = readonly TimedCommand[];

/** Two commands count as simultaneous if at most this much time passes between them. */
const SIMULTANEOUS_MS = 100;
/** Feedback that already holds when its attempt is made pauses the run this much later, so that the student sees the effect first. */
const FEEDBACK_DELAY_MS = 100;
/**
 * The simulation pauses after this long even without a dead end. Under a write load the logs never stop changing, and elections
 * may fail for a long time before one succeeds. This exceeds the time for which a client waits for its response.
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

/** This sentence is appended to the reason for a pause if the level's solution would execute its next command now. */
export const GOOD_MOMENT_HINT = 'This may be a good moment to act.';

/**
 * Returns a function to call repeatedly while the simulation runs. That function returns the reason to pause now, as lesson text,
 * or undefined if the simulation should continue.
 */
export function watchForPause(level: Level, executor: Executor, commands: StudentCommands): () => string | undefined {
  const getServers = (): readonly ServerState[] => executor.time.trace().at(-1)?.servers ?? [];
  const startMs = executor.clock.nowMs();
  const startLeaderTerms = new Set(
    getServers()
      .filter(isLeading)
      .map(({ id, currentTerm }) => `${id} ${currentTerm}`),
  );
  const startFeedback = findFeedback(level, executor, commands);
  const moveMs = commands.at(-1)?.atMs ?? 0;
  const wasSolutionWaiting = findNextSolutionStep(level, commands, executor) === 'wait';
  let lastChange = { state: '', atMs: startMs };
  return () => {
    const [servers, nowMs] = [getServers(), executor.clock.nowMs()];
    const newLeader = servers.find(
      (each) => isLeading(each) && !startLeaderTerms.has(`${each.id} ${each.currentTerm}`),
    );
    const electionText = newLeader && `n${newLeader.id} has been elected leader of term ${newLeader.currentTerm}.`;
    if (wasSolutionWaiting && findNextSolutionStep(level, commands, executor) === 'act')
      return `${electionText ?? ''} ${GOOD_MOMENT_HINT}`.trim();
    if (electionText !== undefined) return electionText;
    const feedback = findFeedback(level, executor, commands);
    const isDue =
      feedback !== undefined && 'actions' in feedback && startMs < moveMs + 1 && nowMs >= moveMs + FEEDBACK_DELAY_MS;
    if (isDue || (feedback ?? startFeedback) !== startFeedback) return CONTINUE_HINT;
    const state = summarizeProgress(servers);
    if (state !== lastChange.state) lastChange = { state, atMs: nowMs };
    const candidates = findDeadEnd(level, executor, lastChange.atMs)?.map((id) => `n${id}`);
    if (candidates === undefined) return nowMs - startMs >= RUN_MS_MAX ? LONG_RUN_REASON : undefined;
    if (candidates.length === 0) return DEAD_END_REASON;
    return `${candidates.join(' and ')} cannot get votes from a majority, so every election fails. ${DEAD_END_REASON}`;
  };
}

/**
 * Returns the text to show at a pause, for the present state of the run. The level's feedback replaces the description of the
 * event in `reason`. Unless `reason` is empty, the text says what to do next.
 */
export function getPauseText(level: Level, executor: Executor, commands: StudentCommands, reason: string): string {
  const advice = [DEAD_END_REASON, LONG_RUN_REASON, GOOD_MOMENT_HINT].find((each) => reason.endsWith(each));
  const feedback = findFeedback(level, executor, commands);
  if (feedback !== undefined && (advice !== undefined || reason === ''))
    return `${feedback.text} ${advice ?? ''}`.trim();
  if (feedback !== undefined)
    return 'actions' in feedback && !/Go back|Reset/.test(feedback.text)
      ? `${feedback.text} ${RETRY_HINT}`
      : feedback.text;
  return advice !== undefined || reason === '' || reason === CONTINUE_HINT ? reason : `${reason} ${CONTINUE_HINT}`;
}

/** Returns the first feedback whose conditions all hold now: that of the attempt that the student has made, or else a near miss. */
export function findFeedback(level: Level, executor: Executor, commands: StudentCommands): Feedback | undefined {
  const attempts = level.wrongAttempts.filter(({ actions }) => matchesAttempt(actions, commands));
  return [...attempts, ...level.nearMisses].find(
    ({ conditions }) => executor.findEvidence(parseGoals({ goals: conditions })) !== undefined,
  );
}

/**
 * Whether the student's commands match the lines of a wrong attempt. The student must also have advanced time exactly where the
 * attempt does, because the same commands can have different effects with different timing.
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
 * Returns whether the level's solution acts or waits after the student's commands. Returns undefined if the student has deviated
 * from the solution or has completed it.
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
    } else if (
      matchedCount === commands.length &&
      (step.until === undefined ? elapsedMs < step.ms : !executor.isConditionMet(step.until))
    )
      return 'wait';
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
  const { text = '' } = commands[index] ?? {};
  const [viaSuffix, node = ''] = / via (n\d)$/.exec(text) ?? [];
  const isUnmentionedNode =
    viaSuffix !== undefined && !commands.slice(0, index).some((action) => action.text.includes(node));
  const commandText = isUnmentionedNode && !line.includes(' via ') ? text.slice(0, -viaSuffix.length) : text;
  return commandText.replace(/ next\b/, '') === formatAction(parseAction(line)).replace(/ next\b/, '');
}
