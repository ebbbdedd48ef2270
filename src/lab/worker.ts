/**
 * The worker process of `runLab`. The check never yields to the event loop, so the worker reports with synchronous
 * writes.
 */
import { writeSync } from 'node:fs';
import { performance } from 'node:perf_hooks';
import { getErrorCode } from '../lib/errors.ts';
import type { Location } from './load/code-error.ts';
import { loadProgram } from './load/load-program.ts';
import type { CodeError, LabResult, Stage, StudentProgram } from './protocol.ts';
import { type CheckOptions, checkProgram } from './search/search.ts';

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

export type Progress = Parameters<NonNullable<CheckOptions['onProgress']>>[0];

/** A line of the worker's standard output. */
export type WorkerReport =
  | { readonly kind: 'file'; readonly path: string }
  | { readonly kind: 'progress'; readonly progress: Progress }
  /**
   * A heartbeat tells the parent that the worker is alive. During a slow event, `loop` is the location of the loop that
   * is running. A heartbeat without a `loop` means that the last event has ended.
   */
  | { readonly kind: 'heartbeat'; readonly memoryBytes: number; readonly loop: Location | undefined }
  // An error from a slow event, after {@link SLOW_ERRORS_MS_MAX} has been exceeded. The parent stops the worker.
  | { readonly kind: 'errorInSlowEvent'; readonly error: CodeError }
  | { readonly kind: 'result'; readonly result: LabResult };

/**
 * Checks a solution, and writes {@link WorkerReport}s. If the parent has ended, the next write fails and ends the
 * worker too.
 */
export function runWorker(path: string, seed: number, firstStage: Stage | undefined): void {
  let eventStartMs = 0;
  let nextHeartbeatMs = 0;
  let isEventSlow = false;
  let slowErrorsMs = 0;
  const sendHeartbeat = (nowMs: number, loop: Location | undefined): void => {
    isEventSlow = loop !== undefined;
    nextHeartbeatMs = nowMs + (isEventSlow ? SLOW_EVENT_MS : HEARTBEAT_INTERVAL_MS);
    sendReport({ kind: 'heartbeat', memoryBytes: process.memoryUsage.rss(), loop });
  };

  const loadedProgram = loadProgram(path, {
    onFile: (file) => sendReport({ kind: 'file', path: file }),
    onIteration(loop) {
      const nowMs = performance.now();
      if (nowMs > (isEventSlow ? nextHeartbeatMs : eventStartMs + SLOW_EVENT_MS)) sendHeartbeat(nowMs, loop);
    },
  });
  const program: StudentProgram = {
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

  const result = checkProgram(program, {
    seed,
    firstStage,
    onProgress: (progress) => sendReport({ kind: 'progress', progress }),
  });
  sendReport({ kind: 'result', result });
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
