/**
 * Stops time in a level when the student may want to act, so that no level needs quick reactions. This module also chooses the
 * feedback on the student's moves, which are the commands that the student has executed.
 */
import { at } from '../../lib/assert.ts';
import { formatAction } from '../../sim/script/action.ts';
import type { RequestStatus } from '../../sim/script/conditions.ts';
import type { Executor } from '../../sim/script/executor.ts';
import type { TimedCommand } from '../../sim/time-travel/api.ts';
import type { ServerState } from '../../sim/time-travel/trace.ts';
import { parseAction, parseGoals } from './lesson.ts';
import { isAction, type Level } from './level.ts';

/** The student's moves, oldest first. */
type Moves = readonly TimedCommand[];

/** Moves with less time between them count as simultaneous. */
const SIMULTANEOUS_MS = 100;
/**
 * The cluster counts as quiet after this long without a change. This exceeds two election timeouts, so a candidate gets a second
 * attempt.
 */
const QUIET_MS = 1500;
/**
 * Time stops after this long in any case, because under a write load the logs never stop changing, and a client may wait for a
 * long time.
 */
const RUN_MS_MAX = 6000;

/** The reason for a pause when nothing will change until the student acts. */
export const QUIET_REASON = 'Nothing more happens by itself.';

/** This sentence is appended to the reason for a pause if the solution would make its next move now. */
const GOOD_MOMENT_HINT = 'This may be a good moment to act.';

/**
 * The reason that is shown for a pause after a request has ended. The key is the status of the latest request. The page shows the
 * response beside the reason.
 */
const RESPONSE_REASONS: Readonly<Record<RequestStatus, string>> = {
  ok: 'The client has received a response.',
  refused: 'The request has failed, and has had no effect.',
  unknown: 'The client got no response, so the outcome of its request is unknown.',
  waiting: 'An earlier request has ended.',
};

/**
 * Returns a function to call while time runs. That function returns the reason to pause now, in lesson markup, or undefined if
 * time should keep running.
 */
export function watchForPause(level: Level, executor: Executor, moves: Moves): () => string | undefined {
  const getServers = (): readonly ServerState[] => executor.time.trace().at(-1)?.servers ?? [];
  const [startMs, startResponseCount] = [executor.clock.nowMs(), executor.responseCount];
  const startLeaderTerms = new Set(
    getServers()
      .filter(isLeader)
      .map(({ id, currentTerm }) => `${id} ${currentTerm}`),
  );
  const startNearMiss = findNearMiss(level, executor);
  const wasSolutionWaiting = findNextSolutionStep(level, moves, executor) === 'wait';
  let lastChange = { state: '', atMs: startMs };
  return () => {
    const [servers, nowMs] = [getServers(), executor.clock.nowMs()];
    const newLeader = servers.find((each) => isLeader(each) && !startLeaderTerms.has(`${each.id} ${each.currentTerm}`));
    const electionText = newLeader && `n${newLeader.id} has been elected leader of term ${newLeader.currentTerm}.`;
    const eventText =
      executor.responseCount === startResponseCount
        ? electionText
        : RESPONSE_REASONS[executor.lastRequestStatus ?? 'waiting'];
    if (wasSolutionWaiting && findNextSolutionStep(level, moves, executor) === 'move')
      return `${eventText ?? ''} ${GOOD_MOMENT_HINT}`.trim();
    if (eventText !== undefined) return eventText;
    const nearMiss = findNearMiss(level, executor) ?? startNearMiss;
    if (nearMiss !== startNearMiss) return nearMiss;
    // Terms do not count as a change: without pre-vote, failed elections raise them for ever.
    const state = servers.map((each) => [each.status, isLeader(each), each.commitIndex, each.log.at(-1)?.index]).join();
    if (state !== lastChange.state) lastChange = { state, atMs: nowMs };
    const isQuiet = nowMs - lastChange.atMs >= QUIET_MS && !executor.isWaiting;
    return isQuiet || nowMs - startMs >= RUN_MS_MAX ? describeQuietCluster(servers) : undefined;
  };
}

/** Returns the text to show at a pause. The level's feedback on the moves takes precedence over the generic `reason`. */
export function getPauseText(level: Level, executor: Executor, moves: Moves, reason: string): string {
  const feedback =
    reason === '' ? undefined : level.wrongAttempts.find(({ actions }) => matchesAttempt(actions, moves))?.feedback;
  // A wrong attempt can have the same moves as the solution. In that case, its feedback is shown only once the cluster is quiet.
  const earlyFeedback = findNextSolutionStep(level, moves, executor) === undefined ? feedback : undefined;
  const comment =
    (reason.endsWith(QUIET_REASON) ? feedback : undefined) ?? findNearMiss(level, executor) ?? earlyFeedback;
  if (comment === undefined) return reason;
  return reason.endsWith(GOOD_MOMENT_HINT) ? `${comment} ${GOOD_MOMENT_HINT}` : comment;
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
export function findNearMiss({ nearMisses }: Level, executor: Executor): string | undefined {
  return nearMisses.find(({ conditions }) =>
    parseGoals({ goals: conditions }).every((each) => executor.isConditionMet(each)),
  )?.text;
}

/**
 * Whether the student's moves match the lines of a wrong attempt. The student must also have let time run exactly where the
 * attempt does, because the same actions can have different effects with different timing.
 */
function matchesAttempt(lines: readonly string[], moves: Moves): boolean {
  const actions = lines.flatMap((line, i) =>
    isAction(line) ? { line, isAfterWait: !isAction(lines[i - 1] ?? line) } : [],
  );
  return (
    actions.length === moves.length &&
    actions.every(({ line, isAfterWait }, i) => {
      const { atMs } = at(moves, i);
      const elapsedMs = atMs - (moves[i - 1]?.atMs ?? atMs);
      return matchesLine(moves, i, line) && (isAfterWait ? elapsedMs > 0 : elapsedMs <= SIMULTANEOUS_MS);
    })
  );
}

/** Returns what the solution does after these moves, or undefined if they differ from it or complete it. */
function findNextSolutionStep({ solution }: Level, moves: Moves, executor: Executor): 'move' | 'wait' | undefined {
  const elapsedMs = executor.clock.nowMs() - (moves.at(-1)?.atMs ?? 0);
  let index = 0;
  for (const line of solution) {
    const step = parseAction(line);
    if (step.kind !== 'runFor') {
      if (index === moves.length) return 'move';
      if (!matchesLine(moves, index, line)) return undefined;
      index += 1;
    } else if (
      index === moves.length &&
      (step.until === undefined ? elapsedMs < step.ms : !executor.isConditionMet(step.until))
    )
      return 'wait';
  }
  return undefined;
}

/**
 * Whether the move at `index` matches a script line. A request line without `via` also matches a move with `via`, provided that
 * no earlier move has named that node. The word `next` is ignored in both the move and the line.
 */
function matchesLine(moves: Moves, index: number, line: string): boolean {
  const { text = '' } = moves[index] ?? {};
  const [viaSuffix, node = ''] = / via (n\d)$/.exec(text) ?? [];
  const isUnmentionedNode =
    viaSuffix !== undefined && !moves.slice(0, index).some((action) => action.text.includes(node));
  const moveText = isUnmentionedNode && !line.includes(' via ') ? text.slice(0, -viaSuffix.length) : text;
  return moveText.replace(/ next\b/, '') === formatAction(parseAction(line)).replace(/ next\b/, '');
}
