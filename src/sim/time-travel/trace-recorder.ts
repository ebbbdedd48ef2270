/** Records the trace of one run of a simulated cluster, and checks its safety properties. It only reads, so the run stays the same. */
import type { LinkView } from '../../cluster/view.ts';
import type { InProcessHost } from '../engine/in-process-host.ts';
import type { ClientResponse, Scheduler } from '../engine/scheduler.ts';
import type { VirtualAction } from './api.ts';
import { SafetyChecker, findEntry } from './safety.ts';
import { TraceClients } from './trace-clients.ts';
import { TraceServers } from './trace-servers.ts';
import { TraceTraffic } from './trace-traffic.ts';
import type { Frame, Occurrence, SafetyProperty, Trace, Violation } from './trace.ts';

/** The maximum number of frames in a trace, which is enough for about a minute of heartbeats between five servers. */
export const FRAMES_MAX = 10_000;
/** Each change of a log copies its list of entries, so a run with long logs keeps fewer frames. */
const FRAMES_TIMES_ENTRIES_MAX = 10_000_000;
/** The frames that lead up to a violation are never dropped, so that it can still be explained. */
const FRAMES_BEFORE_VIOLATION = 500;

export class TraceRecorder {
  readonly #scheduler: Scheduler;
  readonly #listFaultyLinks: () => readonly LinkView[];
  readonly #servers: TraceServers;
  readonly #traffic: TraceTraffic;
  readonly #clients: TraceClients;
  readonly #checker: SafetyChecker = new SafetyChecker();
  /** The first violation of each property, oldest first. */
  #violations: readonly Violation[] = [];
  #frames: Frame[] = [];
  /** A copy of the frames for readers, which never changes. It is undefined when it is out of date. */
  #publishedTrace: Trace | undefined;
  #links: Frame['links'] = [];
  #recordedStep = 0;

  constructor(scheduler: Scheduler, host: InProcessHost, listFaultyLinks: () => readonly LinkView[]) {
    this.#scheduler = scheduler;
    this.#listFaultyLinks = listFaultyLinks;
    this.#servers = new TraceServers(scheduler, host);
    this.#traffic = new TraceTraffic(scheduler, host);
    this.#clients = new TraceClients({ nowMs: () => scheduler.nowMs });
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
  recordAction(action: VirtualAction): void {
    const links = this.#listFaultyLinks().map(({ from, to, blocked, loss }) => {
      return { from, to, fault: blocked ? 'cut' : loss > 0 ? 'lossy' : 'slow' } as const;
    });
    if (JSON.stringify(links) !== JSON.stringify(this.#links)) this.#links = links;
    let occurrence: Occurrence | undefined;
    if (action.kind === 'command') occurrence = { kind: 'command', text: action.text };
    if (action.kind === 'request') occurrence = this.#clients.begin(action.id, action.node, action.request);
    this.#record('act', occurrence);
  }

  /** Records the response to a request, when it reaches its client. */
  recordResponse(id: number, clientResponse: ClientResponse): void {
    const response = this.#clients.end(id, clientResponse, (serverId, index) => {
      const server = this.#frames.at(-1)?.servers.find((each) => each.id === serverId);
      return server && findEntry(server, index);
    });
    if (response?.kind !== 'response') return;
    this.#record('step', response);
    const found = response.outcome === 'unknown' ? undefined : this.#clients.findViolation();
    if (found === undefined) return;
    const frameIndex = this.#frames.length - 1;
    this.#report({
      property: 'Linearizability',
      frameIndex,
      servers: [response.server],
      entry: undefined,
      ...found,
    });
  }

  /**
   * Records a step of the scheduler if it has changed anything.
   *
   * @param actor the server that has taken a turn, if any
   */
  recordStep(actor?: number): void {
    this.#record(actor ?? 'step', undefined);
    this.#recordedStep = this.#scheduler.steps;
  }

  /** Records a step in which no server took a turn, such as the loss of a message. */
  finishStep(): void {
    if (this.#recordedStep !== this.#scheduler.steps) this.recordStep();
  }

  #record(cause: number | 'act' | 'step', occurrence: Occurrence | undefined): void {
    const { nodes, nowMs } = this.#scheduler;
    const { pending, received, sent } = this.#traffic.follow(typeof cause === 'number' ? cause : 0);
    const servers = this.#servers.read(received);
    const last = this.#frames.at(-1);
    // The first frame shows the cluster once all of its servers have started.
    if (last === undefined && this.#scheduler.steps === 0 && nodes.some(({ isUp }) => !isUp)) return;
    const frame: Frame = {
      atMs: nowMs,
      servers: keepIfSame(last?.servers, servers),
      links: this.#links,
      pending: keepIfSame(last?.pending, pending),
      received,
      sent,
      occurrences: occurrence === undefined ? [] : [occurrence],
    };
    const hasEvents = received.length + sent.length + frame.occurrences.length > 0;
    if (last !== undefined && !hasEvents && frame.servers === last.servers && frame.links === last.links) {
      // The arrival of a message gets no frame of its own, because the receiver's turn follows at once. The loss of a message
      // gets one.
      const isArrival =
        cause !== 'act' && nodes.some((node) => node.frames.length > 0 && node.pausedUntilMs <= nowMs);
      const changedMessages = pending.filter((each) => !last.pending.includes(each));
      if (changedMessages.every(({ status }) => isArrival && status !== 'lost')) return;
    }
    this.#frames.push(frame);
    this.#publishedTrace = undefined;
    for (const violation of this.#checker.check(frame, this.#frames.length - 1)) this.#report(violation);
    const entryCount = Math.max(1, ...servers.map(({ log }) => log.length));
    const framesMax = Math.min(FRAMES_MAX, FRAMES_TIMES_ENTRIES_MAX / entryCount);
    if (this.#frames.length > framesMax + this.#violations.length * FRAMES_BEFORE_VIOLATION)
      this.#keepNewest(0.75 * framesMax);
  }

  #report(violation: Violation): void {
    if (this.findViolation(violation.property) === undefined)
      this.#violations = [...this.#violations, violation];
  }

  #keepNewest(count: number): void {
    const all = this.#frames;
    const isKept = (i: number): boolean =>
      i >= all.length - count ||
      this.#violations.some(({ frameIndex }) => i <= frameIndex && i > frameIndex - FRAMES_BEFORE_VIOLATION);
    const keptFrames = all.filter((_, i) => isKept(i));
    this.#violations = this.#violations.map((violation) => ({
      ...violation,
      frameIndex: keptFrames.findIndex((frame) => frame === all[violation.frameIndex]),
    }));
    this.#frames = keptFrames;
  }
}

function keepIfSame<T>(before: readonly T[] | undefined, list: readonly T[]): readonly T[] {
  return before?.length === list.length && before.every((item, i) => item === list[i]) ? before : list;
}
