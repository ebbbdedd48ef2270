/** `oxide-kv check`: checks whether a recorded history is linearizable, and explains a violation. */

import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from '@commander-js/extra-typings';
import { resolvePackageFile } from '../../cluster/package-files.ts';
import { assert } from '../../lib/assert.ts';
import { OxideError, getErrorMessage } from '../../lib/errors.ts';
import { SEARCH_STEPS_MAX } from '../../sim/linearizability/check.ts';
import type { CommandContext, Context } from '../command.ts';
import { CommandError, EXIT, UsageError } from '../failure.ts';
import { formatExamples, joinParagraphs } from '../help.ts';
import { describeNonJsonLines } from '../io/file-form.ts';
import { readChunks, readIfStream, rejectDirectory } from '../io/input-file.ts';
import { ProgressLine } from '../io/progress.ts';
import { type DeclaredFlags, createIntegerParser } from '../options/options.ts';
import type { CheckerMessage, Verdict } from '../run/checker.ts';

/** The exit code for a file that cannot be read or is not a history. */
const EXIT_MALFORMED = 2;
const EXIT_CODES = { linearizable: EXIT.ok, violation: EXIT.failed, undecided: 3 } as const;

const SHELL = '/bin/sh';

const OUT_OF_TIME_TEXT = 'the time ran out while the history was read. Give a larger --budget-ms';
const OUT_OF_HEAP_TEXT =
  'the history is too large for this heap. Raise --max-old-space-size in NODE_OPTIONS, or record a shorter one';
const KILLED_TEXT =
  'the search was killed, as when the system runs out of memory. Free some, or record a shorter history';

const DESCRIPTION = joinParagraphs([
  'Checks whether a history is linearizable: whether every operation can have taken effect at one moment between its start and its end. HISTORY is a file of JSON lines, or "-" for standard input.',
  'Each line is one operation: {"process":1,"op":"set","key":"k","value":"v","start":"10","end":"25","outcome":"ok"}. The op is get, set, delete, cas (with "expected" and "swapped") or txn (with "ops", a list of such operations that take effect atomically). An absent key has the value null. A delete may have "existed". Times are nanoseconds as strings. The outcome is ok, fail (certainly without effect) or unknown (it may take effect at any time after its start, or never).',
  'Exit codes: 0 linearizable, 1 not linearizable, 2 the file cannot be read or has no operation, 3 undecided within the budget or the memory.',
]);

const EXAMPLES = {
  'oxide-kv check history.jsonl': 'Explain a violation, if there is one',
  'oxide-kv check history.jsonl --json | jq .reason': 'Read the result in a script',
  'oxide-kv check - --budget-ms 60000 < history.jsonl': 'Check standard input, and give up after a minute',
};

function declareSyntax(command: Command) {
  return command
    .description(DESCRIPTION)
    .addHelpText('after', formatExamples(EXAMPLES))
    .argument('<HISTORY>')
    .option(
      '--budget-ms <N>',
      `Time limit of the whole run, at which it prints what is known (default: a limit of ${SEARCH_STEPS_MAX.toLocaleString('en')} steps, which can take minutes on a hard history)`,
      createIntegerParser(1, 86_400_000),
    )
    .option('--json', 'Print one JSON document');
}
type CheckFlags = DeclaredFlags<typeof declareSyntax>;

export function defineCommand(command: Command, context: CommandContext): void {
  declareSyntax(command).action(async (path, flags) => {
    context.exitCode = await runCheck(path, flags, context);
  });
}

async function runCheck(path: string, flags: CheckFlags, context: Context): Promise<number> {
  const progress = new ProgressLine(context, flags);
  const verdict = await fetchVerdict(path, flags, progress, context)
    .catch((error: unknown) => Promise.reject(convertReadError(error)))
    .finally(() => progress.clear());
  if (flags.json) context.out.json(verdict.json);
  else for (const line of verdict.lines) context.out.dataLine(line);
  return EXIT_CODES[verdict.kind];
}

/** Passes the history to the checker's process. Only this process can read a path such as `/dev/fd/63`. */
async function fetchVerdict(
  path: string,
  flags: CheckFlags,
  progress: ProgressLine,
  context: Context,
): Promise<Verdict> {
  const deadlineMs = performance.now() + (flags.budgetMs ?? Infinity);
  rejectDirectory(path);
  const pipedBytes = await waitUntil(deadlineMs, readIfStream(path, 'read history', context));
  if (pipedBytes === 'late') return giveUp(OUT_OF_TIME_TEXT, 0);

  using checker = startChecker(deadlineMs - performance.now());
  await once(checker, 'spawn');
  assert(checker.stdin !== null && checker.stderr !== null, 'The checker has no pipes');
  const errorOutput = text(checker.stderr);
  const exited = once(checker, 'exit');
  checker.stdout?.resume();
  // A write fails if the checker has ended early, and its end says why.
  const input = checker.stdin.on('error', () => undefined);
  let readCount = 0;
  let outcome: Verdict | Error | undefined;
  checker.on('message', (message: CheckerMessage) => {
    // A module that NODE_OPTIONS preloads may send messages of its own, and may keep the checker from ending.
    if (message.kind === 'progress') {
      readCount = message.readCount;
      progress.show(message.text);
    } else if (message.kind === 'malformed' || Object.hasOwn(EXIT_CODES, message.kind)) {
      outcome = message.kind === 'malformed' ? new CommandError('bad_request', message.problem) : message;
      checker.kill('SIGKILL');
    }
  });

  let isFirstChunk = true;
  for await (const chunk of readChunks(path, pipedBytes, 'read history')) {
    const problem = isFirstChunk ? describeNonJsonLines(chunk) : undefined;
    if (problem !== undefined) throw new CommandError('bad_request', `Cannot read history: ${problem}`);
    if (!isFirstChunk && performance.now() > deadlineMs) return giveUp(OUT_OF_TIME_TEXT, readCount);
    isFirstChunk = false;
    const writeError = await new Promise((resolve) => input.write(chunk, resolve));
    if (writeError instanceof Error) break;
  }
  input.end();

  await exited;
  if (outcome instanceof Error) throw outcome;
  if (outcome !== undefined) return outcome;
  if (checker.signalCode === 'SIGKILL') return giveUp(KILLED_TEXT, readCount);
  const errorText = await errorOutput;
  if (/out of memory/i.test(errorText)) return giveUp(OUT_OF_HEAP_TEXT, readCount);
  throw new Error(`The checker has ended with ${checker.signalCode ?? checker.exitCode}: ${errorText}`);
}

/** Starts the checker with the heap of this process. Only a shell can keep it from leaving a core dump when it aborts. */
function startChecker(budgetMs: number): ChildProcess {
  const flags = [...process.execArgv, '--disable-sigusr1'];
  const launch = existsSync(SHELL)
    ? { execPath: SHELL, execArgv: ['-c', 'ulimit -c 0; exec "$0" "$@"', process.execPath, ...flags] }
    : { execArgv: flags };
  const args = [String(budgetMs), String(process.pid)];
  return fork(resolvePackageFile('#workers/check'), args, { ...launch, silent: true });
}

function giveUp(reason: string, operations: number): Verdict {
  const json = { result: 'undecided', operations, keys: [], steps: 0 };
  return { kind: 'undecided', json, lines: [`Undecided: ${reason}`] };
}

async function waitUntil<T>(deadlineMs: number, work: Promise<T>): Promise<T | 'late'> {
  if (deadlineMs === Infinity) return await work;
  const timeout = sleep(Math.max(0, deadlineMs - performance.now()), 'late' as const, { ref: false });
  return await Promise.race([work, timeout]);
}

/** Gives an error of the input its exit code. Returns any other error unchanged. */
function convertReadError(error: unknown): unknown {
  if (![UsageError, CommandError, OxideError].some((kind) => error instanceof kind)) return error;
  return new CommandError('bad_request', getErrorMessage(error), { cause: error, exitCode: EXIT_MALFORMED });
}
