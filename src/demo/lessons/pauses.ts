/**
 * Pauses the simulation of a level when the student may want to act, so that no level needs quick reactions. This module also
 * chooses the feedback on the commands that the student has executed.
 */
import { at } from '../../lib/assert.ts';
import { formatAction } from '../../sim/script/action.ts';
import type { Executor } from '../../sim/script/executor.ts';
import type { TimedCommand } from '../../sim/time-travel/api.ts';
import type { ServerState } from '../../sim/time-travel/trace.ts';
import { parseAction, parseGoals } from './lesson.ts';
import { actsOnCluster, type Level } from './level.ts';

/** The commands that the student has executed, oldest first. */
type StudentCommands = readonly TimedCommand[];

/** Two commands count as simultaneous if at most this much time passes between them. */
const SIMULTANEOUS_MS = 100;
/**
 * The cluster counts as quiet after this long without a change. This exceeds two election timeouts, so a candidate gets a second
 * attempt.
 */
const QUIET_MS = 1500;
/**
 * The simulation pauses after this long even if the cluster is not quiet. Under a write load the logs never stop changing, and a
 * client may wait a long time for its response.
 */
const RUN_MS_MAX = 6000;

/** The reason for a pause when nothing will change until the student acts. */
export const QUIET_REASON = 'Nothing more happens by itself.';

/** This sentence is appended to the reason for a pause if the level's solution would execute its next command now. */
const GOOD_MOMENT_HINT = 'This may be a good moment to act.';

/**
 * Returns a function to call repeatedly while the simulation runs. That function returns the reason to pause now, as lesson text,
 * or undefined if the simulation should continue.
 */
export function watchForPause(level: Level, executor: Executor, commands: StudentCommands): () => string | undefined {
  const getServers = (): readonly ServerState[] => executor.time.trace().at(-1)?.servers ?? [];
  const startMs = executor.clock.nowMs();
  const startLeaderTerms = new Set(
    getServers()
      .filter(isLeader)
      .map(({ id, currentTerm }) => `${id} ${currentTerm}`),
  );
  const startNearMiss = findNearMissFeedback(level, executor);
  const wasSolutionWaiting = findNextSolutionStep(level, commands, executor) === 'wait';
  let lastChange = { state: '', atMs: startMs };
  return () => {
    const [servers, nowMs] = [getServers(), executor.clock.nowMs()];
    const newLeader = servers.find((each) => isLeader(each) && !startLeaderTerms.has(`${each.id} ${each.currentTerm}`));
    const electionText = newLeader && `n${newLeader.id} has been elected leader of term ${newLeader.currentTerm}.`;
    if (wasSolutionWaiting && findNextSolutionStep(level, commands, executor) === 'act')
      return `${electionText ?? ''} ${GOOD_MOMENT_HINT}`.trim();
    if (electionText !== undefined) return electionText;
    const nearMiss = findNearMissFeedback(level, executor) ?? startNearMiss;
    if (nearMiss !== startNearMiss) return nearMiss;
    // Terms do not count as a change: without pre-vote, failed elections raise them for ever.
    const state = servers.map((each) => [each.status, isLeader(each), each.commitIndex, each.log.at(-1)?.index]).join();
    if (state !== lastChange.state) lastChange = { state, atMs: nowMs };
    const isQuiet = nowMs - lastChange.atMs >= QUIET_MS && !executor.isWaiting;
    return isQuiet || nowMs - startMs >= RUN_MS_MAX ? describeQuietCluster(servers) : undefined;
  };
}

/**
 * Returns the text to show at a pause. The level's feedback on the student's commands takes precedence over the generic `reason`.
 */
export function getPauseText(level: Level, executor: Executor, commands: StudentCommands, reason: string): string {
  const feedback =
    reason === '' ? undefined : level.wrongAttempts.find(({ actions }) => matchesAttempt(actions, commands))?.feedback;
  // A wrong attempt can consist of the first commands of the solution. In that case, its feedback is shown only once the cluster
  // is quiet.
  const earlyFeedback = findNextSolutionStep(level, commands, executor) === undefined ? feedback : undefined;
  const levelFeedback =
    (reason.endsWith(QUIET_REASON) ? feedback : undefined) ?? findNearMissFeedback(level, executor) ?? earlyFeedback;
  if (levelFeedback === undefined) return reason;
  return reason.endsWith(GOOD_MOMENT_HINT) ? `${levelFeedback} ${GOOD_MOMENT_HINT}` : levelFeedback;
}

function describeQuietCluster(servers: readonly ServerState[]): string {
  const names = servers
    .filter(({ role, status }) => role === 'candidate' && status === 'running')
    .map(({ id }) => `n${id}`);
  if (names.length === 0) return QUIET_REASON;
  return `${names.join(' and ')} cannot get votes from a majority, so elections repeat with ever higher terms. ${QUIET_REASON}`;
}

function isLeader({ role, status }: ServerState): boolean {
  return role === 'leader' && status !== 'crashed';
}

/** Returns the text of the level's first near miss whose conditions all hold now. */
export function findNearMissFeedback({ nearMisses }: Level, executor: Executor): string | undefined {
  return nearMisses.find(({ conditions }) =>
    parseGoals({ goals: conditions }).every((each) => executor.isConditionMet(each)),
  )?.text;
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
