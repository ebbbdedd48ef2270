/**
 * The worker process of `runLab`. The check never yields to the event loop, so the worker reports with synchronous
 * writes.
 */

import { readFileSync, writeFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { performance } from 'node:perf_hooks';
import { getErrorCode } from '../lib/errors.ts';
import { ChildProgram } from './adapters/child-program.ts';
import type { Location } from './load/code-error.ts';
import { loadProgram } from './load/load-program.ts';
import type { CodeError, Stage, StudentProgram } from './protocol.ts';
import { type PartResult, planParts } from './search/parts.ts';
import { type CheckOptions, checkPart, prepareProgram } from './search/search.ts';

const HEARTBEAT_INTERVAL_MS = 100;
/**
 * An event counts as slow after this long. If the worker has to be stopped during a slow event, the loop that is
 * running is reported as the probable cause.
 */
const SLOW_EVENT_MS = 20;
/**
 * The limit on the total time spent in slow events that end in an error. Shrinking a failing run repeats its error
 * hundreds of times, which takes too long if the event is slow. Once the limit is exceeded, the error is reported at
 * once, without the run that led to it.
 */
const SLOW_ERRORS_MS_MAX = 4000;

/** The workers that share a check find their `Build` in this file of its directory. */
export const BUILD_FILE = 'build.json';

/** A line of the worker's standard output. */
export type WorkerReport =
  | { readonly kind: 'file'; readonly path: string }
  | { readonly kind: 'attempted'; readonly stages: readonly Stage[] }
  | { readonly kind: 'adapter'; readonly pid: number }
  /**
   * A heartbeat tells the parent that the worker is alive. During a slow event, `loop` is the location of the loop that
   * is running. A heartbeat without a `loop` means that the last event has ended. `cpuMs` includes the adapter, and
   * `runCount` is the number of runs since the last heartbeat.
   */
  | {
      readonly kind: 'heartbeat';
      readonly memoryBytes: number;
      readonly cpuMs: number;
      readonly runCount: number;
      readonly loop: Location | undefined;
    }
  // An error from a slow event, after {@link SLOW_ERRORS_MS_MAX} has been exceeded. The parent stops the worker.
  | { readonly kind: 'errorInSlowEvent'; readonly error: CodeError }
  | { readonly kind: 'part'; readonly position: number; readonly result: PartResult };

/**
 * Checks a solution, and writes {@link WorkerReport}s. If the parent has ended, the next write fails and ends the
 * worker too.
 *
 * @param directory has the compiled node, if it needs an adapter. Several workers then share the parts of the check.
 */
export function runWorker(
  path: string,
  { seed, firstStage, lastStage }: CheckOptions,
  directory: string | undefined,
): void {
  let eventStartMs = 0;
  let nextHeartbeatMs = 0;
  let isEventSlow = false;
  let slowErrorsMs = 0;
  let adapterCpuMs = 0;
  let runCount = 0;
  const sendHeartbeat = (nowMs: number, loop: Location | undefined): void => {
    isEventSlow = loop !== undefined;
    nextHeartbeatMs = nowMs + (isEventSlow ? SLOW_EVENT_MS : HEARTBEAT_INTERVAL_MS);
    const { user, system } = process.cpuUsage();
    const cpuMs = (user + system) / 1000 + adapterCpuMs;
    sendReport({ kind: 'heartbeat', memoryBytes: process.memoryUsage.rss(), cpuMs, runCount, loop });
    runCount = 0;
  };

  const onIteration = (loop: Location): void => {
    const nowMs = performance.now();
    if (nowMs > (isEventSlow ? nextHeartbeatMs : eventStartMs + SLOW_EVENT_MS)) sendHeartbeat(nowMs, loop);
  };
  const loadedProgram =
    directory === undefined
      ? loadProgram(path, { onFile: (file) => sendReport({ kind: 'file', path: file }), onIteration })
      : new ChildProgram(JSON.parse(readFileSync(join(directory, BUILD_FILE), 'utf8')), {
          onSpawn: (pid) => sendReport({ kind: 'adapter', pid }),
          onCpuTime: (cpuMs) => (adapterCpuMs = Math.max(adapterCpuMs, cpuMs)),
        });
  const watchedProgram: StudentProgram = {
    setMuted: (isMuted) => loadedProgram.setMuted?.(isMuted),
    handle(node, event, randomValue, slot) {
      const isFirstEvent = eventStartMs === 0;
      eventStartMs = performance.now();
      if (!isFirstEvent && (isEventSlow || eventStartMs > nextHeartbeatMs)) sendHeartbeat(eventStartMs, undefined);

      const reaction = loadedProgram.handle(node, event, randomValue, slot);
      if (reaction.kind === 'error' && isEventSlow) {
        slowErrorsMs += performance.now() - eventStartMs;
        if (slowErrorsMs > SLOW_ERRORS_MS_MAX) sendReport({ kind: 'errorInSlowEvent', error: reaction.error });
      }
      return reaction;
    },
  };

  const { program, attempted } = prepareProgram(watchedProgram, lastStage);
  sendReport({ kind: 'attempted', stages: attempted });
  for (const [position, part] of planParts(attempted, firstStage).entries()) {
    if (directory !== undefined && !claimPart(directory, position)) continue;
    const result = checkPart(program, part, { seed }, () => (runCount += 1));
    sendReport({ kind: 'part', position, result });
    if (result.kind === 'failed') return;
  }
}

/** A part belongs to the first worker that creates its file. */
function claimPart(directory: string, position: number): boolean {
  try {
    writeFileSync(join(directory, `part-${position}`), '', { flag: 'wx' });
    return true;
  } catch (error) {
    if (getErrorCode(error) !== 'EEXIST') throw error;
    return false;
  }
}

function sendReport(message: WorkerReport): void {
  const bytes = Buffer.from(`${JSON.stringify(message)}\n`);
  for (let writtenBytes = 0; writtenBytes < bytes.length;) {
    try {
      writtenBytes += writeSync(1, bytes, writtenBytes);
    } catch (error) {
      // The pipe is full until the parent has read from it.
      if (getErrorCode(error) !== 'EAGAIN') throw error;
    }
  }
}
