/** Finds the message that a lesson is about, so that playback can stop there and show the checks of its receiver. */

import { at } from '../../lib/assert.ts';
import { findTerm } from '../../sim/trace/safety.ts';
import type { DeliveryPreview, Message, ServerState, Trace } from '../../sim/trace/trace.ts';
import { previewDelivery, type RaftVariant } from './delivery-preview.ts';
import type { LessonSetup } from './lesson.ts';

/**
 * A message that has arrived, the state of its receiver before and after that step, and the kind of reply that it got.
 */
interface Delivery extends Message, DeliveryPreview {
  readonly before: ServerState;
  readonly after: ServerState;
  readonly replyKind: Message['kind'] | undefined;
}

/** Maps each event that a `# stop` header can name to a test of whether a delivery is that event. */
export const STOP_EVENTS: Readonly<Record<string, (delivery: Delivery) => boolean>> = {
  'granted vote': ({ name, replyKind }) => name === 'RequestVote' && replyKind === 'accepted',
  'refused vote': ({ name, replyKind }) => name === 'RequestVote' && replyKind !== 'accepted',
  heartbeat: ({ name }) => name === 'Heartbeat',
  'rejected AppendEntries': ({ name, term, before, replyKind }) =>
    name === 'AppendEntries' && term >= before.currentTerm && replyKind === 'rejected',
  'rejection reply': ({ effect }) => effect === 'retry',
  overwrite: ({ name, before, after }) =>
    name === 'AppendEntries' && before.log.some(({ index, term }) => findTerm(after, index) !== term),
  commit: ({ before, after }) => after.commitIndex > before.commitIndex,
  'step down': ({ term, before }) => before.role === 'leader' && term > before.currentTerm,
  InstallSnapshot: ({ effect }) => effect === 'installSnapshot',
  'skipped check': ({ checks }) => checks.some(({ isRuleOff }) => isRuleOff === true),
};

/** Playback stops this long before the message arrives, so that the student can still act on the message. */
const LEAD_MS = 0.01;
/** The times of a replay differ from those of its run by less than this. */
const ROUNDING_MS = 1e-6;

/** The moment just before a message arrives, and the lesson text that says what its receiver will do. */
export interface MessageStop {
  readonly event: string;
  readonly message: Message;
  readonly atMs: number;
  /** The time of the frame in which the message has arrived. */
  readonly arrivalMs: number;
  readonly text: string;
}

/**
 * Finds the stop at which a view of `atMs` stands. The time of a command does not count, because the markers of the
 * timeline lead there too.
 */
export function findStopAt(trace: Trace, atMs: number, lesson: LessonSetup): MessageStop | undefined {
  const isNow = (moment: { readonly atMs: number }): boolean => Math.abs(moment.atMs - atMs) < ROUNDING_MS;
  const isAtCommand = trace.some((frame) => isNow(frame) && frame.events[0]?.kind === 'command');
  const stop = findMessageStop(trace, atMs + ROUNDING_MS, lesson.stopEvents ?? [], lesson);
  return stop !== undefined && isNow(stop) && !isAtCommand ? stop : undefined;
}

/** Finds the first message that has arrived after `afterMs` and has caused one of `events`. */
export function findMessageStop(
  trace: Trace,
  afterMs: number,
  events: readonly string[],
  variant: RaftVariant,
): MessageStop | undefined {
  const firstFrameIndex = Math.max(1, trace.findLastIndex(({ atMs }) => atMs <= afterMs) + 1);
  for (let i = firstFrameIndex; i < trace.length; i++) {
    const previousFrame = at(trace, i - 1);
    const frame = at(trace, i);
    for (const message of frame.received) {
      const [before, after] = [previousFrame, frame].map(({ servers }) => servers.find(({ id }) => id === message.to));
      // The preview cannot foresee a handshake that arrives together with the message.
      const { lacksHandshake } = previousFrame.pending.find((each) => each.message.id === message.id) ?? {};
      if (before === undefined || after === undefined || lacksHandshake === true) continue;

      const preview = previewDelivery(message, previousFrame, variant);
      const replyKind = frame.sent.find(({ to, rpc }) => to === message.from && rpc === message.rpc)?.kind;
      const event = events.find((each) => STOP_EVENTS[each]?.({ ...message, ...preview, before, after, replyKind }));
      if (event === undefined) continue;

      const failedCheck = preview.checks.findLast(({ isMet }) => !isMet);
      const text = `The selected **${message.name}** from n${message.from} is about to arrive. ${preview.summary}.`;
      const atMs = Math.max(previousFrame.atMs, (message.dueMs ?? 0) - LEAD_MS);
      const reason = failedCheck ? `${failedCheck.text}. ` : '';
      return { event, message, atMs, arrivalMs: frame.atMs, text: `${text} ${reason}Run to see it.` };
    }
  }
  return undefined;
}
