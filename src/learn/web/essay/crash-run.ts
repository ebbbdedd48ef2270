/** Continues the run of the first figure, in which the reader crashes and restarts servers. It does not use the DOM. */

import { defined } from '../../../lib/assert.ts';
import type { Frame, ServerState } from '../../../sim/trace/trace.ts';
import { parseStudentCommand, Run } from '../play/run.ts';
import { parseUrlFragment, type Playthrough } from '../play/scene.ts';

/** This much virtual time is enough for several split votes. */
const SETTLE_MS_MAX = 3000;
/** Without a majority, the servers get the time to try an election. More would only raise their terms. */
const STALLED_MS = 400;

/** The state of the cluster, and the moves that have led to it. */
export interface CrashState {
  readonly frame: Frame;
  readonly playthrough: Playthrough;
}

/** Time passes only during a call. Calls take effect in their order, and each resolves with the state after it. */
export class CrashRun {
  readonly #run: Promise<Run>;
  #queue: Promise<unknown> = Promise.resolve();

  /** Starts at the end of the shared run in `fragment`, or of `playthrough`, which then replaces that run. */
  constructor(fragment: string, playthrough?: Playthrough) {
    this.#run = parseUrlFragment(fragment).then(({ scene, sharedPlaythrough }) =>
      Run.start(scene, playthrough ?? defined(sharedPlaythrough, 'shared run'), new AbortController().signal),
    );
  }

  readState(): Promise<CrashState> {
    return this.#enqueue(() => Promise.resolve());
  }

  /** Crashes a running server, or restarts a crashed one. */
  toggle(id: number): Promise<CrashState> {
    return this.#enqueue(async (run) => {
      const isRunning = listRunning(run.frame).some((server) => server.id === id);
      const action = parseStudentCommand(`${isRunning ? 'crash' : 'restart'} n${id}`);
      await run.runCommand(action);
      await run.advanceToEffect(action, () => false);
    });
  }

  /** Lets the servers react, until they agree on a leader or have failed to. */
  settle(): Promise<CrashState> {
    return this.#enqueue(async (run) => {
      const ms = hasMajority(run.frame) ? SETTLE_MS_MAX : STALLED_MS;
      await run.advance(ms, () => isSettled(run.frame));
    });
  }

  async close(): Promise<void> {
    // A run that has failed to start has closed itself, and the first call has reported that.
    await Promise.allSettled([this.#enqueue((run) => run.close())]);
  }

  #enqueue(task: (run: Run) => Promise<void>): Promise<CrashState> {
    const result = this.#queue.then(async () => {
      const run = await this.#run;
      await task(run);
      return { frame: run.frame, playthrough: { commands: run.commands, endMs: run.nowMs } };
    });
    this.#queue = Promise.allSettled([result]);
    return result;
  }
}

/**
 * Says whether the cluster can work. A leader that has lost its majority keeps its crown, so the picture cannot tell.
 */
export function describeAvailability(frame: Frame): string {
  const running = listRunning(frame);
  const leader = running.find(({ role }) => role === 'leader');
  const count = `${running.length} of ${frame.servers.length} ${running.length === 1 ? 'is' : 'are'} running`;
  if (hasMajority(frame)) {
    return leader === undefined ? 'There is no leader.' : `${count}. n${leader.id} leads, and the cluster works.`;
  }

  const consequence = leader === undefined ? 'nobody can be elected' : `n${leader.id} can finish no write`;
  return `**The cluster has stopped.** ${count}: without a majority, ${consequence}.`;
}

function listRunning({ servers }: Frame): readonly ServerState[] {
  return servers.filter(({ status }) => status !== 'crashed');
}

function hasMajority(frame: Frame): boolean {
  return listRunning(frame).length > frame.servers.length / 2;
}

function isSettled(frame: Frame): boolean {
  const running = listRunning(frame);
  const leader = running.find(({ role }) => role === 'leader');
  return running.every(({ role, currentTerm }) => role !== 'candidate' && currentTerm === leader?.currentTerm);
}
