/** Formats the events of a run as lines of text. */

import { decodeUtf8Lossy } from '../../lib/bytes.ts';
import { ENVELOPES_CODEC } from '../../net/codec.ts';
import type { RunResult } from './host.ts';

/** Longer values are shown by their length only. */
const SHOWN_BYTES_MAX = 40;

export function formatTraceLine(atMs: number, source: string, text: string): string {
  return `${atMs.toFixed(3).padStart(10)}  ${source.padEnd(6)} ${text}`;
}

/** Describes the events, the new state of the log, and the replies of a turn or a start. */
export function describeResult(result: RunResult): readonly string[] {
  const responses = result.replies.map(({ id, reply }) => `replies to #${id}: ${formatMessage(reply)}`);
  if (result.kind === 'down') return [...responses, `is down: ${result.reason}`];
  const { events, observation } = result;
  const { role, term, commit, last } = observation.raft;
  const log = `${role} in term ${term}, last entry ${last.index}@${last.term}, commit index ${commit}`;
  const hasLogChanged = observation.truncatedAfter !== undefined || observation.appendedEntries.length > 0;
  return [...events.map(({ text }) => text), ...(hasLogChanged ? [log] : []), ...responses];
}

/** Formats all messages of a frame on one line. */
export function formatFrame(bytes: Uint8Array): string {
  const texts = ENVELOPES_CODEC.decode(bytes).map((envelope) => {
    if (envelope.kind !== 'raft') return formatMessage(envelope);
    const { from: _from, to: _to, ...rest } = envelope.message;
    return formatMessage(rest);
  });
  return texts.join('; ');
}

/** Formats a message as its kind, followed by the names and values of its fields. */
export function formatMessage(message: { readonly kind: string }): string {
  const parts: string[] = [];
  for (const [name, value] of Object.entries(message)) {
    parts.push(name === 'kind' ? message.kind : `${name} ${formatValue(value)}`);
  }
  return parts.join(' ');
}

function formatValue(value: unknown): string {
  if (value instanceof Uint8Array) {
    return value.length > SHOWN_BYTES_MAX ? `${value.length} bytes` : decodeUtf8Lossy(value);
  }
  if (Array.isArray(value)) return `[${value.length}]`;
  if (typeof value !== 'object' || value === null) return String(value);
  if ('index' in value && 'term' in value) return `${String(value.index)}@${String(value.term)}`;
  if ('kind' in value && typeof value.kind === 'string') return `(${formatMessage({ ...value, kind: value.kind })})`;
  return `{${Object.entries(value)
    .map(([name, fieldValue]) => `${name} ${formatValue(fieldValue)}`)
    .join(', ')}}`;
}
