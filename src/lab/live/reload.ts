/**
 * Implements `:reload` and `:reset`. The saved code gets a cluster of its own, which repeats the user's moves out of
 * sight. It takes the place of the old cluster only then, so that an error in the new code costs no scene.
 */

import { isDeepStrictEqual } from 'node:util';
import type { DashboardSource, SourceOutcome } from '../../dashboard/source.ts';
import type { Controls } from '../../dashboard/state/dashboard-state.ts';
import type { Timeline } from '../../dashboard/state/timeline.ts';
import { getErrorMessage } from '../../lib/errors.ts';
import { formatCount } from '../../lib/units.ts';
import type { CodeError } from '../protocol.ts';
import type { LiveCluster } from './cluster.ts';
import { EditWatch } from './edit-watch.ts';
import type { Recording, Span } from './moves.ts';
import type { Control } from './protocol.ts';
import { LAB_CONTROLS, type LiveSource } from './source.ts';

/** Whether these moves can be made depends on the code. A fault that cannot be injected is there already. */
const CODE_DEPENDENT_KINDS: ReadonlySet<unknown> = new Set(['request', 'change', 'timeout', 'runFor']);
/** A cluster may have run on for minutes while its code was edited, so only this much after the last move is repeated. */
const TAIL_MS_MAX = 10_000;
/** A reload that takes longer names `:reset`. */
const SLOW_RELOAD_MS = 3000;
/** A Space this soon after an interruption was meant to interrupt too. As a new move, it would drop the other moves. */
const SECOND_SPACE_MS = 500;
const PAUSE: Control = { kind: 'make', move: { command: 'pause' } };

/** The moves of a cluster, the code on which they were made, and the time at which their repetition ends. */
interface Scenario extends Recording {
  readonly textByPath: LiveCluster['textByPath'];
  readonly endMs: number;
}

interface Reload {
  readonly next: LiveSource;
  readonly interruption: PromiseWithResolvers<void>;
  isInterrupted: boolean;
  /** This is undefined while the code is loading. */
  progress?: { readonly scenario: Scenario; count: number };
}

/** How far a repetition has come. `reason` says why it has stopped, as in `at a violation`. */
interface Repetition {
  readonly count: number;
  readonly reason?: string;
}

export class ReloadableSource implements DashboardSource {
  readonly controls: Controls = LAB_CONTROLS;
  /** Resolves when the present cluster has ended, and no reload has replaced it. */
  readonly ended: Promise<void>;
  /** The source that the dashboard shows. */
  current: LiveSource;
  readonly #startSource: (isHeld: boolean) => LiveSource;
  readonly #editWatch = new EditWatch();
  #reload: Reload | undefined;
  #lastReload: Promise<unknown> = Promise.resolve();
  /** The scenario of a reload that has stopped early, and how many moves the present cluster had recorded then. */
  #kept: { readonly scenario: Scenario; readonly recordedCount: number | undefined } | undefined;
  /** The dashboard shows an alarm when their number rises, so those of earlier clusters still count. */
  #earlierAlarmCount = 0;
  #interruptedAtMs = -Infinity;

  /** @param startSource starts a cluster of the saved code, always with the same seed. The caller must call `stop()`. */
  constructor(startSource: (isHeld: boolean) => LiveSource) {
    this.#startSource = startSource;
    this.current = startSource(false);
    this.ended = this.#waitForEnd();
  }

  get timeline(): Timeline {
    return this.current.timeline;
  }

  get messageLog(): LiveSource['messageLog'] {
    return this.current.messageLog;
  }

  read(): ReturnType<DashboardSource['read']> {
    const state = this.current.read();
    const summary = { ...state.summary, alarmCount: this.#earlierAlarmCount + this.current.cluster.view.alarmCount };
    if (this.#reload === undefined) {
      const name = this.#editWatch.findEditedName(this.current.cluster.textByPath);
      const hint = name && `${name} has changed. Type :reload to run the new code.`;
      return { ...state, summary: { ...summary, hint } };
    }
    const hint = `${describeProgress(this.#reload)} Space interrupts.`;
    return { ...state, summary: { ...summary, hint, pause: summary.pause && 'stepping' } };
  }

  readonly updateKeyspace: LiveSource['updateKeyspace'] = (window) => this.current.updateKeyspace(window);
  readonly prepareInspection: LiveSource['prepareInspection'] = (id) => this.current.prepareInspection(id);
  readonly inspect: LiveSource['inspect'] = (id) => this.current.inspect(id);

  async run(command: string, onWait?: () => void): Promise<SourceOutcome> {
    if (this.#reload !== undefined) {
      if (command !== 'pause' && command !== 'resume') {
        return { failure: `${command} failed: a reload is under way. Space interrupts it` };
      }
      this.#interrupt();
      return { action: { kind: command }, response: '' };
    }
    const isSecondSpace = command === 'resume' && performance.now() < this.#interruptedAtMs + SECOND_SPACE_MS;
    if (isSecondSpace) return { action: { kind: command }, response: '' };
    if (/^reload\s/.test(command)) return { failure: 'Type reload without a file: it starts the same one again' };
    if (command !== 'reload' && command !== 'reset') return await this.current.run(command, onWait);

    let next: LiveSource;
    try {
      next = this.#startSource(true);
    } catch (error) {
      return reportError({ kind: 'lab', message: getErrorMessage(error) });
    }
    const reload = { next, interruption: Promise.withResolvers<void>(), isInterrupted: false };
    this.#reload = reload;
    const outcome = this.#perform(reload, command === 'reset').finally(() => (this.#reload = undefined));
    this.#lastReload = outcome;
    return await outcome;
  }

  readonly close: LiveSource['close'] = () => this.current.close();

  /** Ends all clusters. */
  async stop(): Promise<void> {
    this.#interrupt();
    await this.#reload?.next.cluster.close();
    await this.#lastReload;
    await this.current.cluster.close();
  }

  async #waitForEnd(): Promise<void> {
    for (let source; source !== this.current; await this.#lastReload) {
      source = this.current;
      await source.cluster.ended;
    }
  }

  #interrupt(): void {
    if (this.#reload === undefined) return;
    this.#reload.isInterrupted = true;
    this.#interruptedAtMs = performance.now();
    this.#reload.interruption.resolve();
    void send(this.#reload.next, PAUSE);
  }

  async #perform(reload: Reload, isReset: boolean): Promise<SourceOutcome> {
    const { next, interruption } = reload;
    const old = this.current;
    const startMs = performance.now();
    const held = Promise.all([send(old, { kind: 'hold' }), next.cluster.settle()]);
    const [recording] = (await Promise.race([held, interruption.promise])) ?? [];
    const scenario = recording && this.#chooseScenario(isReset ? { moves: [], tail: undefined } : recording, isReset);
    const repetition = scenario && (await repeatMoves(reload, scenario));

    if (scenario === undefined || repetition === undefined || next.cluster.isEnding) {
      void send(old, { kind: 'release' });
      if (!next.cluster.isEnding) await next.cluster.close();
      const error = await next.cluster.ended;
      if (error !== undefined) return reportError(error);
      const text = 'The reload was interrupted, so the old code still runs.';
      return { report: { text, tone: 'plain' }, hasNewCluster: false };
    }

    const hasStopped = repetition.reason !== undefined;
    if (hasStopped) await send(next, PAUSE);
    this.#kept = hasStopped
      ? { scenario, recordedCount: (await send(next, { kind: 'hold' }))?.moves.length }
      : undefined;
    await send(next, { kind: 'release' });
    this.#earlierAlarmCount += old.cluster.view.alarmCount;
    this.current = next;
    await old.cluster.close();

    const advice = performance.now() - startMs > SLOW_RELOAD_MS ? ' :reset starts without any move.' : '';
    const text = isReset ? 'Started the saved code, without any move.' : describeReload(scenario, repetition) + advice;
    return { report: { text, tone: hasStopped ? 'warning' : 'good' }, hasNewCluster: true };
  }

  /** The moves that the last reload could not repeat are kept until the user makes a new move. */
  #chooseScenario(recording: Recording, isReset: boolean): Scenario {
    if (!isReset && this.#kept?.recordedCount === recording.moves.length) return this.#kept.scenario;
    const { textByPath, view } = this.current.cluster;
    return { ...recording, textByPath, endMs: limitTail(recording.tail)?.toMs ?? view.atMs };
  }
}

/** A control fails only if its cluster has ended, which the reload or the dashboard reports. */
async function send({ cluster }: LiveSource, control: Control): Promise<Recording | undefined> {
  return (await cluster.control(control).catch(() => undefined))?.recording;
}

function limitTail(tail: Span | undefined): Span | undefined {
  if (tail === undefined || tail.toMs - tail.fromMs <= TAIL_MS_MAX) return tail;
  return { fromMs: tail.fromMs, toMs: tail.fromMs + TAIL_MS_MAX, eventCount: 0 };
}

async function repeatMoves(reload: Reload, scenario: Scenario): Promise<Repetition> {
  const { next } = reload;
  const { moves, tail, textByPath } = scenario;
  // Unchanged code has only the alarms that the user has already seen, and has gone past.
  const stopsAtAlarm = !isDeepStrictEqual(textByPath, next.cluster.textByPath);
  const progress = (reload.progress = { scenario, count: 0 });
  let runRefusal: Promise<Repetition | undefined> | undefined;

  for (let count = 0; ; count++) {
    const move = moves[count];
    const span = move === undefined ? limitTail(tail) : move.delay;
    if (!reload.isInterrupted) await send(next, { kind: 'advance', span });
    if (reload.isInterrupted) return { count: count - Number(moves[count - 1]?.kind === 'runFor'), reason: 'by Space' };
    // A `run until` has ended by now, unless the move was made during it.
    const failedRun = span === undefined ? await runRefusal : undefined;
    if (failedRun !== undefined) return failedRun;
    const isAtAlarm = stopsAtAlarm && next.cluster.view.alarmCount > 0 && move?.kind !== 'pause';
    if (isAtAlarm) return { count, reason: `at the ${next.messageLog.read().alarm}` };
    if (move === undefined || next.cluster.isEnding) return { count };

    progress.count = count;
    const pendingRefusal = next.repeat(move).then((failure) => {
      const isRefused = failure !== undefined && move.hasFailed !== true && CODE_DEPENDENT_KINDS.has(move.kind);
      return isRefused ? { count, reason: `because ${failure}` } : undefined;
    });
    if (move.kind === 'runFor') runRefusal = pendingRefusal;
    const refusal = move.kind === 'runFor' ? undefined : await pendingRefusal;
    if (refusal !== undefined) return refusal;
  }
}

function describeProgress({ next, progress }: Reload): string {
  if (progress === undefined) return 'Loading your code…';
  const { moves, endMs } = progress.scenario;
  const { atMs } = next.cluster.view;
  const subject = moves.length === 0 ? 'the start' : `move ${progress.count + 1} of ${moves.length}`;
  return `Repeating ${subject}, at ${formatSeconds(atMs)} of ${formatSeconds(Math.max(atMs, endMs))}…`;
}

function describeReload({ moves, tail }: Recording, { count, reason }: Repetition): string {
  const countText = `${count < moves.length ? `${count} of ` : ''}${formatCount(moves.length, 'move')}`;
  const sentences = [`Reloaded, and repeated ${countText}.`];
  if (reason !== undefined) sentences.push(`Stopped ${reason}.`);
  if (count < moves.length) sentences.push('The next :reload has them all, unless you make a new move.');
  if (reason === undefined && tail !== undefined) {
    const tailMs = tail.toMs - tail.fromMs;
    const timeText = `${formatSeconds(tailMs)} since ${moves.length === 0 ? 'the start' : 'the last move'}`;
    const cutText = `Of the ${timeText}, only the first ${TAIL_MS_MAX / 1000} s were repeated.`;
    sentences.push(tailMs > TAIL_MS_MAX ? cutText : `The ${timeText} were repeated too.`);
  }
  return sentences.join(' ');
}

function formatSeconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`;
}

/** The notice has only three lines, so the source and the remedy come last. The list of events has all of it. */
function reportError({ message, location, remedy }: CodeError): SourceOutcome {
  const place = location === undefined ? '' : `${location.file}:${location.line}: `;
  const details = [place + message, location?.source, remedy].filter(Boolean).join(' · ');
  const text = `Not reloaded, so the old code still runs. ${details}`;
  return { report: { text, tone: 'warning' }, hasNewCluster: false };
}
