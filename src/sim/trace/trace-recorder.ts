/**
 * Records the trace of one run of a simulated cluster, and checks its safety properties. Recording does not affect the
 * run.
 */

import type { LinkView } from '../../cluster/view.ts';
import type { Request } from '../../net/protocol.ts';
import type { InProcessHost } from '../engine/in-process-host.ts';
import type { ClientResponse, Scheduler } from '../engine/scheduler.ts';
import { SafetyChecker, findEntry } from './safety.ts';
import { thinTrace } from './thinning.ts';
import { ClientTracer } from './trace-clients.ts';
import { ServerTracer } from './trace-servers.ts';
import { MessageTracer } from './trace-traffic.ts';
import type { Frame, TraceEvent, SafetyProperty, Trace, Violation } from './trace.ts';

/**
 * The maximum number of recent frames, which is enough for about a minute of heartbeats between five servers. A trace
 * keeps at most as many again of its older frames.
 */
export const FRAMES_MAX = 10_000;
/**
 * The limit on the product of the frame count and the length of the longest log. It bounds memory use, because each
 * frame that changes a log holds a copy of that log. The older frames get a quarter of it in addition.
 */
const FRAMES_TIMES_ENTRIES_MAX = 10_000_000;
/** The frames that lead up to a violation are never dropped, so that it can still be explained. */
const FRAMES_BEFORE_VIOLATION = 500;

/** An action that appears in the trace as an event. Other actions show only in the state that they leave. */
type TracedAction =
  | { readonly kind: 'command'; readonly text: string }
  | { readonly kind: 'request'; readonly id: number; readonly node: number; readonly request: Request };

export class TraceRecorder {
  readonly #scheduler: Scheduler;
  readonly #listFaultyLinks: () => readonly LinkView[];
  readonly #servers: ServerTracer;
  readonly #traffic: MessageTracer;
  readonly #clients: ClientTracer;
  readonly #checker: SafetyChecker = new SafetyChecker();
  /** The first violation of each property, oldest first. */
  #violations: readonly Violation[] = [];
  #frames: Frame[] = [];
  /** The index of the first recent frame. The frames before it have been thinned out. */
  #recentIndex = 0;
  /** An immutable copy of the frames for readers. It is reset to undefined when a frame is added. */
  #publishedTrace: Trace | undefined;
  #links: Frame['links'] = [];
  #lastRecordedStep = 0;

  constructor(
    scheduler: Scheduler,
    host: InProcessHost,
    { electionMsMin, hasJointConsensus }: { electionMsMin: number; hasJointConsensus: boolean },
    listFaultyLinks: () => readonly LinkView[],
  ) {
    this.#scheduler = scheduler;
    this.#listFaultyLinks = listFaultyLinks;
    this.#servers = new ServerTracer(scheduler, host, electionMsMin, hasJointConsensus);
    this.#traffic = new MessageTracer(scheduler, host, hasJointConsensus);
    this.#clients = new ClientTracer({ nowMs: () => scheduler.nowMs });
  }

  /** See `TimeControl.trace`. */
  get trace(): Trace {
    this.#publishedTrace ??= [...this.#frames];
    return this.#publishedTrace;
  }

  /** See `TimeControl.violation`. */
  findViolation(property?: SafetyProperty): Violation | undefined {
    return this.#violations.find((violation) => property === undefined || violation.property === property);
  }

  /** Records the effects of an action that has just been executed. */
  recordAction(action: TracedAction | undefined): void {
    const links = this.#listFaultyLinks().map(({ from, to, blocked, loss }) => {
      if (blocked) return { from, to, fault: 'cut' } as const;
      return { from, to, fault: loss > 0 ? 'lossy' : 'slow' } as const;
    });
    if (JSON.stringify(links) !== JSON.stringify(this.#links)) this.#links = links;
    let event: TraceEvent | undefined;
    if (action?.kind === 'command') event = { kind: 'command', text: action.text };
    if (action?.kind === 'request') event = this.#clients.recordRequest(action.id, action.node, action.request);
    this.#record('action', event);
  }

  /** Records the response to a request, when it reaches its client. */
  recordResponse(id: number, clientResponse: ClientResponse): void {
    const response = this.#clients.recordResponse(id, clientResponse, (serverId, index) => {
      const server = this.#frames.at(-1)?.servers.find((each) => each.id === serverId);
      return server && findEntry(server, index);
    });
    if (response?.kind !== 'response') return;
    this.#record('step', response);
    const violation = response.outcome === 'unknown' ? undefined : this.#clients.findViolation();
    if (violation === undefined) return;
    const frameIndex = this.#frames.length - 1;
    this.#addViolation({
      property: 'Linearizability',
      frameIndex,
      servers: [response.server],
      entry: undefined,
      ...violation,
    });
  }

  /**
   * Records a step of the scheduler if it has changed anything.
   *
   * @param serverId the server that took a turn in this step, if any
   */
  recordStep(serverId?: number): void {
    this.#record(serverId ?? 'step', undefined);
    this.#lastRecordedStep = this.#scheduler.stepCount;
  }

  /**
   * Called after every step of the scheduler. It records the step unless {@link recordStep} has already done so. This
   * covers steps in which no server took a turn, such as the loss of a message.
   */
  finishStep(): void {
    if (this.#lastRecordedStep !== this.#scheduler.stepCount) this.recordStep();
  }

  /**
   * Adds a frame unless nothing has changed.
   *
   * @param cause the id of the server that took a turn, `action` for an external input, or `step` for any other step of
   *   the scheduler
   */
  #record(cause: number | 'action' | 'step', event: TraceEvent | undefined): void {
    const { nodes, nowMs } = this.#scheduler;
    const { pending, received, sent } = this.#traffic.collectTraffic(typeof cause === 'number' ? cause : 0);
    const servers = this.#servers.readStates(received);
    const lastFrame = this.#frames.at(-1);
    // The first frame shows the cluster once all of its servers have started.
    if (lastFrame === undefined && this.#scheduler.stepCount === 0 && nodes.some(({ isUp }) => !isUp)) return;

    const frame: Frame = {
      atMs: nowMs,
      servers: reuseIfEqual(lastFrame?.servers, servers),
      links: this.#links,
      pending: reuseIfEqual(lastFrame?.pending, pending),
      received,
      sent,
      events: event === undefined ? [] : [event],
    };

    const hasEvents = received.length + sent.length + frame.events.length > 0;
    const hasSameState =
      lastFrame !== undefined && frame.servers === lastFrame.servers && frame.links === lastFrame.links;
    if (hasSameState && !hasEvents) {
      // The arrival of a message in the receiver's inbox gets no frame of its own, because the receiver processes it in
      // the next step. The loss of a message does get a frame.
      const isArrival =
        cause !== 'action' && nodes.some((node) => node.inboxFrames.length > 0 && node.pausedUntilMs <= nowMs);
      const changedMessages = pending.filter((each) => !lastFrame.pending.includes(each));
      if (changedMessages.every(({ status }) => isArrival && status !== 'lost')) return;
    }

    this.#frames.push(frame);
    this.#publishedTrace = undefined;
    for (const violation of this.#checker.check(frame, this.#frames.length - 1)) this.#addViolation(violation);

    const entryCount = Math.max(1, ...servers.map(({ log }) => log.length));
    const framesMax = Math.min(FRAMES_MAX, FRAMES_TIMES_ENTRIES_MAX / entryCount);
    if (this.#frames.length - this.#recentIndex > framesMax) {
      const oldFramesMax = Math.min(FRAMES_MAX, FRAMES_TIMES_ENTRIES_MAX / entryCount / 4);
      this.#dropOldFrames(Math.ceil(0.75 * framesMax), Math.ceil(oldFramesMax));
    }
  }

  #addViolation(violation: Violation): void {
    if (this.findViolation(violation.property) === undefined) this.#violations = [...this.#violations, violation];
  }

  /** Keeps the newest `recentCount` frames, and up to `framesMax` older ones. */
  #dropOldFrames(recentCount: number, framesMax: number): void {
    const isPinned = (i: number): boolean =>
      this.#violations.some(({ frameIndex }) => i <= frameIndex && i > frameIndex - FRAMES_BEFORE_VIOLATION);
    const keptFrames = thinTrace(this.#frames, { recentIndex: this.#frames.length - recentCount, framesMax, isPinned });

    this.#violations = this.#violations.map((violation) => ({
      ...violation,
      frameIndex: [...keptFrames.keys()].indexOf(violation.frameIndex),
    }));
    this.#frames = [...keptFrames.values()];
    this.#recentIndex = this.#frames.length - recentCount;
  }
}

function reuseIfEqual<T>(previous: readonly T[] | undefined, list: readonly T[]): readonly T[] {
  return previous?.length === list.length && previous.every((item, i) => item === list[i]) ? previous : list;
}
