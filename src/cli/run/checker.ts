/**
 * The child process in which `oxide-kv check` searches. V8 aborts a process whose heap is full, and no estimate can
 * tell whether a history will fill it. The child reads the history from standard input, and sends its verdict.
 */

import { computeHeapQuota } from '../../cluster/thread/heap-quota.ts';
import { unreachable } from '../../lib/assert.ts';
import { formatTable, formatCount } from '../../lib/units.ts';
import { checkHistory, SEARCH_STEPS_MAX, type CheckResult } from '../../sim/linearizability/check.ts';
import type { ExplanationLine } from '../../sim/linearizability/explanation.ts';
import {
  formatOperation,
  HistoryError,
  HistoryReader,
  listSteps,
  type Operation,
} from '../../sim/linearizability/history.ts';

const EXPLANATION_LINES_MAX = 40;
const KEYS_SHOWN_MAX = 8;
/** The progress of the search is sent at most this often, because a history can have a million keys. */
const PROGRESS_MESSAGES_MAX = 1000;
const EMPTY_TEXT = 'Cannot check history: it has no operation on any key. Has its recording failed?';

export interface Verdict {
  readonly kind: CheckResult['kind'];
  readonly json: object;
  readonly lines: readonly string[];
}

export type CheckerMessage =
  | Verdict
  | { readonly kind: 'malformed'; readonly problem: string }
  | { readonly kind: 'progress'; readonly readCount: number; readonly text: string };

/** Infinity as `budgetMs` means no time limit. */
export async function runChecker(budgetMs: number, parentPid: number): Promise<void> {
  // The parent decides whether a signal to the whole job ends the check. Under `nohup`, a hangup does not.
  for (const signal of ['SIGHUP', 'SIGUSR2']) process.on(signal, () => undefined);
  // This listener also keeps the process alive until the parent has the verdict, and kills it.
  process.on('disconnect', () => process.exit());
  try {
    send(await checkInput(budgetMs, parentPid));
  } catch (error) {
    if (!(error instanceof HistoryError)) throw error;
    send({ kind: 'malformed', problem: error.message });
  }
}

async function checkInput(budgetMs: number, parentPid: number): Promise<CheckerMessage> {
  const deadlineMs = performance.now() + budgetMs;
  const reader = new HistoryReader();
  const sendProgress = (text: string): void => send({ kind: 'progress', readCount: reader.operationCount, text });
  for await (const chunk of process.stdin) {
    reader.push(chunk);
    sendProgress(`Read ${reader.operationCount} operations`);
  }

  const history = reader.finish();
  if (history.every(({ action }) => listSteps(action).length === 0)) return { kind: 'malformed', problem: EMPTY_TEXT };

  let reportedCount = 0;
  const result = checkHistory(history, {
    stepsMax: budgetMs === Infinity ? SEARCH_STEPS_MAX : Number.MAX_SAFE_INTEGER,
    // A parent that is killed cannot end its child.
    shouldStop: () => performance.now() > deadlineMs || process.ppid !== parentPid,
    // The quota of a store is half of the heap that the code leaves.
    cacheBytesMax: computeHeapQuota(1) / 2,
    onProgress(checkedCount) {
      if (checkedCount < reportedCount + history.length / PROGRESS_MESSAGES_MAX) return;
      reportedCount = checkedCount;
      sendProgress(`Checked ${checkedCount} of ${history.length} operations`);
    },
  });
  return { kind: result.kind, json: convertResultToJson(result, history), lines: formatResult(result, history) };
}

function send(message: CheckerMessage): void {
  process.send?.(message);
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
