/** Says where the servers have just done something else than the paper does. A note lasts until the next move. */

import { parseCommand } from '../../../script/commands.ts';
import { isSentForClient } from '../../../sim/trace/trace-messages.ts';
import type { Frame, Trace, TraceEvent } from '../../../sim/trace/trace.ts';

/** Returns the frames up to `frame`, from the latest one on that has an event of these kinds. */
function listFramesSince(trace: Trace, frame: Frame, kinds: readonly TraceEvent['kind'][]): Trace {
  const frames = trace.slice(0, trace.lastIndexOf(frame) + 1);
  return frames.slice(frames.findLastIndex(({ events }) => events.some(({ kind }) => kinds.includes(kind))));
}

/** Returns a note if a follower in `frame` has turned to the leader with the latest request. */
export function findForwardingNote(trace: Trace, frame: Frame): string | undefined {
  const frames = listFramesSince(trace, frame, ['command', 'request']);
  const [message] = frames.flatMap(({ sent }) => sent.filter(isSentForClient));
  const sender = frame.servers.find(({ id }) => id === message?.from);
  return sender?.role === 'follower' ? `n${sender.id} got a request as a follower. ${message?.note}` : undefined;
}

/** Returns a note if a leader has begun to transfer its leadership because it is to be removed. */
export function findHandoverNote(trace: Trace, frame: Frame): string | undefined {
  const messages = listFramesSince(trace, frame, ['command']).flatMap(({ sent }) => sent);
  const id = messages.findLast(({ name }) => name === 'TimeoutNow')?.from;
  if (id === undefined) return undefined;

  // Changes wait for each other, so the one that has caused the transfer need not be the latest move.
  const cause = trace
    .slice(0, trace.lastIndexOf(frame) + 1)
    .flatMap(({ events }) => events.flatMap((event) => (event.kind === 'command' ? parseCommand(event.text) : [])))
    .flatMap((parsed) => (parsed.kind !== 'error' && parsed.action.kind === 'change' ? parsed.action.change : []))
    .findLast((change) => change.kind === 'transfer' || ('node' in change && change.node === id));
  if (cause?.kind !== 'remove' && cause?.kind !== 'replace') return undefined;
  return `n${id} hands over its leadership before it is removed. In the paper, it leads until C-new is committed (§6).`;
}
