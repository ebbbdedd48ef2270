/**
 * A run is one simulated cluster that plays a scene. The student changes the run with commands such as `crash n1`.
 *
 * To undo a command, to insert a command in the past or to open a shared link, the page starts a new run and replays
 * the commands. Replaying also restores the clients that were waiting for a response.
 */

import { at, defined } from '../../../lib/assert.ts';
import { OxideError } from '../../../lib/errors.ts';
import { type Action, checkHaveGreeted, isOmittedFromCommandLog, performAction } from '../../../script/action.ts';
import { type CommandDefinition, COMMANDS, parseCommand } from '../../../script/commands.ts';
import type { Condition } from '../../../script/conditions.ts';
import { Executor } from '../../../script/executor.ts';
import { waitForNextLine } from '../../../script/script.ts';
import { mutantRegistry } from '../../../sim/mutants/index.ts';
import type { Frame, Trace } from '../../../sim/trace/trace.ts';
import type { TimedCommand } from '../../../sim/virtual/api.ts';
import { VirtualCluster } from '../../../sim/virtual/virtual-cluster.ts';
import { parseAction, parseGoals, startLesson } from '../../lessons/lesson.ts';
import type { Playthrough, Scene } from './scene.ts';

/**
 * When a run pauses at an event, it advances this much further. Otherwise, a command given during the pause could be
 * replayed before that event, because times are rounded.
 */
export const EVENT_MARGIN_MS = 0.001;
/** A replay checks whether it was aborted each time this much virtual time has passed. */
const REPLAY_SLICE_MS = 250;

/**
 * A move gets this much virtual time to show its effect. That is enough for a follower to forward a write to the
 * leader.
 */
const EFFECT_MS_MAX = 10;
/** A server takes longer than that to start, or to write a snapshot. */
export const SLOW_EFFECT_MS_MAX = 100;
const EFFECT_SLICE_MS = 0.5;

const NO_MOVE_MESSAGE = 'Only commands that change the cluster are allowed here. Use the timeline to control time';

/** Parses a command that changes the run, or reads one server's state. @throws OxideError for any other text */
export function parseStudentCommand(text: string): Action {
  const parsed = parseCommand(text, undefined, '`help` lists the commands');
  if (parsed.kind === 'error') throw new OxideError('bad_request', parsed.message);
  if (!isReplayable(parsed.action)) throw new OxideError('bad_request', NO_MOVE_MESSAGE);
  return parsed.action;
}

/** Lists the commands that can have an effect on the page. Its clients create no leases that could expire. */
export function listStudentCommands(): readonly CommandDefinition[] {
  return COMMANDS.filter(({ syntax }) => {
    const action = parseAction(syntax);
    return isReplayable(action) && !controlsPause(action) && action.kind !== 'expire';
  });
}

function isReplayable(action: Action): boolean {
  return !isOmittedFromCommandLog(action) || action.kind === 'readLocally';
}

/** Only the demo has a pause. Links may contain these commands nevertheless, so a replay must get past them. */
function controlsPause({ kind }: Action): boolean {
  return kind === 'pause' || kind === 'resume' || kind === 'step';
}

type RunSource = Pick<Scene, 'lesson'>;

export class Run {
  readonly executor: Executor;
  /** The student's commands that took effect, oldest first. */
  commands: readonly TimedCommand[] = [];
  /**
   * The time at which the prelude (the lesson's setup script) ended. The student can view earlier moments, but cannot
   * run commands at those moments.
   */
  preludeEndMs = 0;
  readonly #cluster: VirtualCluster;
  readonly #goals: readonly Condition[];
  #hasMetGoals = false;

  private constructor(cluster: VirtualCluster, goals: readonly Condition[]) {
    this.#cluster = cluster;
    this.#goals = goals;
    this.executor = new Executor(cluster);
  }

  /**
   * Plays the prelude of a scene, and then the commands of `playthrough`. Rejects with the signal's reason if the
   * signal is aborted.
   */
  static async start(scene: RunSource, playthrough: Playthrough, signal: AbortSignal): Promise<Run> {
    const setup = { engine: 'memory', ...scene.lesson } as const;
    // The servers are not started yet, because `startLesson` starts them.
    const run = new Run(
      await VirtualCluster.start({
        ...setup,
        mutantRegistry,
        defersStart: true,
        isTraced: true,
      }),
      parseGoals(scene.lesson),
    );

    const stop = (): void => void run.#cluster.stop();
    signal.addEventListener('abort', stop);
    try {
      await run.#replay(scene, playthrough, signal);
      signal.throwIfAborted();
      return run;
    } catch (error) {
      await run.close();
      throw signal.aborted ? signal.reason : error;
    } finally {
      signal.removeEventListener('abort', stop);
    }
  }

  get nowMs(): number {
    return this.executor.time.nowMs();
  }

  /** See {@link VirtualCluster.heldTraffic}. */
  get heldTraffic(): readonly string[] {
    return this.#cluster.heldTraffic;
  }

  /** The newest frame. */
  get frame(): Frame {
    return defined(this.executor.time.trace().at(-1), 'frame');
  }

  /** Returns whether the goals of the lesson hold now, or have held at an earlier call. A win is never taken back. */
  checkGoals(): boolean {
    this.#hasMetGoals ||= this.#goals.length > 0 && this.#goals.every((goal) => this.executor.isConditionMet(goal));
    return this.#hasMetGoals;
  }

  /**
   * Executes a student's command. The response to the command may arrive later.
   *
   * @throws OxideError if the command is not possible in the current state
   */
  async runCommand(action: Action): Promise<{ readonly result: ReturnType<Executor['perform']> }> {
    const { result: pendingResult } = await this.executor.begin(action);
    await waitForNextLine(action, pendingResult);
    // A change may fail later and still be a move, but not one that is invalid at once, such as `remove n9`.
    await Promise.race([pendingResult, Promise.resolve()]).catch((error: unknown) => {
      if (error instanceof OxideError && error.code === 'bad_request') throw error;
    });
    if (isOmittedFromCommandLog(action)) return { result: pendingResult };
    this.commands = [...this.commands, ...this.executor.time.commands().slice(-1)];
    return { result: pendingResult };
  }

  /** Works like {@link runCommand}, but refuses a move that would do nothing in silence. A replay must not refuse those. */
  async makeMove(action: Action): ReturnType<Run['runCommand']> {
    const { cluster } = this.executor;
    if (controlsPause(action)) throw new OxideError('bad_request', NO_MOVE_MESSAGE);
    if (action.kind === 'expire') {
      throw new OxideError('bad_request', 'No key on this page has a lease that could expire');
    }
    if (action.kind === 'timeout') {
      checkHaveGreeted(action.node, this.executor, 'Let time run for a moment first');
      const server = this.frame.servers.find(({ id }) => id === action.node);
      if (server?.exclusion !== undefined) {
        throw new OxideError('bad_request', `n${action.node} was wiped, so it starts no election`);
      }
    }
    // A request to a node that does not exist would only time out, so the lookup refuses it.
    if (action.kind === 'request' && action.via) cluster.node(action.via);
    return this.runCommand(action);
  }

  /**
   * Advances virtual time by `ms`, or until `isDone` returns true. Returns true if it stopped early because of
   * `isDone`.
   */
  async advance(ms: number, isDone: () => boolean = () => false): Promise<boolean> {
    const hasStopped = await this.executor.time.runFor(ms, isDone);
    if (hasStopped) await this.executor.time.runFor(EVENT_MARGIN_MS, () => false);
    return hasStopped;
  }

  /**
   * Advances until the trace shows the effect of the command that was just executed, or until `isDone` returns true.
   */
  async advanceToEffect(action: Action, isDone: () => boolean): Promise<void> {
    const { time } = this.executor;
    const isSlow = action.kind === 'restart' || action.kind === 'restartAll' || action.kind === 'change';
    const endMs = this.nowMs + (isSlow ? SLOW_EFFECT_MS_MAX : EFFECT_MS_MAX);
    const shouldStop = (): boolean => {
      const frames = time.trace().slice(time.trace().findLastIndex(({ events }) => events[0]?.kind === 'command'));
      return isDone() || showsEffect(action, frames);
    };
    // The clock does not call `shouldStop` after routine steps, such as the heartbeats for a read, so it advances in
    // slices.
    do await this.advance(EFFECT_SLICE_MS, shouldStop);
    while (!shouldStop() && this.nowMs < endMs);
  }

  async close(): Promise<void> {
    await this.executor.close();
    await this.#cluster.stop();
  }

  async #replay({ lesson }: RunSource, playthrough: Playthrough, signal: AbortSignal): Promise<void> {
    await startLesson(lesson, this.executor, (action, executor) => {
      signal.throwIfAborted();
      return performAction(action, executor);
    });
    this.preludeEndMs = this.nowMs;

    // Goals may hold only for a while, as a split vote does, so the replay checks them on its way without stopping.
    const watchGoals = (): boolean => {
      this.checkGoals();
      return false;
    };
    const advanceTo = async (atMs: number): Promise<void> => {
      while (atMs - this.nowMs > EVENT_MARGIN_MS / 2 && !signal.aborted) {
        await this.advance(Math.min(REPLAY_SLICE_MS, atMs - this.nowMs), watchGoals);
      }
      signal.throwIfAborted();
    };
    for (const { atMs, text } of playthrough.commands) {
      const action = parseStudentCommand(text);
      await advanceTo(atMs);
      // A replayed command may fail. A link also contains the commands that were rejected, and a command may become
      // impossible once the disabled Raft rule is enabled again.
      await this.runCommand(action).catch((error: unknown) => {
        if (!(error instanceof OxideError)) throw error;
      });
      this.checkGoals();
    }
    await advanceTo(playthrough.endMs);
  }
}

/** Whether the frames show the effect of a command. The first frame is the one in which the command was given. */
function showsEffect(action: Action, frames: Trace): boolean {
  const start = at(frames, 0);
  const { servers, pending } = at(frames, frames.length - 1);
  const { kind } = action;

  if (kind === 'restartAll') return servers.every(({ status }) => status !== 'crashed');
  if (kind === 'restart') {
    const isUp = (id: number): boolean => servers.some((server) => server.id === id && server.status !== 'crashed');
    // Until the server has reconnected, it would ignore a held message that the student delivers next.
    const unconnected = pending.filter(({ status, lacksHandshake }) => status === 'held' && lacksHandshake === true);
    return isUp(action.node) && !unconnected.some(({ message }) => message.to === action.node && isUp(message.from));
  }
  if (kind === 'timeout') return servers.some((server, i) => server.id === action.node && server !== start.servers[i]);
  // A message that is delivered by hand is due at once, and stays pending until its receiver has processed it.
  if (kind === 'message') {
    return !pending.some(({ status, message }) => status === 'inFlight' && (message.dueMs ?? 0) <= start.atMs);
  }
  if (kind !== 'request' && kind !== 'change') return true;

  if (frames.some(({ events }) => events[0]?.kind === 'response')) return true;
  // A read adds no entry. The server asks the leader, or the leader asks the followers.
  if (kind === 'request' && action.request.kind === 'get') {
    return frames.some(({ sent }) => sent.some((message) => message.kind === 'request'));
  }
  return servers.some(({ role, log, snapshot }, i) => {
    const before = start.servers[i];
    const hasNewSnapshot = snapshot?.lastIncludedIndex !== before?.snapshot?.lastIncludedIndex;
    return role !== before?.role || hasNewSnapshot || (role === 'leader' && log.length > before.log.length);
  });
}
