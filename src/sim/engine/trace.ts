/** Formats the events of a run as lines of text. */
import { decodeUtf8Lossy } from '../../lib/bytes.ts';
import { ENVELOPES } from '../../net/codec.ts';
import type { ActResult } from './host.ts';

/** Longer values are shown by their length only. */
const SHOWN_MAX = 40;

export function traceLine(atMs: number, who: string, what: string): string {
  return `${atMs.toFixed(3).padStart(10)}  ${who.padEnd(6)} ${what}`;
}

/** Describes the events, the new state of the log, and the replies of a turn or a start. */
export function resultTexts(result: ActResult): readonly string[] {
  const answers = result.replies.map(({ id, reply }) => `answers #${id}: ${inWords(reply)}`);
  if (result.kind === 'down') return [...answers, `is down: ${result.reason}`];
  const { events, seen } = result;
  const { role, term, commit, last } = seen.raft;
  const log = `${role} of term ${term} has its log up to ${last.index}@${last.term}, committed ${commit}`;
  const isChanged = seen.cutAfter !== undefined || seen.appended.length > 0;
  return [...events.map(({ text }) => text), ...(isChanged ? [log] : []), ...answers];
}

/** Formats all messages of a frame on one line. */
export function frameText(bytes: Uint8Array): string {
  const texts = ENVELOPES.decode(bytes).map((envelope) => {
    if (envelope.kind !== 'raft') return inWords(envelope);
    const { from: _from, to: _to, ...rest } = envelope.message;
    return inWords(rest);
  });
  return texts.join('; ');
}

/** Formats a message as its kind, followed by the names and values of its fields. */
export function inWords(message: { readonly kind: string }): string {
  const words: string[] = [];
  for (const [name, value] of Object.entries(message))
    words.push(name === 'kind' ? message.kind : `${name} ${shown(value)}`);
  return words.join(' ');
}

function shown(value: unknown): string {
  if (value instanceof Uint8Array)
    return value.length > SHOWN_MAX ? `${value.length} bytes` : decodeUtf8Lossy(value);
  if (Array.isArray(value)) return `[${value.length}]`;
  if (typeof value !== 'object' || value === null) return String(value);
  if ('index' in value && 'term' in value) return `${String(value.index)}@${String(value.term)}`;
  if ('kind' in value && typeof value.kind === 'string')
    return `(${inWords({ ...value, kind: value.kind })})`;
  return `{${Object.entries(value)
    .map(([name, of]) => `${name} ${shown(of)}`)
    .join(', ')}}`;
}
