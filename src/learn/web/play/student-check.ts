/**
 * Checks what a student reads while playing a level. It plays through the page's own player: it makes moves, presses
 * Run, and waits at the normal speed until time stops. The statements in every notice, and in the explanation of a win,
 * are then compared with the servers on the screen, without the conditions that chose the text.
 */

import { at } from '../../../lib/assert.ts';
import { Random } from '../../../lib/random.ts';
import { formatAction } from '../../../script/action.ts';
import type { ServerState } from '../../../sim/trace/trace.ts';
import { parseAction, parseGoals } from '../../lessons/lesson.ts';
import type { LevelCheckResult } from '../../lessons/level-check.ts';
import type { Level } from '../../lessons/level.ts';
import { DEAD_END_REASON, GOOD_MOMENT_HINT, LONG_RUN_REASON } from '../../lessons/pauses.ts';
import { findLeader, isLeading } from '../../lessons/run-history.ts';
import { Player } from './player.ts';
import { listOfferedCommands } from './tools.ts';

/**
 * The longest wait between a move and its verdict in the solution or a typical attempt, and for a notice in any other
 * run.
 */
const WAIT_MS_MAX = 15_000;
const SILENCE_MS_MAX = 25_000;
/**
 * The length of a simulated animation frame. The player gets all the time it needs for one, so the machine has no
 * influence.
 */
const FRAME_MS = 100;
/** A dead end is tested by running on for this much virtual time. */
const RUN_ON_MS = 3000;
/** A run that pauses this often without a move has failed to end. */
const PAUSES_MAX = 20;
const RANDOM_RUN_COUNT = 20;
const FAILURES_SHOWN_MAX = 5;
const BUTTONS_SHOWN_MAX = 20;
/** In a sequence of moves, this line stands for pressing Run once. */
const RUN_ONCE = 'Run';

/** The statements about a server that the check can read, each with its test. */
const CLAIMS = new Map<RegExp, (server: ServerState, detail: string | undefined) => boolean>([
  [/^(?:leads|(?:is the|is a|has been elected) leader)/, isLeading],
  [/^(?:leads|is in|(?:is the|has been elected) leader of) term (\d+)/, (it, term) => it.currentTerm === Number(term)],
  [/^(?:is|becomes) a (candidate|follower)/, ({ role, status }, name) => role === name && status !== 'crashed'],
  [/^(?:is down|are down|has crashed)/, ({ status }) => status === 'crashed'],
  [/^has (?:\w+ed )?`(\w+=\w+)`/, ({ log }, command) => log.some((entry) => entry.command === command)],
  [/^lacks `(\w+=\w+)`/, ({ log }, command) => !log.some((entry) => entry.command === command)],
]);
/** Matches a server and what is said about it. A clause that begins with a word such as "while" states no fact. */
const STATEMENT = /(?<!\b(?:as|if|once|until|when|while) )\bn(\d) (?=([^.,:]+))/gi;

interface StudentCheckOptions {
  /**
   * The share of the sequences of offered moves that is played, from 0 to 1. A seed chooses them. By default all are
   * played.
   */
  readonly share?: number;
  readonly onProgress?: (text: string) => void;
}

/** Says what the student has experienced that a level must not allow. */
class StudentProblem extends Error {}

/** Checks the level that a URL fragment opens. Each result is yielded as soon as it is known. */
export async function* checkAsStudent(
  level: Level,
  fragment: string,
  { share = 1, onProgress }: StudentCheckOptions = {},
): AsyncGenerator<LevelCheckResult> {
  const player = new Player();
  const check = async (subject: () => string, play: () => Promise<string>): Promise<LevelCheckResult> => {
    await player.open(fragment);
    try {
      const verdict = await play();
      return { hasPassed: true, text: `On the page, ${subject()} ${verdict}` };
    } catch (error) {
      if (!(error instanceof StudentProblem)) throw error;
      return { hasPassed: false, text: `On the page, ${subject()} ${error.message}` };
    }
  };

  try {
    yield await check(
      () => 'the solution',
      () => playScript(player, level, level.solution),
    );
    for (const [i, { actions, text }] of level.wrongAttempts.entries()) {
      yield await check(
        () => `the attempt in line ${level.lineNumbers.wrongAttempts[i]}`,
        () => playScript(player, level, actions, text),
      );
    }

    const random = new Random(level.name);
    await player.open(fragment);
    const sample = <T>(items: readonly T[], part: number): T[] => items.filter(() => random.chance(part));
    const firstMoves = sample(listOfferedCommands(player.view), Math.sqrt(share));
    const chosen = firstMoves.map((move) => [move]);
    for (const [i, first] of firstMoves.entries()) {
      onProgress?.(`Listing the sequences that begin with move ${i + 1} of ${firstMoves.length}`);
      await player.open(fragment);
      await player.runCommand(first);
      for (const start of [[first], [first, RUN_ONCE]]) {
        if (start.includes(RUN_ONCE)) await pressRun(player);
        const secondMoves = player.view.isSolved ? [] : sample(listOfferedCommands(player.view), Math.sqrt(share));
        chosen.push(...secondMoves.map((move) => [...start, move]));
      }
    }
    // The moves of an empty sequence are chosen at random while it is played.
    chosen.push(...Array.from({ length: Math.ceil(share * RANDOM_RUN_COUNT) }, () => []));

    let failureCount = 0;
    for (const [i, moves] of chosen.entries()) {
      onProgress?.(`Playing sequence ${i + 1} of ${chosen.length}`);
      const result = await check(
        () => `"${moves.join('; ')}"`,
        () => playMoves(player, level, moves, random),
      );
      if (result.hasPassed) continue;
      failureCount += 1;
      if (failureCount <= FAILURES_SHOWN_MAX) yield result;
    }

    const countText = `${chosen.length - failureCount} of ${chosen.length} sequences of offered moves`;
    const examples = '"n2 leads term 2", "n1 is down" and "n3 has `x=1`"';
    const scopeText = `In the texts, only statements like ${examples} were checked`;
    const text = `On the page, ${countText} end in a win or in advice. ${scopeText}`;
    yield { hasPassed: failureCount === 0, text };
  } finally {
    await player.close();
  }
}

/**
 * Plays script lines. For `run until`, the student presses Run until time stops by itself at a moment when the
 * condition holds. The lines must lead to the `feedback`, or else to a win.
 */
async function playScript(player: Player, level: Level, lines: readonly string[], feedback?: string): Promise<string> {
  let longestWaitMs = 0;
  const runUntil = async (isDone: () => boolean, expectation: string, pauseAtMs?: number): Promise<void> => {
    for (let waitMs = 0; !isDone();) {
      if (player.view.isSolved || hasEnded(player)) {
        await checkDeadEnd(player, level);
        throw new StudentProblem(`ends without ${expectation}: "${player.view.notice || 'Solved'}"`);
      }

      waitMs += await pressRun(player, pauseAtMs);
      if (waitMs > WAIT_MS_MAX) {
        throw new StudentProblem(`makes the student wait more than ${WAIT_MS_MAX / 1000} s for ${expectation}`);
      }
      longestWaitMs = Math.max(longestWaitMs, waitMs);
      checkNotice(player, level);
    }
  };

  for (const line of lines) {
    const action = parseAction(line);
    const { view } = player;
    if (view.isSolved) break;
    if (action.kind !== 'runFor') {
      checkIsOffered(player, line);
      await makeMove(player, level, line);
    } else {
      const { until, ms } = action;
      const isOver = (): boolean =>
        until === undefined
          ? player.view.nowMs >= view.nowMs + ms || hasEnded(player)
          : player.view.stop === undefined && player.executor.isConditionMet(until);
      await runUntil(
        () => player.view.isSolved || isOver(),
        `the end of "${line}"`,
        until === undefined ? view.nowMs + ms : undefined,
      );
    }
  }

  if (feedback === undefined) await runUntil(() => player.view.isSolved, 'a win');
  else await runUntil(() => player.view.notice.includes(feedback), 'its feedback');
  if (hasEnded(player)) await checkDeadEnd(player, level);
  const verdict = feedback === undefined ? 'wins' : 'gets its feedback';
  return `${verdict}, with waits of at most ${(longestWaitMs / 1000).toFixed(1)} s`;
}

/**
 * Plays `moves`, and then presses Run until the run has ended. If `moves` is empty, random moves are added to it and
 * played.
 */
async function playMoves(player: Player, level: Level, moves: string[], random: Random): Promise<string> {
  const runOnce = async (): Promise<void> => {
    const silenceMs = await pressRun(player);
    if (silenceMs > SILENCE_MS_MAX) {
      throw new StudentProblem(`runs for ${SILENCE_MS_MAX / 1000} s without a word`);
    }
    checkNotice(player, level);
  };

  const count = moves.length > 0 ? moves.length : random.pick([4, 6, 8, 10]);
  for (let i = 0; i < count && !player.view.isSolved; i++) {
    const move = moves[i] ?? random.pick([RUN_ONCE, random.pick([RUN_ONCE, ...listOfferedCommands(player.view)])]);
    moves[i] = move;
    if (move === RUN_ONCE) await runOnce();
    else await makeMove(player, level, move);
  }

  for (let i = 0; !player.view.isSolved && !hasEnded(player); i++) {
    if (i === PAUSES_MAX) {
      throw new StudentProblem(`pauses ${PAUSES_MAX} times without ending: "${player.view.notice}"`);
    }
    await runOnce();
  }
  await checkDeadEnd(player, level);
  return 'ends';
}

/** A level has no command line, so a move that its tools allow is still impossible unless a button sends it now. */
function checkIsOffered({ view }: Player, line: string): void {
  const offered = listOfferedCommands(view);
  const command = formatAction(parseAction(line));
  // A button names the leader by its id, and has no ordinal for the only message of its kind.
  const leaderId = findLeader(at(view.trace, view.trace.length - 1))?.id;
  const spellings = [command, command.replace(/^(deliver|drop|duplicate) next /, '$1 ')];
  if (leaderId !== undefined) spellings.push(command.replace(/ leader\b/, ` n${leaderId}`));
  if (offered.some((each) => spellings.map(normalizeCommand).includes(normalizeCommand(each)))) return;

  const isSimilar = (each: string): boolean => each.split(' ')[0] === command.split(' ')[0];
  const sorted = offered.toSorted((a, b) => Number(isSimilar(b)) - Number(isSimilar(a)));
  const shown = sorted.slice(0, BUTTONS_SHOWN_MAX).map((each) => `"${each}"`);
  if (sorted.length > shown.length) shown.push(`and ${sorted.length - shown.length} more`);
  throw new StudentProblem(
    `needs "${line}", which no button sends. At that moment, the page offers ${shown.join(', ') || 'no move'}`,
  );
}

/** Writes a command in one way. Neither the order of a partition's sides nor that of their servers matters. */
function normalizeCommand(command: string): string {
  const action = parseAction(command);
  if (action.kind !== 'partition') return formatAction(action);
  return JSON.stringify(action.groups.map((group) => group.toSorted((a, b) => a - b).join()).toSorted());
}

async function makeMove(player: Player, level: Level, command: string): Promise<void> {
  await player.runCommand(command);
  checkNotice(player, level, false);
}

/** Whether the page has advised the student to do something other than to keep running. */
function hasEnded({ view: { notice } }: Player): boolean {
  return notice.endsWith(DEAD_END_REASON) || notice.endsWith(LONG_RUN_REASON);
}

/**
 * Presses Run, and returns the real time that the student watches. The student stops watching at the virtual time
 * `pauseAtMs`, or after `SILENCE_MS_MAX`.
 */
async function pressRun(player: Player, pauseAtMs = Infinity): Promise<number> {
  let waitMs = 0;
  for (
    player.setPlaying(true);
    player.view.isPlaying && player.view.nowMs < pauseAtMs && waitMs <= SILENCE_MS_MAX;
    waitMs += FRAME_MS
  ) {
    await player.tick(FRAME_MS, Infinity);
  }
  return waitMs;
}

/** Checks that the notice at a pause exists, and that its conditions and statements hold in the state that is shown. */
export function checkNotice(
  { view: { notice, isSolved, isPlaying, stop, trace }, executor }: Player,
  level: Level,
  needsAdvice = true,
): void {
  // At a stop, the notice is the inspector's preview of a message, and the view is a moment behind the run.
  if (isPlaying || stop !== undefined) return;

  const shownText = isSolved ? level.explanation : notice;
  for (const [, id, rest = ''] of shownText.replaceAll(/\*\*| (?:still|now)\b/g, '').matchAll(STATEMENT)) {
    const server = trace.at(-1)?.servers.find((each) => each.id === Number(id));
    for (const [claim, holds] of CLAIMS) {
      if (claim.test(rest) && (server === undefined || !holds(server, claim.exec(rest)?.[1]))) {
        throw new StudentProblem(`shows "${shownText}" while "n${id} ${rest}" is false`);
      }
    }
  }
  if (isSolved) return;

  const feedback = [...level.wrongAttempts, ...level.nearMisses].filter(({ text }) => notice.includes(text));
  if (needsAdvice && feedback.length === 0 && !/\bmove\b/.test(notice) && !notice.endsWith(GOOD_MOMENT_HINT)) {
    throw new StudentProblem(`pauses without saying what to do next: "${notice}"`);
  }
  const isMet = (goals: readonly string[]): boolean => parseGoals({ goals }).every((it) => executor.isConditionMet(it));
  if (feedback.length > 0 && !feedback.some(({ conditions }) => isMet(conditions))) {
    throw new StudentProblem(`shows "${notice}" while its conditions do not hold`);
  }
}

/** If the page has announced a dead end, runs on, and checks that the goals stay unmet and that nobody is elected. */
async function checkDeadEnd({ view: { notice }, executor }: Player, level: Level): Promise<void> {
  if (!notice.endsWith(DEAD_END_REASON)) return;

  const goals = parseGoals(level);
  const getServers = (): readonly ServerState[] => executor.time.trace().at(-1)?.servers ?? [];
  const describeState = (): string =>
    getServers()
      .map(({ role, log, commitIndex }) => [role === 'leader', log.length, commitIndex])
      .join();
  const state = describeState();

  const isSolved = (): boolean => goals.every((goal) => executor.isConditionMet(goal));
  // Evaluating goals is slow, so it is done only during elections and at the end.
  const isElecting = (): boolean => getServers().some(({ role }) => role === 'candidate');
  const hasMovedOn = (): boolean => describeState() !== state || (isElecting() && isSolved());
  const hasStoppedEarly = await executor.time.runFor(RUN_ON_MS, hasMovedOn);
  if (hasStoppedEarly || isSolved()) {
    throw new StudentProblem(
      `shows "${notice}", but running on ${isSolved() ? 'solves the level' : 'changes a leader or a log'}`,
    );
  }
}
