/**
 * The messages that wait in front of a node while the demo is paused. They wait at the receiver, because only the
 * receiver knows whether a heartbeat would change its term, and because a message to a node that is down needs no step.
 */

import type { Random } from '../../lib/random.ts';
import type { LinkFaultTable } from '../../net/faults/faults.ts';
import type { Envelope } from '../../net/protocol.ts';
import type { RecordedMessage } from '../arrivals.ts';
import type { SharedClock } from '../shared-clock.ts';
import { type MessageRecorder, hasRow, mustWait, outlineMessage } from './message-recorder.ts';

/**
 * Further messages are dropped, as any network may do. A leader has at most half as many under way to one follower, so
 * only another program's flood of writes can fill the queue.
 */
const WAITING_MAX = 512;

interface WaitingMessage {
  readonly envelope: Envelope;
  readonly outline: RecordedMessage;
  readonly isDrawn: boolean;
  /** The `stepCount` of the clock, and the loss rate of the link, when the message began to wait. */
  readonly stepCount: number;
  readonly loss: number;
}

interface WaitingOptions {
  readonly self: number;
  readonly clock: SharedClock;
  readonly recorder: MessageRecorder;
  readonly links: LinkFaultTable;
  readonly random: Random;
  readonly getTerm: () => number;
  readonly deliver: (from: number, envelopes: readonly Envelope[]) => void;
}

export class WaitingMessages {
  readonly #options: WaitingOptions;
  #messages: readonly WaitingMessage[] = [];

  constructor(options: WaitingOptions) {
    this.#options = options;
  }

  get count(): number {
    return this.#messages.length;
  }

  /** In a pause, keeps the envelopes that must wait, and stops the clock for them. Returns the other envelopes. */
  hold(from: number, envelopes: readonly Envelope[]): readonly Envelope[] {
    const { self, clock, recorder, links, getTerm } = this.#options;
    if (clock.state === 'running') {
      // The thread may not have been told yet that the pause is over, and new messages must not overtake old ones.
      this.release();
      return envelopes;
    }

    const term = getTerm();
    const heldEnvelopes = envelopes.filter((envelope) => mustWait(envelope, term));
    if (heldEnvelopes.length === 0) return envelopes;
    clock.stopAdvancing();

    const newMessages = heldEnvelopes.slice(0, WAITING_MAX - this.count).map((envelope) => ({
      envelope,
      outline: outlineMessage({ from, to: self, hasWaited: true }, envelope),
      isDrawn: hasRow(envelope, term),
      stepCount: clock.stepCount,
      loss: links.getLoss(from, self),
    }));
    recorder.countSkipped(heldEnvelopes.length - newMessages.length);
    this.#replace([...this.#messages, ...newMessages]);
    return envelopes.filter((envelope) => !heldEnvelopes.some((held) => held === envelope));
  }

  /** Delivers the messages that have waited since before the latest step, or all of them if the cluster runs. */
  release(): void {
    if (this.count === 0) return;
    const { clock, deliver } = this.#options;
    const stepCount = clock.state === 'running' ? Infinity : clock.stepCount;
    const dueMessages = this.#messages.filter((message) => message.stepCount < stepCount);
    const arrivingMessages = dueMessages.filter((message) => !this.#isLost(message));

    const outlines = dueMessages
      .filter(({ isDrawn }) => isDrawn)
      .map((message): RecordedMessage =>
        arrivingMessages.includes(message) ? message.outline : { ...message.outline, isLost: true },
      );
    this.#replace(this.#messages.slice(dueMessages.length), outlines);
    for (const { outline, envelope } of arrivingMessages) deliver(outline.from, [envelope]);
  }

  /** Forgets the messages of a peer that has crashed, because they end with its connection. */
  dropFrom(peer: number): void {
    if (this.count > 0) this.#replace(this.#messages.filter(({ outline }) => outline.from !== peer));
  }

  /** The sender has applied the faults that the link had then. Those that were injected since then apply now. */
  #isLost({ outline: { from, to }, loss }: WaitingMessage): boolean {
    const { links, random } = this.#options;
    if (links.getLoss(from, to) === loss) return links.isBlocked(from, to);
    return links.sampleDelayMs(from, to, random) === Infinity;
  }

  #replace(messages: readonly WaitingMessage[], releasedMessages: readonly RecordedMessage[] = []): void {
    const { recorder, getTerm } = this.#options;
    this.#messages = messages;
    const waitingMessages = messages.filter(({ isDrawn }) => isDrawn).map(({ outline }) => outline);
    recorder.recordWaiting(waitingMessages, releasedMessages, getTerm());
  }
}
