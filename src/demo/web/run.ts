/**
 * A run is one simulated cluster that plays a scene. The student changes the run with commands such as `crash n1`.
 *
 * To undo a command, to insert a command in the past or to open a shared link, the page starts a new run and replays the
 * commands. Replaying also restores the clients that were waiting for a response.
 */
import { OxideError } from '../../lib/errors.ts';
import { mutantRegistry } from '../../sim/mutants/index.ts';
import { type Action, isOmittedFromCommandLog, performAction } from '../../sim/script/action.ts';
import { parseCommand } from '../../sim/script/commands.ts';
import { Executor } from '../../sim/script/executor.ts';
import { waitForNextLine } from '../../sim/script/script.ts';
import type { TimedCommand } from '../../sim/time-travel/api.ts';
import type { Trace } from '../../sim/time-travel/trace.ts';
import { VirtualCluster } from '../../sim/time-travel/virtual-cluster.ts';
import { startLesson } from '../lessons/lesson.ts';
import type { Playthrough, Scene } from './scene.ts';

/**
 * When a run pauses at an event, it advances this much further. Otherwise, a command given during the pause could be replayed
 * before that event, because times are rounded.
 */
export const EVENT_MARGIN_MS = 0.001;
/** A replay checks whether it was aborted each time this much virtual time has passed. */
const REPLAY_SLICE_MS = 250;

/** Parses a command that changes the run. @throws OxideError for any other text */
export function parseStudentCommand(text: string): Action {
  const parsed = parseCommand(text);
  if (parsed.kind === 'error') throw new OxideError('bad_request', parsed.message);
  if (isOmittedFromCommandLog(parsed.action))
    throw new OxideError(
      'bad_request',
      'Only commands that change the cluster are allowed here. Use the timeline to control time',
    );
  return parsed.action;
}

export class Run {
  readonly executor: Executor;
  /** The student's commands that took effect, oldest first. */
  commands: readonly TimedCommand[] = [];
  /**
   * The time at which the prelude (the lesson's setup script) ended. The student can view earlier moments, but cannot run
   * commands at those moments.
   */
  preludeEndMs = 0;
  readonly #cluster: VirtualCluster;

  private constructor(cluster: VirtualCluster) {
    this.#cluster = cluster;
    this.executor = new Executor(cluster);
  }

  /**
   * Plays the prelude of a scene, and then the commands of `playthrough`. Rejects with the signal's reason if the signal is
   * aborted. Before each line of the prelude, `onPreludeLine` is called with the trace so far.
   */
  static async start(
    scene: Scene,
    playthrough: Playthrough,
    signal: AbortSignal,
    onPreludeLine: (trace: Trace) => void,
  ): Promise<Run> {
    const setup = { engine: 'memory', ...scene.lesson } as const;
    // `isForReplay` creates the cluster without starting its servers, because the prelude or the recording starts them.
    const run = new Run(
      await VirtualCluster.start({
        ...setup,
        mutantRegistry,
        isForReplay: true,
        isTraced: true,
        isManual: true,
      }),
    );
    const stop = (): void => void run.#cluster.stop();
    signal.addEventListener('abort', stop);
    try {
      await run.#replay(scene, playthrough, signal, onPreludeLine);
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

  /**
   * Executes a student's command. The response to the command may arrive later.
   * @throws OxideError if the command is not possible in the current state
   */
  async runCommand(action: Action): Promise<{ readonly result: ReturnType<Executor['perform']> }> {
    const { result: pendingResult } = await this.executor.begin(action);
    await waitForNextLine(action, pendingResult);
    this.commands = [...this.commands, ...this.executor.time.commands().slice(-1)];
    return { result: pendingResult };
  }

  /** Advances virtual time by `ms`, or until `isDone` returns true. Returns true if it stopped early because of `isDone`. */
  async advance(ms: number, isDone: () => boolean = () => false): Promise<boolean> {
    const hasStopped = await this.executor.time.runFor(ms, isDone);
    if (hasStopped) await this.executor.time.runFor(EVENT_MARGIN_MS, () => false);
    return hasStopped;
  }

  async close(): Promise<void> {
    await this.executor.close();
    await this.#cluster.stop();
  }

  async #replay(
    { lesson, recording }: Scene,
    playthrough: Playthrough,
    signal: AbortSignal,
    onPreludeLine: (trace: Trace) => void,
  ): Promise<void> {
    if (recording === undefined) {
      await startLesson(lesson, this.executor, (action, executor) => {
        signal.throwIfAborted();
        onPreludeLine(executor.time.trace());
        return performAction(action, executor);
      });
      this.preludeEndMs = this.nowMs;
    } else {
      const atMs = Math.min(recording.position.atMs, playthrough.commands[0]?.atMs ?? playthrough.endMs);
      const actions = recording.actions.filter((each) => each.position.atMs <= atMs);
      const hash = atMs === recording.position.atMs ? recording.position.hash : '';
      await this.#cluster.playRecordedRun({
        ...recording,
        actions,
        position: { ...recording.position, atMs, hash },
      });
    }
    const advanceTo = async (atMs: number): Promise<void> => {
      while (atMs - this.nowMs > EVENT_MARGIN_MS / 2 && !signal.aborted)
        await this.advance(Math.min(REPLAY_SLICE_MS, atMs - this.nowMs));
      signal.throwIfAborted();
    };
    for (const { atMs, text } of playthrough.commands) {
      const action = parseStudentCommand(text);
      await advanceTo(atMs);
      // A replayed command may fail. A link also contains the commands that were rejected, and a command may become impossible
      // once the disabled Raft rule is enabled again.
      await this.runCommand(action).catch((error: unknown) => {
        if (!(error instanceof OxideError)) throw error;
      });
    }
    await advanceTo(playthrough.endMs);
  }
}
