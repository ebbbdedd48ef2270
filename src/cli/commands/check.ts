/** `oxide-kv check`: checks whether a recorded history is linearizable, and explains a violation. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from '@commander-js/extra-typings';
import { computeHeapQuota } from '../../cluster/thread/heap-quota.ts';
import { unreachable } from '../../lib/assert.ts';
import { OxideError, getErrorMessage } from '../../lib/errors.ts';
import { formatTable, formatCount } from '../../lib/units.ts';
import { checkHistory, SEARCH_STEPS_MAX, type CheckResult } from '../../sim/linearizability/check.ts';
import type { ExplanationLine } from '../../sim/linearizability/explanation.ts';
import { formatOperation, HistoryError, HistoryReader, type Operation } from '../../sim/linearizability/history.ts';
import type { CommandContext, Context } from '../command.ts';
import { CommandError, EXIT, UsageError } from '../failure.ts';
import { formatExamples, joinParagraphs } from '../help.ts';
import { describeNonJsonLines } from '../io/file-form.ts';
import { readChunks, readIfStream, rejectDirectory } from '../io/input-file.ts';
import { ProgressLine } from '../io/progress.ts';
import { type DeclaredFlags, createIntegerParser } from '../options/options.ts';

/** The exit code for a file that cannot be read or is not a history. */
const EXIT_MALFORMED = 2;
const EXIT_CODES = { linearizable: EXIT.ok, violation: EXIT.failed, undecided: 3 } as const;

/** What can end a check before its history is read. */
const READ_LIMIT_TEXTS = {
  time: 'the time ran out while the history was read. Give a larger --budget-ms',
  heap: 'the history is too large for this heap. Raise --max-old-space-size in NODE_OPTIONS, or record a shorter one',
};

const EXPLANATION_LINES_MAX = 40;
const KEYS_SHOWN_MAX = 8;

const DESCRIPTION = joinParagraphs([
  'Checks whether a history is linearizable: whether every operation can have taken effect at one moment between its start and its end. HISTORY is a file of JSON lines, or "-" for standard input.',
  'Each line is one operation: {"process":1,"op":"set","key":"k","value":"v","start":"10","end":"25","outcome":"ok"}. The op is get, set, delete, cas (with "expected" and "swapped") or txn (with "ops", a list of such operations that take effect atomically). An absent key has the value null. A delete may have "existed". Times are nanoseconds as strings. The outcome is ok, fail (certainly without effect) or unknown (it may take effect at any time after its start, or never).',
  'Exit codes: 0 linearizable, 1 not linearizable, 2 the file cannot be read, 3 undecided within the budget or the heap.',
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
  const { budgetMs } = flags;
  const progress = new ProgressLine(context, flags);
  const deadlineMs = performance.now() + (budgetMs ?? Infinity);
  // The quota of a store is half of the heap that the code leaves.
  const heapBytes = 2 * computeHeapQuota(1);
  const reader = new HistoryReader();
  const readOptions = { reader, deadlineMs, heapBytes, progress };
  const history = await readHistory(path, readOptions, context).catch((error: unknown) => {
    progress.clear();
    throw convertReadError(error);
  });
  if (typeof history === 'string') {
    progress.clear();
    if (flags.json) context.out.json({ result: 'undecided', operations: reader.operationCount, keys: [], steps: 0 });
    else context.out.line(`Undecided: ${READ_LIMIT_TEXTS[history]}`);
    return EXIT_CODES.undecided;
  }

  const result = checkHistory(history, {
    stepsMax: budgetMs === undefined ? SEARCH_STEPS_MAX : Number.MAX_SAFE_INTEGER,
    shouldStop: () => performance.now() > deadlineMs,
    cacheBytesMax: (heapBytes - reader.neededHeapBytes) / 2,
    onProgress: (checkedCount) => progress.show(`Checked ${checkedCount} of ${history.length} operations`),
  });
  progress.clear();
  if (flags.json) context.out.json(convertResultToJson(result, history));
  else for (const line of formatResult(result, history)) context.out.dataLine(line);
  return EXIT_CODES[result.kind];
}

interface ReadOptions {
  readonly reader: HistoryReader;
  readonly deadlineMs: number;
  readonly heapBytes: number;
  readonly progress: ProgressLine;
}

/** Returns the history, or the limit that is reached before the end of the input. */
async function readHistory(
  path: string,
  { reader, deadlineMs, heapBytes, progress }: ReadOptions,
  context: Context,
): Promise<readonly Operation[] | keyof typeof READ_LIMIT_TEXTS> {
  rejectDirectory(path);
  const pipedBytes = await waitUntil(deadlineMs, readIfStream(path, 'read history', context));
  if (pipedBytes === 'late') return 'time';

  let isFirstChunk = true;
  for await (const chunk of readChunks(path, pipedBytes, 'read history')) {
    const problem = isFirstChunk ? describeNonJsonLines(chunk) : undefined;
    if (problem !== undefined) throw new CommandError('bad_request', `Cannot read history: ${problem}`);
    if (!isFirstChunk && performance.now() > deadlineMs) return 'time';
    isFirstChunk = false;
    reader.push(chunk);
    if (reader.neededHeapBytes > heapBytes) return 'heap';
    progress.show(`Read ${reader.operationCount} operations`);
  }
  return reader.finish();
}

async function waitUntil<T>(deadlineMs: number, work: Promise<T>): Promise<T | 'late'> {
  if (deadlineMs === Infinity) return await work;
  const timeout = sleep(Math.max(0, deadlineMs - performance.now()), 'late' as const, { ref: false });
  return await Promise.race([work, timeout]);
}

/** Gives a read error or a parse error its exit code. Returns any other error unchanged. */
function convertReadError(error: unknown): unknown {
  if (![HistoryError, UsageError, CommandError, OxideError].some((kind) => error instanceof kind)) return error;
  return new CommandError('bad_request', getErrorMessage(error), { cause: error, exitCode: EXIT_MALFORMED });
}

function convertResultToJson(result: CheckResult, history: readonly Operation[]): object {
  const operations = history.length;
  switch (result.kind) {
    case 'linearizable':
      return { result: 'linearizable', operations };
    case 'undecided':
      return { result: 'undecided', operations, keys: result.keys, steps: result.steps };
    case 'violation': {
      const { keys, explanation } = result;
      const explanationSteps = explanation.lines.map(({ operation, text }) => {
        const fields: unknown = JSON.parse(formatOperation(operation));
        return { text, operation: fields };
      });
      return {
        result: 'violation',
        operations,
        keys,
        reason: explanation.reason,
        explanation: explanationSteps,
      };
    }
    default:
      return unreachable(result);
  }
}

function formatResult(result: CheckResult, history: readonly Operation[]): readonly string[] {
  const countText = formatCount(history.length, 'operation');
  switch (result.kind) {
    case 'linearizable':
      return [`Linearizable: ${countText}${formatOutcomes(history)}`];
    case 'undecided': {
      const steps = result.steps.toLocaleString('en');
      return [
        `Undecided after ${steps} steps: ${formatKeys(result.keys)}`,
        'The other keys have no violation. For a verdict, use fewer concurrent clients on each key, or a larger --budget-ms',
      ];
    }
    case 'violation': {
      const { explanation, keys } = result;
      if (explanation.lines.length === 0) return [`Not linearizable: ${formatKeys(keys)}`, explanation.reason];
      const shownLines = formatExplanation(explanation.lines.slice(0, EXPLANATION_LINES_MAX), history);
      const omittedCount = explanation.lines.length - EXPLANATION_LINES_MAX;
      return [
        `Not linearizable: ${formatKeys(keys)}. Of ${countText}, these show the violation:`,
        ...shownLines,
        ...(omittedCount > 0 ? [`… and ${omittedCount} more`] : []),
        explanation.reason,
      ];
    }
    default:
      return unreachable(result);
  }
}

function formatOutcomes(history: readonly Operation[]): string {
  const unknownCount = history.filter(({ outcome }) => outcome === 'unknown').length;
  const failedCount = history.filter(({ outcome }) => outcome === 'fail').length;
  return unknownCount + failedCount === 0
    ? ''
    : `, of which ${failedCount} failed and ${unknownCount} had an unknown outcome`;
}

function formatKeys(keys: readonly string[]): string {
  const shownKeys = keys.slice(0, KEYS_SHOWN_MAX).map((key) => JSON.stringify(key.slice(0, 80)));
  const omittedText = keys.length > shownKeys.length ? ` and ${keys.length - shownKeys.length} more` : '';
  return `${keys.length === 1 ? 'key' : 'keys'} ${shownKeys.join(', ')}${omittedText}`;
}

/**
 * Formats rows such as `#1 0.000 ms to 1.500 ms process 3 set "k" to "a"`. Times count from the start of the history.
 */
function formatExplanation(lines: readonly ExplanationLine[], history: readonly Operation[]): readonly string[] {
  let historyStart = history[0]?.start ?? 0n;
  for (const { start } of history) if (start < historyStart) historyStart = start;
  const formatTime = (time: bigint): string => `${(Number(time - historyStart) / 1e6).toFixed(3)} ms`;
  const rows = lines.map(({ operation: { start, end, process }, text }, index) => [
    `#${index + 1}`,
    `${formatTime(start)} ${end === undefined ? 'without an end' : `to ${formatTime(end)}`}`,
    `process ${process}`,
    text,
  ]);
  return formatTable(rows).map((line) => `  ${line}`);
}
