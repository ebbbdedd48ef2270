/**
 * Checks the student's code in a worker, and stops the worker if it takes too much time or memory. The worker is a
 * process rather than a thread, because V8 ends the whole process when a thread runs out of memory in one large
 * allocation.
 */
import { type ChildProcessByStdio, spawn } from 'node:child_process';
import { resolve } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { resolvePackageFile } from '../cluster/package-files.ts';
import { unreachable } from '../lib/assert.ts';
import { truncateAndSanitize } from './load/code-error.ts';
import { type CodeError, type LabResult, type Stage, REQUIRED_STAGES } from './protocol.ts';
import type { Progress, WorkerReport } from './worker.ts';

export const HEAP_MIB_MAX = 256;
/**
 * The limit on all memory of the worker, including buffers. An array that grows without end hits this limit before it
 * reaches V8's maximum array length.
 */
const MEMORY_BYTES_MAX = 512 << 20;
export const EVENT_SECONDS_MAX = 5;
/**
 * The extra time for the first event, which includes starting the worker and compiling the code. That is slow on a busy
 * machine.
 */
const START_SECONDS_MAX = 25;
const TOTAL_SECONDS_MAX = 300;
export const STDERR_CHARACTERS_MAX = 10_000;

export const OUT_OF_MEMORY_ERROR: CodeError = {
  kind: 'limit',
  message: 'The node runs out of memory.',
  remedy: 'Look for an array, a Map or a string that grows without end.',
};
export const EVENT_TIMEOUT_ERROR: CodeError = {
  kind: 'limit',
  message: `The node has not finished one event after ${EVENT_SECONDS_MAX} seconds.`,
  remedy: 'Look for a loop or a recursion that does not end. If there is none, the machine may be overloaded.',
};
const TOTAL_TIMEOUT_ERROR: CodeError = {
  kind: 'limit',
  message: `The check has not finished after ${TOTAL_SECONDS_MAX} seconds.`,
  remedy: 'Do less work for each event, and print less.',
};

interface LabOptions {
  readonly seed: number;
  /** This stage is checked before the others. */
  readonly firstStage?: Stage | undefined;
  readonly signal?: AbortSignal | undefined;
  readonly onProgress?: ((progress: Progress) => void) | undefined;
}

/**
 * Checks the student's solution at `path`. Whatever the solution does, the promise resolves with a result, after the
 * worker has ended. `files` lists the absolute paths of the files on which the result depends.
 *
 * @throws the reason of `signal` if it is aborted, and an `AbortError` if the worker is interrupted, for example by
 *   Ctrl-C
 */
export async function runLab(
  path: string,
  { seed, firstStage = 1, signal, onProgress }: LabOptions,
): Promise<LabResult & { readonly files: readonly string[] }> {
  signal?.throwIfAborted();
  const worker = startWorker(path, seed, firstStage);
  const files = new Set([resolve(path)]);
  let result: LabResult | undefined;
  let attempted: LabResult['attempted'] = REQUIRED_STAGES;
  let passed: LabResult['passed'] = [];
  let untested: LabResult['untested'] = [];
  let exceededLimit: CodeError | undefined;
  let slowLoopLocation: CodeError['location'];
  let stderr = '';
  let totalSeconds = 0;
  let eventSeconds = -START_SECONDS_MAX;

  const stopWorker = (limit?: CodeError): void => {
    exceededLimit ??= limit;
    worker.kill('SIGKILL');
  };
  const onAbort = (): void => stopWorker();

  // The watchdog counts ticks instead of reading a clock, so that time during which the machine was suspended does not
  // count.
  const watchdog = setInterval(() => {
    eventSeconds += 1;
    totalSeconds += 1;
    if (eventSeconds > EVENT_SECONDS_MAX) stopWorker(EVENT_TIMEOUT_ERROR);
    if (totalSeconds > TOTAL_SECONDS_MAX) stopWorker(TOTAL_TIMEOUT_ERROR);
  }, 1000);
  signal?.addEventListener('abort', onAbort);

  worker.stderr.on('data', (chunk) => (stderr = `${stderr}${chunk}`.slice(0, STDERR_CHARACTERS_MAX)));
  createInterface({ input: worker.stdout }).on('line', (line) => {
    // A worker that has been killed may leave an incomplete line.
    if (worker.killed) return;
    const report: WorkerReport = JSON.parse(line);
    switch (report.kind) {
      case 'file':
        files.add(report.path);
        return;
      case 'progress':
        ({ attempted, passed, untested } = report.progress);
        return onProgress?.(report.progress);
      case 'heartbeat':
        slowLoopLocation = report.loop;
        if (slowLoopLocation === undefined) eventSeconds = 0;
        if (report.memoryBytes > MEMORY_BYTES_MAX) stopWorker(OUT_OF_MEMORY_ERROR);
        return;
      case 'errorInSlowEvent':
        return stopWorker(report.error);
      case 'result':
        result = report.result;
        return stopWorker();
      default:
        return unreachable(report);
    }
  });

  try {
    await new Promise((onClose, onError) => worker.on('close', onClose).on('error', onError));
  } finally {
    clearInterval(watchdog);
    signal?.removeEventListener('abort', onAbort);
  }

  signal?.throwIfAborted();
  throwIfInterrupted(worker.signalCode);

  const error = {
    ...(slowLoopLocation && { location: slowLoopLocation }),
    ...(exceededLimit ?? explainExit(stderr)),
  };
  return {
    ...(result ?? { seed, attempted, passed, untested, notes: [], outcome: { kind: 'error', error } }),
    files: [...files],
  };
}

/** A terminal sends its signals to the worker too, which may exit before the caller has aborted the check. */
function throwIfInterrupted(signalCode: NodeJS.Signals | null): void {
  if (['SIGINT', 'SIGTERM', 'SIGHUP'].includes(signalCode ?? '')) {
    throw new DOMException('The check was interrupted', 'AbortError');
  }
}

function startWorker(path: string, seed: number, firstStage: Stage): ChildProcessByStdio<null, Readable, Readable> {
  const program = fileURLToPath(resolvePackageFile('#workers/lab'));
  return spawn(
    process.execPath,
    [
      `--max-old-space-size=${HEAP_MIB_MAX}`,
      '--max-semi-space-size=32',
      '--stack-trace-limit=50',
      program,
      resolve(path),
      String(seed),
      String(firstStage),
    ],
    { stdio: ['ignore', 'pipe', 'pipe'] },
  );
}

/**
 * Explains why a worker has ended. An exception counts as the student's only if its stack leads through the student's
 * files.
 */
export function explainExit(stderr: string): CodeError {
  if (/out.of.memory|invalid (?:size|array length|table size)/i.test(stderr)) return OUT_OF_MEMORY_ERROR;
  const reason = /^\w*Error\b.*/m.exec(stderr)?.[0] ?? '';
  const message = truncateAndSanitize(`The process that runs the node has ended early. ${reason}`.trim());
  if (/\blab-file-\d+:\d/.test(stderr)) return { kind: 'exception', message };
  return { kind: 'lab', message, remedy: 'Nothing points to a mistake in your code. Run the command again.' };
}
