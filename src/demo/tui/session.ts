/** Connects the dashboard to a cluster: it turns keys into commands, carries them out, and publishes snapshots. */
import type { ClusterEvent } from '../../cluster/view.ts';
import { at } from '../../lib/assert.ts';
import { hadNoEffect, messageOf } from '../../lib/errors.ts';
import type { Act } from '../../sim/script/action.ts';
import { parseCommand } from '../../sim/script/commands.ts';
import { Stage } from '../../sim/script/executor.ts';
import type { ShownCluster } from '../../sim/time-travel/api.ts';
import { describeEvent } from './event-text.ts';
import { handleKey, INITIAL_CONTROLS, type KeyResult } from './keys.ts';
import { Keyspace } from './keyspace.ts';
import {
  type Controls,
  type Snapshot,
  summarizeCluster,
  summarizeKeyspace,
  summarizeNodes,
  type Tone,
} from './snapshot.ts';
import { makePrintable } from './text.ts';
import { Timeline } from './timeline.ts';
import { continueTour, describeTour, observeTour, readTourInput, startTour, type Tour } from './tour.ts';

/** A frame of Ink is expensive, so the cluster alone causes at most four a second. */
const PUBLISH_EVERY_MS = 250;
const PENDING_COMMANDS_MAX = 100;
/** After these events a simulated run continues from an earlier moment. */
const BRANCHING_EVENTS: ReadonlySet<string> = new Set(['fork', 'undo', 'begin']);

/** One run of the dashboard. It does not stop the cluster. */
export class Session {
  /** The command that replays the run, once the user has shared it. */
  farewell = '';
  readonly #stage: Stage;
  readonly #keyspace: Keyspace;
  readonly #onQuit: () => void;
  readonly #timeline = new Timeline();
  readonly #listeners = new Set<() => void>();
  readonly #cleanups: (() => void)[];
  #controls: Controls = INITIAL_CONTROLS;
  #snapshot: Snapshot;
  #snapshotJson = '';
  #keyRowCount = 1;
  #lastWrittenKey: string | undefined;
  #pendingCount = 0;
  #isReading = false;
  #tour: Tour | undefined;

  constructor(cluster: ShownCluster, onQuit: () => void) {
    this.#stage = new Stage(cluster);
    this.#keyspace = new Keyspace(cluster);
    this.#onQuit = onQuit;
    // A replay has played its commands already, and may have left a load running.
    if (cluster.time !== undefined) this.#stage.resume();
    const timer = setInterval(() => void this.#tick(timer), PUBLISH_EVERY_MS);
    this.#cleanups = [
      () => clearInterval(timer),
      cluster.onEvent((event) => this.#addEvent(event)),
      cluster.onView((view) => this.#timeline.addView(view)),
    ];
    this.#snapshot = this.#takeSnapshot();
  }

  /** With {@link getSnapshot}, this is the store of React's `useSyncExternalStore`. */
  readonly subscribe = (listener: () => void): (() => void) => {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  };

  readonly getSnapshot = (): Snapshot => this.#snapshot;

  /** Handles keys in order. Each key sees what the keys before it have done. */
  press(keys: readonly string[]): void {
    for (const key of keys) {
      // Typing changes nothing but the controls, so a long paste needs no snapshot for each character.
      const isTyping = this.#controls.input !== undefined;
      const { nodes, selected, summary, keyspace } = isTyping ? this.#snapshot : this.#takeSnapshot();
      const node = nodes.find(({ id }) => id === selected) ?? at(nodes, 0);
      const { commands, tour, shouldQuit, ...changes } = handleKey(key, this.#controls, {
        ...summary,
        node,
        nodes,
        keyspace,
      });
      this.#controls = { ...this.#controls, notice: undefined, ...changes };
      if (shouldQuit === true) return this.#onQuit();
      if (tour !== undefined) this.#steerTour(tour);
      for (const command of commands ?? []) void this.run(command);
    }
    void this.#publishNow();
  }

  /** Carries out a command, and reports its result among the events. Never rejects. */
  async run(command: string): Promise<void> {
    const parsed = parseCommand(command);
    if (parsed.kind === 'error') return this.#notify(parsed.why, 'bad');
    if (this.#pendingCount >= PENDING_COMMANDS_MAX)
      return this.#notify(`${PENDING_COMMANDS_MAX} commands are still running. Wait for them to end.`, 'bad');
    this.#pendingCount += 1;
    try {
      await this.#perform(parsed.act, command);
    } catch (error) {
      this.#reportFailure(parsed.act, command, error);
    } finally {
      this.#pendingCount -= 1;
    }
    await this.#publishNow();
  }

  /** Tells the session how many keys fit on the screen. */
  setKeyRowCount(count: number): void {
    this.#keyRowCount = count;
    void this.#publishNow();
  }

  /** Ends the load, all pending requests and the snapshots. */
  async close(): Promise<void> {
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
    this.#listeners.clear();
    await this.#stage.close();
  }

  async #perform(act: Act, command: string): Promise<void> {
    if (act.kind === 'tour') return this.#steerTour('open');
    if (act.kind === 'request' && act.request.kind !== 'get') this.#lastWrittenKey = act.request.key;
    const isLengthy = act.kind === 'request' || act.kind === 'change';
    if (isLengthy) this.#notify(`${command} …`, 'muted');
    // The cluster reports faults and changes as events of its own. Only answers and the load are added here.
    const { text } = await this.#stage.perform(act);
    if (act.kind === 'share') {
      this.farewell = `To replay this run:\noxide-kv replay "${text}"`;
      this.#notify('The command that replays the run up to now is printed when you quit.', 'good');
    } else if (act.kind === 'workload') {
      this.#addAction(act.isOn ? `load: ${this.#stage.workload.rate} writes/s` : 'load: off', 'action');
    } else if (text !== '' && act.kind !== 'undo') {
      this.#addAction(`${command} → ${text}`, 'action');
      if (isLengthy) this.#notify(`${command} → ${text}`, 'good');
    }
  }

  #steerTour(action: NonNullable<KeyResult['tour']>): void {
    const input = readTourInput(this.#stage);
    if (action === 'leave') this.#tour = undefined;
    else if (this.#tour === undefined) this.#tour = startTour(input);
    else if (action === 'continue') this.#tour = continueTour(this.#tour, input);
  }

  #reportFailure(act: Act, command: string, error: unknown): void {
    const isUncertain = act.kind === 'request' && act.request.kind !== 'get' && !hadNoEffect(error);
    const outcome = isUncertain ? 'may or may not take effect' : 'failed';
    const remedy =
      this.#stage.cluster.view().leader === 0
        ? ' A leader needs a quorum: press r to restart, h to heal.'
        : '';
    this.#addAction(`${command} ${outcome}`, 'bad');
    this.#notify(`${command} ${outcome}: ${messageOf(error).replace(/\.?$/, '.')}${remedy}`, 'bad');
  }

  #notify(text: string, tone: Tone): void {
    this.#controls = { ...this.#controls, notice: { text: makePrintable(text), tone } };
  }

  #addAction(text: string, tone: Tone): void {
    const { atMs } = this.#stage.cluster.view();
    this.#timeline.addEvent({ atMs, node: 0, text: makePrintable(text), tone, isAction: true });
  }

  #addEvent(event: ClusterEvent): void {
    const { atMs, node, kind } = event;
    if (BRANCHING_EVENTS.has(kind)) this.#timeline.rewind(atMs);
    const line = describeEvent(event);
    if (line === undefined) return;
    const { text, tone } = line;
    this.#timeline.addEvent({ atMs, node, text: makePrintable(text), tone, isAction: tone === 'action' });
  }

  /** Reads the keys first, so that one frame shows a write in the logs and in the keyspace. A slow replica delays one frame only. */
  async #tick(timer: NodeJS.Timeout): Promise<void> {
    if (!this.#isReading) {
      this.#isReading = true;
      await this.#readKeyspace();
      this.#isReading = false;
    }
    this.#publish();
    // The next interval begins once React has drawn the frame, so that a slow machine has time left for the cluster.
    queueMicrotask(() => timer.refresh());
  }

  async #readKeyspace(): Promise<void> {
    const { filter, scroll } = this.#controls;
    const pinnedKey = this.#lastWrittenKey;
    const count = this.#keyRowCount - (this.#snapshot.keyspace.pinned === undefined ? 0 : 1);
    await this.#keyspace.update(this.#stage.cluster.view(), { filter, offset: scroll, count, pinnedKey });
  }

  /** Shows what the user has done at once, and its effect on the visible keys as soon as they are read. */
  async #publishNow(): Promise<void> {
    if (this.#listeners.size === 0) return;
    this.#publish();
    await this.#readKeyspace();
    this.#publish();
  }

  /** Publishes a snapshot if it differs from the last one, so that a cluster at rest costs no frames. */
  #publish(): void {
    if (this.#listeners.size === 0) return;
    const snapshot = this.#takeSnapshot();
    const json = JSON.stringify(snapshot);
    if (json === this.#snapshotJson) return;
    this.#snapshot = snapshot;
    this.#snapshotJson = json;
    for (const listener of this.#listeners) listener();
  }

  #takeSnapshot(): Snapshot {
    const view = this.#stage.cluster.view();
    this.#tour &&= observeTour(this.#tour, readTourInput(this.#stage));
    const controls = this.#controls;
    const nodes = summarizeNodes(view);
    const selected =
      [controls.chosen, view.leader].find((wanted) => nodes.some(({ id }) => id === wanted)) ??
      at(nodes, 0).id;
    return {
      controls,
      selected,
      summary: summarizeCluster(view, nodes, this.#stage),
      nodes,
      keyspace: summarizeKeyspace(this.#keyspace.current),
      events: this.#timeline.listEvents(view.atMs),
      throughput: this.#timeline.listThroughput(view.atMs),
      tour: this.#tour && describeTour(this.#tour),
      inspected: controls.page === 'details' ? view.nodes.find(({ id }) => id === selected) : undefined,
    };
  }
}
