/** Logs the events and warnings of the commands that run as servers. */

import type { ClusterHandle } from '../../cluster/api.ts';
import { shouldPrintEvent } from '../../cluster/event-stream.ts';
import { computeHeapQuota } from '../../cluster/thread/heap-quota.ts';
import { type ClusterEvent, formatEvent } from '../../cluster/view.ts';
import type { Context } from '../command.ts';
import type { CliOutput } from '../io/output.ts';
import type { EventFlags } from '../options/server-options.ts';

type ClusterEventSource = Pick<ClusterHandle, 'onEvent'>;

/** The kinds of events that are printed on standard error. */
const WARNING_KINDS: ReadonlySet<string> = new Set(['disk', 'ports', 'security']);

/**
 * Prints warnings about the heap, ports, disks and security. `startedMs` has the same meaning as in
 * {@link printEvents}.
 */
export function printWarnings(source: ClusterEventSource, startedMs: number, err: CliOutput): void {
  if (computeHeapQuota(1) < 50 * 2 ** 20) err.line('Warning: a node needs a heap of 128 MiB (--max-old-space-size)');
  source.onEvent((event) => {
    if (!WARNING_KINDS.has(event.kind)) return;
    err.line(event.node === 0 ? `Warning: ${event.text}` : formatEventLine(event, startedMs));
  });
}

/** Formats a line such as `2026-01-31T12:00:00.000Z n2 candidate ⇒ leader in term 1: …`. */
function formatEventLine(event: ClusterEvent, startedMs: number): string {
  const nodePrefix = event.node === 0 ? '' : `n${event.node} `;
  return `${new Date(startedMs + event.atMs).toISOString()} ${nodePrefix}${formatEvent(event)}`;
}

/** Prints one JSON line for each event, for `--events`. */
export function printJsonEvents(source: ClusterEventSource, out: CliOutput): void {
  source.onEvent((event) => (shouldPrintEvent(event) ? out.json({ event: 'cluster', ...event }) : undefined));
}

/**
 * Logs elections, crashes and their reasons. The log goes to standard error if standard output is used for JSON.
 *
 * @param startedMs the wall-clock time at which the cluster's clock was 0
 * @returns a function that stops the logging
 */
export function printEvents(
  source: ClusterEventSource,
  startedMs: number,
  flags: EventFlags,
  context: Context,
): () => void {
  const out = flags.json ? context.err : context.out;
  return source.onEvent((event) => {
    if (event.level <= 1 && !WARNING_KINDS.has(event.kind) && shouldPrintEvent(event)) {
      out.line(formatEventLine(event, startedMs));
    }
  });
}
