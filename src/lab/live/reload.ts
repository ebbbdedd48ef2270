/**
 * Implements `:reload`. The saved code gets a cluster of its own, which repeats the user's moves out of sight. It takes
 * the place of the old cluster only then, so that an error in the new code costs no scene.
 */

import type { DashboardSource, SourceOutcome } from '../../dashboard/source.ts';
import type { Controls } from '../../dashboard/state/dashboard-state.ts';
import type { Timeline } from '../../dashboard/state/timeline.ts';
import { formatCount } from '../../lib/units.ts';
import type { CodeError } from '../protocol.ts';
import { LAB_CONTROLS } from './commands.ts';
import { EditWatch } from './edit-watch.ts';
import type { Move, Recording } from './moves.ts';
import type { LiveSource } from './source.ts';
import { describeException } from './step-text.ts';

/** Whether these moves can be made depends on the code. A fault that cannot be injected is there already. */
const CODE_DEPENDENT_KINDS: ReadonlySet<string> = new Set(['request', 'change', 'timeout', 'runFor']);

interface Reload {
  readonly next: LiveSource;
  readonly interruption: PromiseWithResolvers<undefined>;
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

    const interruption = Promise.withResolvers<undefined>();
    const reload = {
      next: this.#startSource(),
      interruption,
      isInterrupted: false,
      progressText: 'Loading your code…',
    };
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
    this.#reload.interruption.resolve(undefined);
    // This ends a step or a run of the repetition. It fails only if the new cluster has ended.
    if (this.#startsPaused) this.#reload.next.cluster.control({ kind: 'pause' }).catch(() => undefined);
  }

  async #perform(reload: Reload): Promise<SourceOutcome> {
    const { next, interruption } = reload;
    const old = this.current;
    const ready = Promise.all([old.moves.read(), next.cluster.settle()]);
    const [recording] = (await Promise.race([ready, interruption.promise])) ?? [];
    const moves = recording === undefined ? [] : this.#chooseMoves(recording);
    const repetition = await repeatMoves(reload, moves);

    if (recording === undefined || next.cluster.isEnding) {
      next.close();
      if (!next.cluster.isEnding) await next.cluster.close();
      const error = await next.cluster.ended;
      const text =
        error === undefined ? 'The reload was interrupted, so the old code still runs.' : describeError(error);
      return { report: { text, tone: error === undefined ? 'plain' : 'warning' }, hasNewCluster: false };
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
  #chooseMoves({ moves, laterCount = 0 }: Recording): readonly Move[] {
    return this.#kept?.recordedCount === moves.length + laterCount ? this.#kept.moves : moves;
  }

  #describeReload(moves: readonly Move[], { count, reason }: Repetition, { laterCount }: Recording): string {
    if (!this.#startsPaused) return 'Reloaded. Moves are repeated only after a start with --paused.';

    const countText = `${count < moves.length ? `${count} of ` : ''}${formatCount(moves.length, 'move')}`;
    const sentences = [`Reloaded, and repeated ${countText}.`];
    if (reason !== undefined) sentences.push(`Stopped ${reason}.`);
    if (count < moves.length) sentences.push('The next :reload has them all, unless you make a new move.');
    if (laterCount !== undefined) {
      const laterText = laterCount === 0 ? '' : `, and ${formatCount(laterCount, 'later move')}`;
      sentences.push(`Left out the time since Space first resumed${laterText}: real time does not repeat.`);
    }
    return sentences.join(' ');
  }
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

/** The notice has only three lines, so the remedy comes last. The list of events has all of it. */
function describeError(error: CodeError): string {
  const [message = '', place = ''] = describeException(error);
  return `Not reloaded, so the old code still runs. ${place && `Error ${place} · `}${message} ${error.remedy ?? ''}`.trimEnd();
}
