/**
 * Implements `:reload`. The saved code gets a cluster of its own, which repeats the user's moves out of sight. It takes
 * the place of the old cluster only then, so that an error in the new code costs no scene.
 */

import type { DashboardSource, SourceOutcome } from '../../dashboard/source.ts';
import type { Controls } from '../../dashboard/state/dashboard-state.ts';
import type { Timeline } from '../../dashboard/state/timeline.ts';
import { getErrorMessage } from '../../lib/errors.ts';
import { formatCount } from '../../lib/units.ts';
import type { CodeError } from '../protocol.ts';
import { LAB_CONTROLS } from './commands.ts';
import { EditWatch } from './edit-watch.ts';
import type { Move, Recording } from './moves.ts';
import type { LiveSource } from './source.ts';

/** Whether these moves can be made depends on the code. A fault that cannot be injected is there already. */
const CODE_DEPENDENT_KINDS: ReadonlySet<string> = new Set(['request', 'change', 'timeout', 'runFor']);

interface Reload {
  readonly next: LiveSource;
  readonly interruption: PromiseWithResolvers<void>;
  isInterrupted: boolean;
  progressText: string;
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
  readonly #startSource: () => LiveSource;
  readonly #startsPaused: boolean;
  readonly #editWatch = new EditWatch();
  #reload: Reload | undefined;
  #lastReload: Promise<unknown> = Promise.resolve();
  /** All moves of the last reload, and how many moves the present cluster had recorded at its end. */
  #kept: { readonly moves: readonly Move[]; readonly recordedCount: number } | undefined;
  /** The dashboard shows an alarm when their number rises, so those of earlier clusters still count. */
  #earlierAlarmCount = 0;

  /** @param startSource starts a cluster of the saved code, always with the same seed. The caller must call `stop()`. */
  constructor(startSource: () => LiveSource, startsPaused: boolean) {
    this.#startSource = startSource;
    this.#startsPaused = startsPaused;
    this.current = startSource();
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
    const hint = `${this.#reload.progressText} Space interrupts.`;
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
    if (/^reload\s/.test(command)) return { failure: 'Type reload without a file: it starts the same one again' };
    if (command !== 'reload') return await this.current.run(command, onWait);

    let next: LiveSource;
    try {
      next = this.#startSource();
    } catch (error) {
      return reportError({ kind: 'lab', message: getErrorMessage(error) });
    }
    const interruption = Promise.withResolvers<void>();
    const reload = { next, interruption, isInterrupted: false, progressText: 'Loading your code…' };
    this.#reload = reload;
    const outcome = this.#perform(reload).finally(() => (this.#reload = undefined));
    this.#lastReload = outcome;
    return await outcome;
  }

  close(): void {
    this.current.close();
  }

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
    this.#reload.interruption.resolve();
    // This ends a step or a run of the repetition. It fails only if the new cluster has ended.
    if (this.#startsPaused) this.#reload.next.cluster.control({ kind: 'pause' }).catch(() => undefined);
  }

  async #perform(reload: Reload): Promise<SourceOutcome> {
    const { next, interruption } = reload;
    const old = this.current;
    await Promise.race([next.cluster.settle(), interruption.promise]);
    const recording = reload.isInterrupted || next.cluster.isEnding ? undefined : await finishMoves(old);
    const moves = recording === undefined ? [] : this.#chooseMoves(recording);
    const repetition = await repeatMoves(reload, moves);

    if (recording === undefined || next.cluster.isEnding) {
      next.close();
      if (!next.cluster.isEnding) await next.cluster.close();
      const error = await next.cluster.ended;
      if (error !== undefined) return reportError(error);
      const text = 'The reload was interrupted, so the old code still runs.';
      return { report: { text, tone: 'plain' }, hasNewCluster: false };
    }

    this.#kept = { moves, recordedCount: (await next.moves.read()).moves.length };
    this.#earlierAlarmCount += old.cluster.view.alarmCount;
    this.current = next;
    const loadText = old.read().summary.loadRate > 0 ? ' The load is off.' : '';
    old.close();
    await old.cluster.close();
    const text = this.#describeReload(moves, repetition, recording) + loadText;
    return { report: { text, tone: repetition.reason === undefined ? 'good' : 'warning' }, hasNewCluster: true };
  }

  /** The moves that the last reload could not repeat are kept until the user makes a new move. */
  #chooseMoves({ moves, laterCount }: Recording): readonly Move[] {
    return this.#kept?.recordedCount === moves.length + laterCount ? this.#kept.moves : moves;
  }

  #describeReload(moves: readonly Move[], { count, reason }: Repetition, { end, laterCount }: Recording): string {
    if (!this.#startsPaused) return 'Reloaded. Moves are repeated only after a start with --paused.';

    const countText = `${count < moves.length ? `${count} of ` : ''}${formatCount(moves.length, 'move')}`;
    const sentences = [`Reloaded, and repeated ${countText}.`];
    if (reason !== undefined) sentences.push(`Stopped ${reason}.`);
    if (count < moves.length) sentences.push('The next :reload has them all, unless you make a new move.');
    if (end === 'disturbedRun') {
      const laterText = formatCount(laterCount, 'move');
      sentences.push(`Left out ${laterText}, from a run during which you made a move: its moment does not repeat.`);
    } else if (end === 'freeRun') {
      const laterText = laterCount === 0 ? '' : `, and ${formatCount(laterCount, 'later move')}`;
      sentences.push(`Left out the time since Space first resumed${laterText}: real time does not repeat.`);
    }
    return sentences.join(' ');
  }
}

/** A run may be waiting for what the bug prevents, so it ends where it is, as if by Space. */
async function finishMoves({ cluster, moves }: LiveSource): Promise<Recording> {
  if (cluster.pause === 'stepping') await cluster.control({ kind: 'pause' }).catch(() => undefined);
  return await moves.read();
}

async function repeatMoves(reload: Reload, moves: readonly Move[]): Promise<Repetition> {
  const { next } = reload;
  for (let count = 0; ; count++) {
    if (next.cluster.view.alarmCount > 0) return { count, reason: `at the ${next.messageLog.read().alarm}` };
    const move = moves[count];
    if (move === undefined || next.cluster.isEnding) return { count };

    reload.progressText = `Repeating move ${count + 1} of ${moves.length}…`;
    const failure = reload.isInterrupted ? undefined : await next.repeat(move);
    if (reload.isInterrupted) return { count, reason: 'by Space' };
    const isRefused = failure !== undefined && move.hasFailed !== true && CODE_DEPENDENT_KINDS.has(move.action.kind);
    if (isRefused) return { count, reason: `because ${failure}` };
  }
}

/** The notice has only three lines, so the source and the remedy come last. The list of events has all of it. */
function reportError({ message, location, remedy }: CodeError): SourceOutcome {
  const place = location === undefined ? '' : `${location.file}:${location.line}: `;
  const details = [place + message, location?.source, remedy].filter(Boolean).join(' · ');
  const text = `Not reloaded, so the old code still runs. ${details}`;
  return { report: { text, tone: 'warning' }, hasNewCluster: false };
}
