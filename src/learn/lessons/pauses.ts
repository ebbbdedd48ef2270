/**
 * Pauses the simulation of a level when the student may want to act, so that no level needs quick reactions. This
 * module also chooses the feedback on the commands that the student has executed.
 */
import { at } from '../../lib/assert.ts';
import { formatAction } from '../../sim/script/action.ts';
import type { Executor } from '../../sim/script/executor.ts';
import type { TimedCommand } from '../../sim/virtual/api.ts';
import type { ServerState } from '../../sim/trace/trace.ts';
import { watchForDeadEnd } from './dead-end.ts';
import { parseAction, parseGoals } from './lesson.ts';
import { actsOnCluster, type Feedback, type Level } from './level.ts';
import { isLeading } from './run-history.ts';

/** The commands that the student has executed, oldest first. */
type StudentCommands = readonly TimedCommand[];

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

/** This sentence is appended to the reason for a pause if the level's solution would execute its next command now. */
export const GOOD_MOMENT_HINT = 'This may be a good moment to act.';

/**
 * Returns a function to call repeatedly while the simulation runs. That function returns the reason to pause now, as
 * lesson text, or undefined if the simulation should continue.
 *
 * @param oldText the feedback from before a move that has just been made. A different near miss is then reported at
 *   once.
 */
export function watchForPause(
  level: Level,
  executor: Executor,
  commands: StudentCommands,
  oldText?: string,
): () => string | undefined {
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
    const electionText = newLeader && `n${newLeader.id} has been elected leader of term ${newLeader.currentTerm}.`;
    if (wasSolutionWaiting && findNextSolutionStep(level, commands, executor) === 'act') {
      return `${electionText ?? ''} ${GOOD_MOMENT_HINT}`.trim();
    }
    if (electionText !== undefined) return electionText;

    // Conditions are slow to evaluate, and most slices of playback change nothing that they depend on.
    const state = [servers, executor.time.trace().length, executor.lastRequestStatus];
    if (state.some((each, i) => each !== checkedState[i])) feedback = findFeedback(level, executor, commands);
    checkedState = state;
    const isDue = feedback?.actions !== undefined && startMs < moveMs + 1 && nowMs >= moveMs + FEEDBACK_DELAY_MS;
    if (isDue || (feedback?.text ?? knownText) !== knownText) return CONTINUE_HINT;

    const candidates = findDeadEnd()?.map((id) => `n${id}`);
    if (candidates === undefined) return nowMs - startMs >= RUN_MS_MAX ? LONG_RUN_REASON : undefined;
    if (candidates.length === 0) return DEAD_END_REASON;
    const names = new Intl.ListFormat('en-GB').format(candidates);
    return `${names} cannot get votes from a majority, so every election fails. ${DEAD_END_REASON}`;
  };
}

/**
 * Returns the text to show at a pause, for the present state of the run. The level's feedback replaces the description
 * of the event in `reason`, except for an election whose winner it does not name. Unless `reason` is empty, the text
 * says what to do next.
 */
export function getPauseText(level: Level, executor: Executor, commands: StudentCommands, reason: string): string {
  const advice = [DEAD_END_REASON, LONG_RUN_REASON, GOOD_MOMENT_HINT].find((each) => reason.endsWith(each));
  const feedback = findFeedback(level, executor, commands);
  if (feedback === undefined) {
    return advice !== undefined || reason === '' || reason === CONTINUE_HINT ? reason : `${reason} ${CONTINUE_HINT}`;
  }
  const [election = '', leader = ''] = /^(n\d+) has been elected .*?\./.exec(reason) ?? [];
  const text = feedback.text.includes(leader) ? feedback.text : `${election} ${feedback.text}`;
  if (/Go back|Reset/.test(text) && (advice ?? GOOD_MOMENT_HINT) === GOOD_MOMENT_HINT) return text;
  return `${text} ${advice ?? (feedback.actions && reason !== '' ? RETRY_HINT : '')}`.trim();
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
function statesAllExceptions({ conditions, text }: Feedback, { time }: Executor): boolean {
  const servers = time.trace().at(-1)?.servers ?? [];
  const isStated = (pattern: string): boolean => conditions.some((each) => new RegExp(`^${pattern}$`).test(each));
  const namesCrashedServer = servers.some(
    ({ id, status }) => status === 'crashed' && text.includes(`n${id}`) && !isStated(`n${id} crashed`),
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
  const { text = '' } = commands[index] ?? {};
  const [viaSuffix, node = ''] = / via (n\d)$/.exec(text) ?? [];
  const isUnmentionedNode =
    viaSuffix !== undefined && !commands.slice(0, index).some((action) => action.text.includes(node));
  const commandText = isUnmentionedNode && !line.includes(' via ') ? text.slice(0, -viaSuffix.length) : text;
  return commandText.replace(/ next\b/, '') === formatAction(parseAction(line)).replace(/ next\b/, '');
}
