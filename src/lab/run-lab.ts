/**
 * Checks the student's code in a worker, and stops the worker if it takes too much time or memory. The worker is a
 * process rather than a thread, because V8 ends the whole process when a thread runs out of memory in one large
 * allocation.
 */

import { type ChildProcessByStdio, spawn } from 'node:child_process';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { resolvePackageFile } from '../cluster/package-files.ts';
import { discardPath } from '../storage/fs.ts';
import { compile } from './adapters/compile.ts';
import { type Language, findLanguage, needsAdapter, spell } from './languages.ts';
import { OUT_OF_MEMORY_ERROR, truncateAndSanitize } from './load/code-error.ts';
import { type CodeError, type LabResult, type Stage, REQUIRED_STAGES, STAGES } from './protocol.ts';
import { type PartResult, type Progress, combineParts, planParts } from './search/parts.ts';
import { BUILD_FILE, type WorkerReport } from './worker.ts';

export const HEAP_MIB_MAX = 256;
/**
 * The limit on all memory of the worker, including buffers. An array that grows without end hits this limit before it
 * reaches V8's maximum array length.
 */
const MEMORY_BYTES_MAX = 512 << 20;
const EVENT_SECONDS_MAX = 5;
/**
 * The extra time for the first event, which includes starting the worker and compiling the code. That is slow on a busy
 * machine.
 */
export const START_SECONDS_MAX = 25;
/**
 * An adapter limits the CPU time of each event itself. The clock is only for an adapter that does not run at all, and
 * must leave room for a busy machine.
 */
const ADAPTER_SILENCE_SECONDS_MAX = 30;
/** A check of four stages has five parts. */
const WORKERS_MAX = 5;
export const STDERR_CHARACTERS_MAX = 10_000;
/**
 * With these variables, methods such as `localeCompare` give a student and a teacher the same result. On Windows,
 * Node.js ignores `LC_ALL`.
 */
const FIXED_LOCALE = { LC_ALL: 'en_US.UTF-8', TZ: 'UTC' };

/** The worker also holds the record of a run, so the node's own data need not be what has filled it. */
const FULL_WORKER_ERROR: CodeError = {
  kind: 'limit',
  message: 'The process that runs the node is out of memory.',
  remedy: `${OUT_OF_MEMORY_ERROR.remedy} An endless exchange of long messages can also fill it, because the lab records them.`,
};

const EVENT_TIMEOUT_ERROR: CodeError = {
  kind: 'limit',
  message: `The node has not finished one event after ${EVENT_SECONDS_MAX} seconds.`,
  remedy: 'Look for a loop or a recursion that does not end. If there is none, the machine may be overloaded.',
  isTimeout: true,
};
const ADAPTER_SILENCE_ERROR: CodeError = {
  kind: 'lab',
  message: `The process that runs the node has not answered for ${ADAPTER_SILENCE_SECONDS_MAX} seconds.`,
  remedy: 'It may have been suspended, or the machine may be overloaded. Run the command again.',
  isTimeout: true,
};

/** How long a worker may be silent, the error if it is silent for longer, and the CPU time that it may use in all. */
interface WorkerLimits {
  readonly silenceSeconds: number;
  readonly silenceError: CodeError;
  readonly cpuSeconds: number;
}

export const OWN_LIMITS: WorkerLimits = {
  silenceSeconds: EVENT_SECONDS_MAX,
  silenceError: EVENT_TIMEOUT_ERROR,
  cpuSeconds: 300,
};
export const ADAPTER_LIMITS: WorkerLimits = {
  silenceSeconds: ADAPTER_SILENCE_SECONDS_MAX,
  silenceError: ADAPTER_SILENCE_ERROR,
  cpuSeconds: 900,
};

interface WorkerLaunch {
  readonly args: readonly string[];
  readonly env: NodeJS.ProcessEnv;
}

interface LabOptions {
  readonly seed: number;
  /** This stage is checked before the others. */
  readonly firstStage?: Stage | undefined;
  /** Exactly the stages up to this one are demanded. By default, the node's methods decide. */
  readonly lastStage?: Stage | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Called several times per second. `share` says how many of all runs have been played, from 0 to 1. */
  readonly onProgress?: ((progress: Progress, share: number) => void) | undefined;
}

/**
 * Checks the student's solution at `path`. Whatever the solution does, the promise resolves with a result, after the
 * workers have ended. `files` lists the absolute paths of the files on which the result depends.
 *
 * @throws the reason of `signal` if it is aborted, and an `AbortError` if a worker is interrupted, for example by
 *   Ctrl-C
 */
export async function runLab(
  path: string,
  options: LabOptions,
): Promise<LabResult & { readonly files: readonly string[] }> {
  options.signal?.throwIfAborted();
  const files = new Set([resolve(path)]);
  const result = await compileAndRun(path, files, options);
  return { ...demandStages(result, options.lastStage, findLanguage(path)), files: [...files] };
}

async function compileAndRun(path: string, files: Set<string>, options: LabOptions): Promise<LabResult> {
  if (!needsAdapter(path)) return runWorkers(path, undefined, files, options);
  const directory = resolve(mkdtempSync(join(tmpdir(), 'oxide-lab-')));
  try {
    const compilation = await compile(path, directory, options.signal);
    for (const file of compilation.watchedPaths) files.add(file);
    if ('error' in compilation) return concludeWithError(options.seed, compilation.error);

    writeFileSync(join(directory, BUILD_FILE), JSON.stringify(compilation.build));
    const result = await runWorkers(path, directory, files, options);
    return spellResult(result, findLanguage(path) ?? 'typescript');
  } finally {
    discardPath(directory);
  }
}

/** Fails a node that has got as far as a demanded stage, but lacks the method for it. */
function demandStages(result: LabResult, lastStage: Stage | undefined, language: Language | undefined): LabResult {
  if (lastStage === undefined) return result;
  const attempted = STAGES.slice(0, lastStage);
  const missingStage = attempted.find((stage) => !result.attempted.includes(stage));
  const hasFailed = result.outcome.kind === 'failed' || result.outcome.kind === 'error';
  if (missingStage === undefined || hasFailed) return { ...result, attempted };

  const method = spell(missingStage === 5 ? 'onSnapshot' : 'onRead', language);
  const message = `Stage ${missingStage} needs the method ${method}, which the node does not have.`;
  const remedy = '"oxide-kv lab conventions" says what to add.';
  return { ...result, attempted, outcome: { kind: 'error', error: { kind: 'convention', message, remedy } } };
}

function concludeWithError(seed: number, error: CodeError, progress?: Progress): LabResult {
  const { attempted = REQUIRED_STAGES, passed = [], untested = [] } = progress ?? {};
  return { seed, attempted, passed, untested, notes: [], outcome: { kind: 'error', error } };
}

/** Respells the texts that the lab has written about the node. The name of a property is the same in all languages. */
function spellResult(result: LabResult, language: Language): LabResult {
  const respell = (text: string): string => spell(text, language);
  const notes = result.notes.map(({ text, reread }) => ({ text: respell(text), reread: respell(reread) }));
  if (result.outcome.kind !== 'failed') return { ...result, notes };

  const { text, definition, reread, cause } = result.outcome.failure;
  const texts = { text: respell(text), definition: respell(definition), reread: reread.map(respell) };
  const causeField = cause && { cause: { ...cause, text: respell(cause.text) } };
  const failure = { ...result.outcome.failure, language, ...texts, ...causeField };
  return { ...result, notes, outcome: { kind: 'failed', failure } };
}

/**
 * Runs workers until their parts add up to a result. The exchange with an adapter makes a check several times as
 * expensive, so a node in `directory` gets a worker for each core.
 */
async function runWorkers(
  path: string,
  directory: string | undefined,
  files: Set<string>,
  { seed, firstStage = 1, lastStage, signal, onProgress }: LabOptions,
): Promise<LabResult> {
  const doneController = new AbortController();
  const results: PartResult[] = [];
  let attempted: readonly Stage[] | undefined;
  let runCount = 0;
  let progress: Progress | undefined;
  let result: LabResult | undefined;

  const onReport = (report: WorkerReport): void => {
    if (report.kind === 'file') files.add(report.path);
    if (report.kind === 'attempted') attempted ??= report.stages;
    if (report.kind === 'heartbeat') runCount += report.runCount;
    if (report.kind === 'part') results[report.position] = report.result;
    if (attempted === undefined) return;

    const parts = planParts(attempted, firstStage);
    const status = combineParts(seed, attempted, parts, results);
    if ('outcome' in status) {
      result ??= status;
      return doneController.abort();
    }
    progress = status;
    const plannedCount = parts.flatMap(({ runCounts }) => runCounts).reduce((sum, count) => sum + count);
    onProgress?.(progress, Math.min(1, runCount / plannedCount));
  };

  const args = [
    resolve(path),
    ...[seed, firstStage, lastStage].map(String),
    ...(directory === undefined ? [] : [directory]),
  ];
  const env = directory === undefined ? { ...process.env, ...FIXED_LOCALE } : process.env;
  const limits = directory === undefined ? OWN_LIMITS : ADAPTER_LIMITS;
  const workerCount = directory === undefined ? 1 : Math.min(availableParallelism(), WORKERS_MAX);
  const stopSignal = AbortSignal.any([doneController.signal, ...(signal === undefined ? [] : [signal])]);
  const workers = Array.from({ length: workerCount }, async () => {
    const error = await superviseWorker({ args, env }, limits, stopSignal, onReport).catch((thrown: unknown) => {
      doneController.abort();
      throw thrown;
    });
    if (error === undefined) return;
    result ??= concludeWithError(seed, error, progress);
    doneController.abort();
  });

  // No worker may still run when the caller removes the directory.
  await Promise.allSettled(workers);
  signal?.throwIfAborted();
  await Promise.all(workers);
  return result ?? concludeWithError(seed, explainExit(''), progress);
}

/** Runs one worker until it has no more parts, or until `signal` aborts. Returns the error if it has ended otherwise. */
async function superviseWorker(
  launch: WorkerLaunch,
  limits: WorkerLimits,
  signal: AbortSignal,
  onReport: (report: WorkerReport) => void,
): Promise<CodeError | undefined> {
  const worker = startWorker(launch);
  const adapterPids: number[] = [];
  let exceededLimit: CodeError | undefined;
  let slowLoopLocation: CodeError['location'];
  let stderr = '';
  let silenceSeconds = -START_SECONDS_MAX;

  const stopWorker = (limit?: CodeError): void => {
    exceededLimit ??= limit;
    // A suspended adapter would not notice that its worker is gone. Its id is not reused while that worker lives.
    const isAlive = worker.exitCode === null && worker.signalCode === null;
    worker.kill('SIGKILL');
    if (isAlive) for (const pid of adapterPids.splice(0)) killAdapter(pid);
  };
  const onAbort = (): void => stopWorker();

  // The watchdog counts ticks instead of reading a clock, so that time during which the machine was suspended does not
  // count.
  const watchdog = setInterval(() => {
    silenceSeconds += 1;
    if (silenceSeconds > limits.silenceSeconds) stopWorker(limits.silenceError);
  }, 1000);
  signal.addEventListener('abort', onAbort);

  worker.stderr.on('data', (chunk) => (stderr = `${stderr}${chunk}`.slice(0, STDERR_CHARACTERS_MAX)));
  createInterface({ input: worker.stdout }).on('line', (line) => {
    // A worker that has been killed may leave an incomplete line.
    if (worker.killed) return;
    const report: WorkerReport = JSON.parse(line);
    if (report.kind === 'errorInSlowEvent') return stopWorker(report.error);
    if (report.kind === 'adapter') adapterPids.push(report.pid);
    if (report.kind === 'heartbeat') {
      slowLoopLocation = report.loop;
      if (slowLoopLocation === undefined) silenceSeconds = 0;
      if (report.memoryBytes > MEMORY_BYTES_MAX) stopWorker(FULL_WORKER_ERROR);
      if (report.cpuMs > 1000 * limits.cpuSeconds) stopWorker(createCpuTimeError(limits));
    }
    onReport(report);
  });

  try {
    await new Promise((onClose, onError) => worker.on('close', onClose).on('error', onError));
  } finally {
    clearInterval(watchdog);
    signal.removeEventListener('abort', onAbort);
  }

  throwIfInterrupted(worker.signalCode);
  if (exceededLimit === undefined && (signal.aborted || worker.exitCode === 0)) return undefined;
  const error = exceededLimit ?? explainExit(stderr, FULL_WORKER_ERROR);
  return { ...(slowLoopLocation && { location: slowLoopLocation }), ...error };
}

function createCpuTimeError({ cpuSeconds }: WorkerLimits): CodeError {
  const message = `The check has not finished after ${cpuSeconds} seconds of CPU time.`;
  return { kind: 'limit', message, remedy: 'Do less work for each event, and print less.' };
}

/** A terminal sends its signals to the worker too, which may exit before the caller has aborted the check. */
function throwIfInterrupted(signalCode: NodeJS.Signals | null): void {
  if (['SIGINT', 'SIGTERM', 'SIGHUP'].includes(signalCode ?? '')) {
    throw new DOMException('The check was interrupted', 'AbortError');
  }
}

function startWorker({ args, env }: WorkerLaunch): ChildProcessByStdio<null, Readable, Readable> {
  const flags = [`--max-old-space-size=${HEAP_MIB_MAX}`, '--max-semi-space-size=32', '--stack-trace-limit=50'];
  const program = fileURLToPath(resolvePackageFile('#workers/lab'));
  return spawn(process.execPath, [...flags, program, ...args], { env, stdio: ['ignore', 'pipe', 'pipe'] });
}

/** @param pid the id of an adapter, or the negated id of its process group */
export function killAdapter(pid: number): void {
  try {
    process.kill(pid, 'SIGKILL');
  } catch {
    // The process has ended.
  }
}

/**
 * Explains why a worker has ended. An exception counts as the student's only if its stack leads through the student's
 * files.
 *
 * @param memoryError is the result if the worker has run out of memory. The default suits a thread that runs one node.
 */
export function explainExit(stderr: string, memoryError = OUT_OF_MEMORY_ERROR): CodeError {
  if (/out.of.memory|invalid (?:size|array length|table size)/i.test(stderr)) return memoryError;
  const reason = /^\w*Error\b.*/m.exec(stderr)?.[0] ?? '';
  const message = truncateAndSanitize(`The process that runs the node has ended early. ${reason}`.trim());
  if (/\blab-file-\d+:\d/.test(stderr)) return { kind: 'exception', message };
  return { kind: 'lab', message, remedy: 'Nothing points to a mistake in your code. Run the command again.' };
}
