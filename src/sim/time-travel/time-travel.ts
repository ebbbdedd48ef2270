/**
 * The user's controls over a cluster in virtual time. To rewind, it replays the run up to the position that the view shows, and
 * continues from there as a new branch.
 */
import type { ClusterIdentity } from '../../cluster/identity.ts';
import { unreachable } from '../../lib/assert.ts';
import { OxideError } from '../../lib/errors.ts';
import { omitUndefined } from '../../lib/options.ts';
import { VERSION } from '../../lib/version.ts';
import type { MutantRegistry, NodeHost } from '../engine/host.ts';
import type { RunSetup, TimeAction, TimeControl, TimedCommand, VirtualAction } from './api.ts';
import type { PastViews } from './past-views.ts';
import { START_POSITION, type Position } from './recording.ts';
import { type RunSettings, pickSelectableSettings } from './run-settings.ts';
import { type SharedRun, encodeRun } from './run-text.ts';
import type { SafetyProperty, Trace, Violation } from './trace.ts';
import type { VirtualClients } from './virtual-clients.ts';
import type { VirtualNodes } from './virtual-nodes.ts';
import type { VirtualRun } from './virtual-run.ts';
import type { VirtualTime } from './virtual-time.ts';

const NO_TRACE: Trace = [];

interface TimeTravelOptions {
  readonly run: VirtualRun;
  readonly past: PastViews;
  readonly clock: VirtualTime;
  readonly clients: VirtualClients;
  readonly nodes: VirtualNodes;
  readonly identity: ClusterIdentity;
  readonly mutantRegistry: MutantRegistry | undefined;
  /** Replaces all nodes with new ones, in their state at the start of the run. */
  readonly startOver: (why: string) => NodeHost;
  /** Called with an event when the run has reached its new position. */
  readonly onArrived: (kind: 'fork' | 'undo' | 'begin', text: string) => void;
  readonly onChange: () => void;
}

interface Rewind {
  readonly to: Position;
  readonly why: string;
  /** The command that is undone. */
  readonly undone?: string | undefined;
  /** The settings of a new run. Without them, the current run branches off. */
  readonly settings?: RunSettings;
}

/** The methods without a comment are described in {@link TimeControl}. */
export class TimeTravel implements TimeControl {
  readonly #options: TimeTravelOptions;
  #isRewinding = false;
  #isPlaying = false;
  #rewinding: Promise<unknown> = Promise.resolve();

  constructor(options: TimeTravelOptions) {
    this.#options = options;
  }

  /** Whether a shared run is being replayed, whose events are new to this user. */
  get isPlaying(): boolean {
    return this.#isPlaying;
  }

  /** Whether the run is replaying events that the user has already seen. */
  get isAlreadyShown(): boolean {
    return this.#options.run.isReplaying && !this.isPlaying;
  }

  nowMs(): number {
    return this.#options.clock.nowMs();
  }

  runSoon(call: () => void): void {
    this.#options.clock.runSoon(call);
  }

  runEvery(ms: number, call: () => void, holds?: boolean): () => void {
    return this.#options.clock.runEvery(ms, call, holds);
  }

  waitForStep(): Promise<void> {
    return this.#options.clock.waitForStep();
  }

  perform(action: VirtualAction): void {
    if ('node' in action) this.#options.nodes.get(action.node);
    this.#options.run.perform(action);
  }

  runFor(ms: number, isDone: () => boolean): Promise<boolean> {
    this.#options.past.leave();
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

  /** Steps through the past views first, and advances the run only when the present is shown. */
  steer(action: TimeAction): void {
    const { past, clock, onChange } = this.#options;
    if (this.#isRewinding || this.#isPlaying) return;
    switch (action) {
      case 'turnBack':
      case 'eventBack':
        this.#checkRecorded();
        clock.steer('stop');
        past.back(action === 'turnBack' ? 'turn' : 'event');
        return onChange();
      case 'turn':
      case 'event':
        if (past.shown === undefined) return clock.steer(action);
        past.forward(action);
        return onChange();
      case 'run':
      case 'stop':
        past.leave();
        return clock.steer(action);
      case 'slower':
      case 'faster':
        return clock.steer(action);
      default:
        return unreachable(action);
    }
  }

  begin(text: string): Promise<void> | undefined {
    const { run, past } = this.#options;
    const { position } = past;
    if (position !== undefined)
      return this.#goBack(position).then(() => run.perform({ kind: 'command', text }));
    run.perform({ kind: 'command', text });
    return undefined;
  }

  async undo(): Promise<string> {
    const { run, past } = this.#options;
    this.#checkRecorded();
    const { actCount } = past.position ?? run.position;
    const command = run.commands.findLast(({ position }) => position.actCount < actCount);
    if (command === undefined) throw new OxideError('bad_request', 'there is no earlier command');
    await this.#goBack(command.position, command.text);
    return command.text;
  }

  async restart(setup: RunSetup): Promise<void> {
    const { run, identity, nodes, mutantRegistry } = this.#options;
    if (!identity.isNew)
      throw new OxideError(
        'bad_request',
        'a new run needs an empty store, and this one started with existing data',
      );
    mutantRegistry?.(setup.broken);
    const ids = Array.from({ length: setup.nodes }, (_, i) => i + 1);
    identity.markUsed(ids.length);
    const settings = {
      ...run.settings,
      ...pickSelectableSettings(setup),
      isTraced: setup.isTraced,
      nodes: ids,
      founders: ids,
    };
    await this.#trackRewind(this.#rewind({ to: START_POSITION, why: 'Another run begins', settings }));
    // The id of a node that this run adds must not depend on earlier runs.
    identity.releaseRemovedIds();
    await nodes.startAll();
  }

  async share(): Promise<string> {
    const { run, past, identity } = this.#options;
    this.#checkRecorded();
    if (!identity.isNew)
      throw new OxideError('bad_request', 'the run started with existing data, which only this machine has');
    const { seed, eager, ...choices } = pickSelectableSettings(run.settings);
    const { nodes, quiesceAfterMs } = run.settings;
    const position = past.position ?? run.position;
    return await encodeRun({
      version: VERSION,
      seed,
      nodes: nodes.length,
      eager,
      engine: identity.engine,
      ...omitUndefined({ ...choices, quiesceAfterMs }),
      acts: run.listActionsBefore(position),
      position,
    });
  }

  /** Replays a shared run to its end. The present run must be empty. */
  async play({ acts, position }: SharedRun, host: NodeHost): Promise<void> {
    const { run, clock, identity, onChange } = this.#options;
    for (const { act } of acts) if (act.kind === 'add') identity.markUsed(act.node);
    this.#isPlaying = true;
    try {
      await this.#trackRewind(run.replay(host, position, acts));
    } finally {
      this.#isPlaying = false;
      clock.adopt();
      onChange();
    }
  }

  /** Stops a replay. */
  async close(): Promise<void> {
    this.#options.run.close();
    await this.#rewinding;
  }

  #checkRecorded(): void {
    if (this.#options.run.settings.isInstant === true)
      throw new OxideError('bad_request', 'this store does not record its run: use "reset" to start over');
  }

  #goBack(to: Position, undoneCommand?: string): Promise<void> {
    const why = `The run branches off at ${(to.atMs / 1000).toFixed(3)} s`;
    return this.#trackRewind(this.#rewind({ to, why, undone: undoneCommand }));
  }

  #trackRewind(rewinding: Promise<void>): Promise<void> {
    this.#rewinding = rewinding.catch(() => undefined);
    return rewinding;
  }

  /** During the replay, the view shows the target position, or the end of the run that is being replaced. */
  async #rewind({ to, why, undone, settings }: Rewind): Promise<void> {
    const { run, past, clock, clients, nodes, startOver, onArrived, onChange } = this.#options;
    if (this.#isRewinding) throw new OxideError('paused', 'the run is being replayed: wait a moment');
    run.listActionsBefore(to);
    this.#isRewinding = true;
    clock.steer('stop');
    past.lookAt(settings === undefined ? to : run.position);
    onChange();
    try {
      await clients.endRequests(why);
      if (settings !== undefined) run.settings = settings;
      await run.replay(startOver(why), to);
    } finally {
      clock.adopt();
      if (settings === undefined) past.forget();
      else past.clear();
      this.#isRewinding = false;
      await nodes.match();
      if (undone !== undefined) onArrived('undo', `undoes: ${undone}`);
      else onArrived(settings === undefined ? 'fork' : 'begin', why);
    }
  }
}
