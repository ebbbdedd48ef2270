/** Formats the lines of a report, and the logs and messages in them. Any text may come from the student's code. */

import { clip, makePrintable, measureWidth } from '../../dashboard/terminal/text.ts';
import { parseJson } from '../../lib/validate.ts';
import type { FailureStep, NodeState, SentMessage, Stage } from '../protocol.ts';
import { formatEntries, formatEntry } from '../search/safety.ts';

/** A line of a report. `style` sets the colour of `text`. `margin` is a prefix that is never coloured or wrapped. */
export interface Line {
  readonly margin?: string;
  readonly text: string;
  readonly style?: 'passed' | 'failed' | 'heading' | 'cause' | 'change' | 'faint' | undefined;
}

const PARAGRAPH_CHARACTERS_MAX = 1000;
const MESSAGE_COLUMNS_MAX = 200;
const LIST_ITEMS_MAX = 12;

/**
 * Makes a line safe for a terminal, and breaks it at spaces to fit `width` columns. A no-break space holds two words
 * together.
 *
 * @param hangingMargin the margin of the lines after the first
 */
export function wrapLine(
  { margin = '', text, style }: Line,
  width: number,
  hangingMargin: string = ' '.repeat(margin.length),
): readonly Line[] {
  const availableColumns = width - Math.max(margin.length, hangingMargin.length);
  const lines: string[] = [];
  for (const word of clip(text, PARAGRAPH_CHARACTERS_MAX).split(/[ \n]/)) {
    const printable = makePrintable(word.replaceAll('\u00a0', ' '));
    const last = lines.at(-1);
    if (last !== undefined && measureWidth(`${last} ${printable}`) <= availableColumns) {
      lines[lines.length - 1] = `${last} ${printable}`;
    } else {
      lines.push(...splitWord(printable, availableColumns));
    }
  }
  return lines.map((each, i) => ({ margin: i === 0 ? margin : hangingMargin, text: each.trimEnd(), style }));
}

/** Splits a word that is longer than a line, such as a printed JSON string, into pieces that fit. */
function splitWord(word: string, availableColumns: number): readonly string[] {
  const pieces: string[] = [];
  let piece = '';
  for (const character of word) {
    if (measureWidth(piece + character) > availableColumns) {
      pieces.push(piece);
      piece = '';
    }
    piece += character;
  }
  return [...pieces, piece];
}

/** Describes a crash, with the point in the node's last step at which it came. */
export function describeCrash({ isTorn, cutAfter }: FailureStep['input'] & { kind: 'restart' }): string {
  if (cutAfter !== undefined) return `crashes within the previous step, right after ${cutAfter}, and restarts`;
  return `crashes ${isTorn ? 'after its last send() and before the persist() that follows, ' : ''}and restarts`;
}

/** Formats a log as `[a¹ b²]`. The middle of a long log is omitted. */
export function formatLog(state: Pick<NodeState, 'log' | 'snapshot'>): string {
  return formatList(formatEntries(state));
}

/** Describes what a step does with the state machine, in order, such as `applies a b` and `answers read 1`. */
export function describeStateMachineCalls({
  applied,
  stateMachineCalls,
}: Pick<FailureStep, 'applied' | 'stateMachineCalls'>): readonly string[] {
  if (stateMachineCalls === undefined) return applied.length > 0 ? [`applies ${applied.join(' ')}`] : [];
  return stateMachineCalls.flatMap((call) => {
    if (call.kind === 'restore') return `restores "${call.data}"`;
    if (call.kind === 'answer') return `answers read ${call.id}`;
    return call.command === null ? [] : `applies ${call.command}`;
  });
}

/** Returns the heading of the rules to reread. The rules of the required stages are all in Figure 2. */
export function getRereadTitle(stage: Stage): string {
  return stage <= 4 ? 'Reread in Figure 2' : 'Reread (in Figure 2, unless another place is named)';
}

function formatList(items: readonly string[]): string {
  const half = LIST_ITEMS_MAX / 2;
  const shownItems = items.length > LIST_ITEMS_MAX ? [...items.slice(0, half), '…', ...items.slice(-half)] : items;
  return `[${shownItems.join(' ')}]`;
}

/** Formats a message as its type followed by its other fields, such as `RequestVoteReply term=1 voteGranted=true`. */
export function formatMessage({ type, json }: Pick<SentMessage, 'type' | 'json'>): string {
  // A long message may have been cut short.
  const parsed = parseJson(json);
  const message = parsed === undefined ? json : parsed;
  const fields = typeof message === 'object' && message !== null ? message : { value: message };
  const otherFields = Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== type));
  return clip(`${type} ${formatFields(otherFields, 0)}`.trim(), MESSAGE_COLUMNS_MAX);
}

function formatFields(fields: object, depth: number): string {
  return Object.entries(fields)
    .map(([key, value]) => `${key}=${formatValue(value, depth + 1)}`)
    .join(' ');
}

/** Formats the value of a message field. `depth` is its nesting depth in the message. */
export function formatValue(value: unknown, depth: number): string {
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  if (depth > 4) return '…';
  if (Array.isArray(value)) return formatList(value.map((item) => formatValue(item, depth + 1)));
  // Go begins the names of fields with a capital letter, and its no-op is an empty string.
  const { term, Term = term, command, Command = command }: Readonly<Record<string, unknown>> = { ...value };
  const isEntry = typeof Term === 'number' && (typeof Command === 'string' || Command === null);
  if (isEntry) return formatEntry({ term: Term, command: Command || null });
  return `{${formatFields(value, depth)}}`;
}
