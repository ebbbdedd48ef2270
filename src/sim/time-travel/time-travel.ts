/** Rewinds a run: replays it up to the position that the view shows, and continues from there as a new branch. */
import { unreachable } from '../../lib/assert.ts';
import { OxideError } from '../../lib/errors.ts';
import type { NodeHost } from '../engine/host.ts';
import type { TimeAct } from './api.ts';
import type { PastViews } from './past-views.ts';
import { BEGINNING, type Position } from './recording.ts';
import { undoText } from './time-news.ts';
import type { SharedRun } from './run-text.ts';
import type { VirtualClients } from './virtual-clients.ts';
import type { VirtualRun } from './virtual-run.ts';
import type { VirtualTime } from './virtual-time.ts';
import type { RunSettings } from './run-settings.ts';

interface Parts {
  readonly run: VirtualRun;
  readonly past: PastViews;
  readonly clock: VirtualTime;
  readonly clients: VirtualClients;
  /** Replaces all nodes by new ones, for the start of the run. */
  readonly startOver: (why: string) => NodeHost;
  /** Called with an event when the run has reached its new position. */
  readonly arrived: (kind: 'fork' | 'undo' | 'begin', text: string) => Promise<void>;
  readonly changed: () => void;
}

interface Rewind {
  readonly to: Position;
  readonly why: string;
  /** The command that is undone. */
  readonly undone?: string | undefined;
  /** The settings of a new run; undefined: the present one branches off. */
  readonly settings?: RunSettings;
}

export class TimeTravel {
  readonly #parts: Parts;
  #isRewinding = false;
  #isPlaying = false;
  #rewinding: Promise<unknown> = Promise.resolve();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Whether a replay is in progress: no other input is allowed. */
  get isUnderWay(): boolean {
    return this.#isRewinding || this.isPlaying;
  }

  /** Whether a shared run is being replayed, whose events are new to this user. */
  get isPlaying(): boolean {
    return this.#isPlaying;
  }

  /** Whether the present events repeat ones that the user has already seen. */
  get isAlreadyShown(): boolean {
    return this.#parts.run.isReplaying && !this.isPlaying;
  }

  /** See `TimeControl.steer`. Steps through the past first, then advances the present. */
  steer(act: TimeAct): void {
    const { past, clock, changed } = this.#parts;
    if (this.isUnderWay) return;
    switch (act) {
      case 'turnBack':
      case 'eventBack':
        clock.steer('stop');
        past.back(act === 'turnBack' ? 'turn' : 'event');
        return changed();
      case 'turn':
      case 'event':
        if (past.shown === undefined) return clock.steer(act);
        past.forward(act);
        return changed();
      case 'run':
      case 'stop':
        past.leave();
        return clock.steer(act);
      case 'slower':
      case 'faster':
        return clock.steer(act);
      default:
        return unreachable(act);
    }
  }

  /** See `TimeControl.begin`. */
  begin(text: string): Promise<void> | undefined {
    const { run, past } = this.#parts;
    const { position } = past;
    if (position !== undefined) return this.#goBack(position).then(() => run.act({ kind: 'command', text }));
    run.act({ kind: 'command', text });
    return undefined;
  }

  /** See `TimeControl.undo`. */
  async undo(wanted?: string): Promise<string> {
    const { run, past } = this.#parts;
    const { actCount } = past.position ?? run.position;
    const command = run.commands.findLast(
      ({ position, text }) => position.actCount < actCount && (wanted === undefined || text === wanted),
    );
    if (command === undefined) {
      const why =
        wanted === undefined ? 'there is no earlier command' : 'this command is no longer part of the run';
      throw new OxideError('bad_request', why);
    }
    await this.#goBack(command.position, command.text);
    return command.text;
  }

  /** Begins another run. The caller starts its nodes. */
  restart(settings: RunSettings): Promise<void> {
    return this.#keep(this.#rewind({ to: BEGINNING, why: 'Another run begins', settings }));
  }

  /** Replays a shared run to its end. The present run must be empty. */
  async play({ acts, position }: SharedRun, host: NodeHost): Promise<void> {
    const { run, clock, changed } = this.#parts;
    this.#isPlaying = true;
    const playing = run.replay(host, position, acts);
    this.#rewinding = playing.catch(() => undefined);
    try {
      await playing;
    } finally {
      this.#isPlaying = false;
      clock.adopt();
      changed();
    }
  }

  /** Stops a replay. */
  async close(): Promise<void> {
    this.#parts.run.close();
    await this.#rewinding;
  }

  #goBack(to: Position, undone?: string): Promise<void> {
    const why = `The run branches off at ${(to.atMs / 1000).toFixed(3)} s`;
    return this.#keep(this.#rewind({ to, why, undone }));
  }

  #keep(rewinding: Promise<void>): Promise<void> {
    this.#rewinding = rewinding.catch(() => undefined);
    return rewinding;
  }

  /** During the replay the view shows the target, or the end of the run that is replaced. */
  async #rewind({ to, why, undone, settings }: Rewind): Promise<void> {
    const { run, past, clock, clients, startOver, arrived, changed } = this.#parts;
    if (this.#isRewinding) throw new OxideError('paused', 'the run is being replayed: wait a moment');
    run.actsBefore(to);
    this.#isRewinding = true;
    clock.steer('stop');
    past.lookAt(settings === undefined ? to : run.position);
    changed();
    try {
      await clients.endRequests(why);
      if (settings !== undefined) run.settings = settings;
      await run.replay(startOver(why), to);
    } finally {
      clock.adopt();
      if (settings === undefined) past.forget();
      else past.clear();
      this.#isRewinding = false;
      if (undone !== undefined) await arrived('undo', undoText(undone));
      else await arrived(settings === undefined ? 'fork' : 'begin', why);
    }
  }
}
