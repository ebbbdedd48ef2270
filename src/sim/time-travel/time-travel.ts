/**
 * Implements the user's controls over a cluster in virtual time, such as step, undo and restart. The user can step back
 * through stored views of the cluster. To act at such a past moment, the run is rewound: it is replayed from its start
 * up to that moment, and continues from there as a new branch.
 */
import { unreachable } from '../../lib/assert.ts';
import { OxideError } from '../../lib/errors.ts';
import { VERSION } from '../../lib/version.ts';
import type { MutantRegistry, NodeHost } from '../engine/host.ts';
import type { RunSetup, TimeAction, TimeControl, TimedCommand, VirtualAction } from './api.ts';
import type { PastViews } from './past-views.ts';
import { START_POSITION, type Position } from './recording.ts';
import { type RunSettings, pickSelectableSettings } from './run-settings.ts';
import { type RecordedRun, encodeRun } from './run-text.ts';
import type { SafetyProperty, Trace, Violation } from './trace.ts';
import type { VirtualClients } from './virtual-clients.ts';
import type { VirtualNodes } from './virtual-nodes.ts';
import type { VirtualRun } from './virtual-run.ts';
import type { VirtualTime } from './virtual-time.ts';

const NO_TRACE: Trace = [];

interface TimeTravelOptions {
  readonly run: VirtualRun;
  readonly pastViews: PastViews;
  readonly clock: VirtualTime;
  readonly clients: VirtualClients;
  readonly nodes: VirtualNodes;
  readonly mutantRegistry: MutantRegistry | undefined;
  /** Replaces all nodes with new ones, in their state at the start of the run. */
  readonly resetNodes: (reason: string) => NodeHost;
  /** Called when a rewind has finished, with the kind and the text of the event to log. */
  readonly onRewound: (kind: 'fork' | 'undo' | 'begin', text: string) => void;
  readonly onChange: () => void;
}

interface RewindOptions {
  readonly target: Position;
  readonly reason: string;
  /** The text of the command that this rewind undoes, if any. */
  readonly undoneCommand?: string | undefined;
  /**
   * If settings are given, a new run starts with them. Otherwise the current run continues from `target` as a new
   * branch.
   */
  readonly settings?: RunSettings;
}

/** The methods without a comment are described in {@link TimeControl}. */
export class TimeTravel implements TimeControl {
  readonly #options: TimeTravelOptions;
  #isRewinding = false;
  #isPlayingRecordedRun = false;
  #pendingRewind: Promise<unknown> = Promise.resolve();

  constructor(options: TimeTravelOptions) {
    this.#options = options;
  }

  /** Whether a recorded run is being replayed. Unlike in a rewind, the user has not seen its events before. */
  get isPlayingRecordedRun(): boolean {
    return this.#isPlayingRecordedRun;
  }

  /** Whether the run is replaying events that the user has already seen. */
  get isReplayingShownEvents(): boolean {
    return this.#options.run.isReplaying && !this.isPlayingRecordedRun;
  }

  nowMs(): number {
    return this.#options.clock.nowMs();
  }

  runSoon(callback: () => void): void {
    this.#options.clock.runSoon(callback);
  }

  runEvery(ms: number, callback: () => void, keepsProcessAlive?: boolean): () => void {
    return this.#options.clock.runEvery(ms, callback, keepsProcessAlive);
  }

  waitForStep(): Promise<void> {
    return this.#options.clock.waitForStep();
  }

  perform(action: VirtualAction): void {
    // `get()` throws if the node does not exist.
    if ('node' in action) this.#options.nodes.get(action.node);
    this.#options.run.perform(action);
  }

  runFor(ms: number, isDone: () => boolean): Promise<boolean> {
    this.#options.pastViews.showPresent();
    return this.#options.clock.runFor(ms, isDone);
  }

  trace(): Trace {
    return this.#options.run.recorder?.trace ?? NO_TRACE;
  }

  violation(property?: SafetyProperty): Violation | undefined {
    return this.#options.run.recorder?.findViolation(property);
  }

  commands(): readonly TimedCommand[] {
    return this.#options.run.commands.map(({ position, text }) => ({ atMs: position.atMs, text }));
  }

  /** While the past is shown, a forward step only moves to the next stored view. Otherwise it advances the run. */
  control(action: TimeAction): void {
    const { pastViews, clock, onChange } = this.#options;
    if (this.#isRewinding || this.#isPlayingRecordedRun) return;

    switch (action) {
      case 'previousTurn':
      case 'previousEvent':
        this.#checkRunIsRecorded();
        clock.control('stop');
        pastViews.stepBack(action === 'previousTurn' ? 'turn' : 'event');
        return onChange();
      case 'nextTurn':
      case 'nextEvent':
        if (pastViews.shownView === undefined) return clock.control(action);
        pastViews.stepForward(action === 'nextTurn' ? 'turn' : 'event');
        return onChange();
      case 'run':
      case 'stop':
        pastViews.showPresent();
        return clock.control(action);
      case 'slower':
      case 'faster':
        return clock.control(action);
      default:
        return unreachable(action);
    }
  }

  beginCommand(text: string): Promise<void> | undefined {
    const { run, pastViews } = this.#options;
    const { position } = pastViews;
    if (position !== undefined) return this.#rewindTo(position).then(() => run.perform({ kind: 'command', text }));
    run.perform({ kind: 'command', text });
    return undefined;
  }

  async undo(): Promise<string> {
    const { run, pastViews } = this.#options;
    this.#checkRunIsRecorded();
    const { actionCount } = pastViews.position ?? run.position;
    const command = run.commands.findLast(({ position }) => position.actionCount < actionCount);
    if (command === undefined) throw new OxideError('bad_request', 'there is no earlier command');
    await this.#rewindTo(command.position, command.text);
    return command.text;
  }

  async restart(setup: RunSetup): Promise<void> {
    const { run, nodes, mutantRegistry } = this.#options;
    // The lookup throws for an unknown mutant, before anything has changed.
    mutantRegistry?.(setup.mutantName);

    const ids = Array.from({ length: setup.nodes }, (_, i) => i + 1);
    const settings = {
      ...run.settings,
      ...pickSelectableSettings(setup),
      isTraced: setup.isTraced,
      nodes: ids,
      initialMembers: ids,
    };

    await this.#trackRewind(this.#rewind({ target: START_POSITION, reason: 'Another run begins', settings }));
    await nodes.startAll();
  }

  async share(): Promise<string> {
    const { run, pastViews } = this.#options;
    this.#checkRunIsRecorded();
    const { nodes, engine, quiesceAfterMs } = run.settings;
    const position = pastViews.position ?? run.position;
    return await encodeRun({
      version: VERSION,
      ...pickSelectableSettings(run.settings),
      nodes: nodes.length,
      engine,
      quiesceAfterMs,
      actions: run.listActionsBefore(position),
      position,
    });
  }

  /** Replays a recorded run to its end. The current run must be empty. */
  async playRecordedRun({ actions, position }: RecordedRun, host: NodeHost): Promise<void> {
    const { run, clock, onChange } = this.#options;
    this.#isPlayingRecordedRun = true;
    try {
      await this.#trackRewind(run.replay(host, position, actions));
    } finally {
      this.#isPlayingRecordedRun = false;
      clock.attachToNewScheduler();
      onChange();
    }
  }

  /** Stops any replay that is in progress, and waits for it to end. */
  async close(): Promise<void> {
    this.#options.run.close();
    await this.#pendingRewind;
  }

  #checkRunIsRecorded(): void {
    if (this.#options.run.settings.isInstant === true) {
      throw new OxideError('bad_request', 'this store does not record its run: use "reset" to start over');
    }
  }

  #rewindTo(target: Position, undoneCommand?: string): Promise<void> {
    const reason = `The run branches off at ${(target.atMs / 1000).toFixed(3)} s`;
    return this.#trackRewind(this.#rewind({ target, reason, undoneCommand }));
  }

  #trackRewind(rewind: Promise<void>): Promise<void> {
    this.#pendingRewind = rewind.catch(() => undefined);
    return rewind;
  }

  /**
   * Replays the run up to the target position. During the replay, the view shows the target position. If a new run
   * replaces the current run, the view shows the end of the current run instead.
   */
  async #rewind({ target, reason, undoneCommand, settings }: RewindOptions): Promise<void> {
    const { run, pastViews, clock, clients, nodes, resetNodes, onRewound, onChange } = this.#options;
    if (this.#isRewinding) throw new OxideError('paused', 'the run is being replayed: wait a moment');
    // This call throws if the recording is incomplete. It is made here so that the rewind fails before it changes
    // anything.
    run.listActionsBefore(target);

    this.#isRewinding = true;
    clock.control('stop');
    pastViews.showPosition(settings === undefined ? target : run.position);
    onChange();

    try {
      await clients.failAllRequests(reason);
      if (settings !== undefined) run.settings = settings;
      await run.replay(resetNodes(reason), target);
    } finally {
      clock.attachToNewScheduler();
      if (settings === undefined) pastViews.dropLaterViews();
      else pastViews.clear();
      this.#isRewinding = false;
      await nodes.reconcilePorts();
      if (undoneCommand !== undefined) onRewound('undo', `undoes: ${undoneCommand}`);
      else onRewound(settings === undefined ? 'fork' : 'begin', reason);
    }
  }
}
