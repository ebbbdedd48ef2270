/** Stops time in a level when the learner may want to act, so that no level needs quick reactions. */
import type { Stage } from '../../sim/script/executor.ts';
import type { TimedCommand } from '../../sim/time-travel/api.ts';
import type { Frame, ServerState } from '../../sim/time-travel/trace.ts';
import { findNearMiss, nextStep } from './level-steps.ts';
import type { Level } from './level.ts';

/** This is longer than two election timeouts, so a candidate that needs a second attempt gets it. */
const QUIET_MS = 1500;
/** Under a load the logs never stop changing, and a client may wait for a long time. */
const RUN_MS_MAX = 6000;

/** The reason for a pause when nothing will change until the learner acts. */
export const QUIET = 'Nothing more happens by itself.';

/** Ends the reason for a pause at which the solution makes its next move. */
export const GOOD_MOMENT = 'This may be a good moment to act.';

/** Decides when to pause, for one stretch of running time. */
export class Pauses {
  readonly #level: Level;
  readonly #stage: Stage;
  readonly #moves: readonly TimedCommand[];
  readonly #startMs: number;
  readonly #start: Frame | undefined;
  readonly #answerCount: number;
  /** The next step of the solution lets time run, and a move follows at its end. */
  readonly #followsSolution: boolean;
  readonly #nearMiss: string | undefined;
  #state = '';
  #changedMs: number;

  constructor(level: Level, stage: Stage, moves: readonly TimedCommand[]) {
    this.#moves = moves;
    this.#level = level;
    this.#stage = stage;
    this.#startMs = stage.clock.nowMs();
    this.#changedMs = this.#startMs;
    this.#start = stage.time.trace().at(-1);
    this.#answerCount = stage.answerCount;
    this.#followsSolution = this.#findNextStep()?.kind === 'runFor';
    this.#nearMiss = findNearMiss(level, stage);
  }

  /** Returns why time has to stop now, as a sentence of lesson markup, or undefined if it goes on. */
  findReason(): string | undefined {
    const stage = this.#stage;
    const servers = stage.time.trace().at(-1)?.servers ?? [];
    const elected = servers.find((server) => isLeader(server) && !this.#wasLeader(server));
    const news =
      stage.answerCount === this.#answerCount
        ? elected && `n${elected.id} has been elected leader of term ${elected.currentTerm}.`
        : this.#describeResponse();
    if (this.#followsSolution && (this.#findNextStep()?.kind ?? 'runFor') !== 'runFor')
      return `${news ?? ''} ${GOOD_MOMENT}`.trim();
    if (news !== undefined) return news;
    const nearMiss = findNearMiss(this.#level, stage) ?? this.#nearMiss;
    if (nearMiss !== this.#nearMiss) return nearMiss;
    const nowMs = stage.clock.nowMs();
    const quietMs = this.#measureQuiet(servers, nowMs);
    const isOver = (quietMs >= QUIET_MS && !stage.isWaiting) || nowMs - this.#startMs >= RUN_MS_MAX;
    return isOver ? describeQuiet(servers) : undefined;
  }

  #describeResponse(): string {
    const { lastVerdict, time } = this.#stage;
    if (lastVerdict === 'refused') return 'The request was rejected, and has had no effect.';
    if (lastVerdict === 'unknown')
      return 'The client got no response, so the outcome of its request is unknown.';
    const response = time
      .trace()
      .findLast(({ occurrences }) => occurrences.some(({ kind }) => kind === 'response'))
      ?.occurrences.findLast((each) => each.kind === 'response');
    if (response?.outcome !== 'ok') return 'An earlier request has ended without a result.';
    const { server, entry, text } = response;
    return entry === undefined || text !== 'ok'
      ? `n${server} has responded to the client: \`${text}\`.`
      : `n${server} has committed \`${entry.command}\` at index ${entry.index}, and responded to the client.`;
  }

  #wasLeader({ id, currentTerm }: ServerState): boolean {
    const before = this.#start?.servers.find((server) => server.id === id);
    return before !== undefined && isLeader(before) && before.currentTerm === currentTerm;
  }

  #findNextStep(): ReturnType<typeof nextStep> {
    const stage = this.#stage;
    return nextStep(this.#level, this.#moves, {
      atMs: stage.clock.nowMs(),
      holds: (goal) => stage.holds(goal),
    });
  }

  /** Returns the time since the last change that matters. Terms do not count: without pre-vote, failed elections raise them for ever. */
  #measureQuiet(servers: readonly ServerState[], nowMs: number): number {
    const state = servers
      .map((server) => [server.status, isLeader(server), server.commitIndex, server.log.at(-1)?.index].join())
      .join(' ');
    if (state !== this.#state) this.#changedMs = nowMs;
    this.#state = state;
    return nowMs - this.#changedMs;
  }
}

function describeQuiet(servers: readonly ServerState[]): string {
  const names = servers
    .filter(({ role, status }) => role === 'candidate' && status === 'running')
    .map(({ id }) => `n${id}`);
  if (names.length === 0) return QUIET;
  return `${names.join(' and ')} cannot get votes from a majority, so elections repeat with ever higher terms. ${QUIET}`;
}

function isLeader({ role, status }: ServerState): boolean {
  return role === 'leader' && status !== 'crashed';
}
