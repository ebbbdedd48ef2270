/** Connects the dashboard to a cluster. It turns key presses into commands, executes them, and publishes the state to draw. */
import { isDeepStrictEqual } from 'node:util';
import type { ClusterEvent } from '../../cluster/view.ts';
import { at } from '../../lib/assert.ts';
import type { InteractiveCluster } from '../../sim/time-travel/api.ts';
import { describeEvent, type Tone } from './event-text.ts';
import { handleKey } from './keys.ts';
import { KeyspaceWindowReader } from './keyspace.ts';
import { CommandRunner } from './command-runner.ts';
import { findNode } from './queries.ts';
import { type UiState, type DashboardState, summarizeCluster, summarizeNodes } from './dashboard-state.ts';
import { makePrintable } from './text.ts';
import { Timeline } from './timeline.ts';

/** Drawing a frame with Ink is expensive, so changes in the cluster cause at most four frames per second. */
const PUBLISH_INTERVAL_MS = 250;
/** After these events, a simulated run continues from an earlier moment and its later events are discarded. */
const REWINDING_EVENT_KINDS: ReadonlySet<string> = new Set(['fork', 'undo', 'begin']);
/** The cluster may have no event for these actions. */
const EVENTLESS_ACTION_KINDS: ReadonlySet<string> = new Set(['workload', 'reset', 'expire', 'message']);

/** One run of the dashboard. It does not stop the cluster. */
export class DashboardSession {
  /** The message to print on exit. Once the user has shared the run, it contains the command that replays the run. */
  exitMessage = '';
  readonly #cluster: InteractiveCluster;
  readonly #commandRunner: CommandRunner;
  readonly #keyspaceReader: KeyspaceWindowReader;
  readonly #onQuit: () => void;
  readonly #timeline = new Timeline();
  readonly #cleanups: (() => void)[];
  #controls: UiState = { filter: '', scrollOffset: 0 };
  #dashboard: DashboardState;
  #listener: (() => void) | undefined;
  #keyspaceRowCount = 1;

  constructor(cluster: InteractiveCluster, onQuit: () => void) {
    this.#cluster = cluster;
    this.#commandRunner = new CommandRunner(cluster);
    this.#keyspaceReader = new KeyspaceWindowReader(cluster);
    this.#onQuit = onQuit;
    // If this is a replay, its commands have already been executed, and they may have left a write load running.
    if (cluster.time !== undefined) this.#commandRunner.executor.rewindToClockTime();
    const timer = setInterval(() => void this.#tick(timer), PUBLISH_INTERVAL_MS);
    this.#cleanups = [
      () => clearInterval(timer),
      cluster.onEvent((event) => this.#addEvent(event)),
      cluster.onView((view) => this.#timeline.addView(view)),
    ];
    this.#dashboard = this.#buildState();
  }

  /** This function and {@link getState} form the store for React's `useSyncExternalStore`. */
  readonly subscribe = (listener: () => void): (() => void) => {
    this.#listener = listener;
    return () => (this.#listener = undefined);
  };

  readonly getState = (): DashboardState => this.#dashboard;

  /** Handles key presses in order. Each one is handled in the state that the previous ones have produced. */
  handleKeys(keys: readonly string[]): void {
    for (const key of keys) {
      // Typing changes only `#controls`, so the rest of the state is not rebuilt for each character of a long paste.
      const dashboard =
        this.#controls.input === undefined ? this.#buildState() : { ...this.#dashboard, uiState: this.#controls };
      const { commands, tourAction, shouldQuit, ...changes } = handleKey(key, dashboard);
      this.#controls = { ...this.#controls, notice: undefined, ...changes };
      if (shouldQuit === true) return this.#onQuit();
      if (tourAction !== undefined) this.#commandRunner.tour[tourAction]();
      for (const command of commands ?? []) void this.run(command);
    }
    void this.#publishNow();
  }

  /** Executes a command, and reports its result in the list of events. It never rejects. */
  async run(command: string): Promise<void> {
    const outcome = await this.#commandRunner.run(command, (reason) => {
      if (reason === undefined) return this.#showNotice(`${command} …`, 'muted');
      const text = `${command} ${reason}`;
      this.#timeline.addEvent({ atMs: this.#cluster.view().atMs, node: 0, text, tone: 'warning' });
      this.#showNotice(text, 'warning');
    });
    if ('failure' in outcome) {
      const remedy = this.#cluster.view().leader === 0 ? ' (No leader: press r to restart, h to heal.)' : '';
      this.#showNotice(outcome.failure + remedy, 'bad');
    } else if (outcome.action.kind === 'share') {
      this.exitMessage = `To replay this run:\noxide-kv replay "${outcome.response}"`;
      this.#showNotice('The command that replays the run up to now is printed when you quit.', 'good');
    } else if (
      (outcome.response !== '' && outcome.action.kind !== 'undo') ||
      EVENTLESS_ACTION_KINDS.has(outcome.action.kind)
    ) {
      // The cluster emits its own events for faults and membership changes. Only responses and the other actions are added here.
      const text = outcome.response === '' ? command : `${command} → ${outcome.response}`;
      this.#timeline.addEvent({ atMs: this.#cluster.view().atMs, node: 0, text, tone: 'action' });
      if (outcome.response !== '') this.#showNotice(text, 'good');
    }
    await this.#publishNow();
  }

  /** Tells the session how many rows of the keyspace fit on the screen. */
  setKeyspaceRowCount(count: number): void {
    this.#keyspaceRowCount = count;
    void this.#publishNow();
  }

  /** Stops the write load, ends all pending requests, and stops publishing state. */
  async close(): Promise<void> {
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
    this.#listener = undefined;
    await this.#commandRunner.executor.close();
  }

  #showNotice(text: string, tone: Tone): void {
    this.#controls = { ...this.#controls, notice: { text: makePrintable(text), tone } };
  }

  #addEvent(event: ClusterEvent): void {
    const { atMs, node, kind } = event;
    if (REWINDING_EVENT_KINDS.has(kind)) this.#timeline.rewind(atMs);
    const line = describeEvent(event);
    if (line !== undefined) this.#timeline.addEvent({ ...line, atMs, node });
  }

  /**
   * Publishes the next frame. The keyspace is read first, so that a write appears in the logs and in the keyspace in the same
   * frame. A slow replica delays only one frame.
   */
  async #tick(timer: NodeJS.Timeout): Promise<void> {
    await this.#readKeyspace();
    this.#publish();
    // The next interval begins once React has drawn the frame, so that a slow machine has time left for the cluster.
    queueMicrotask(() => timer.refresh());
  }

  async #readKeyspace(): Promise<void> {
    const { filter, scrollOffset } = this.#controls;
    const count = this.#keyspaceRowCount - (this.#dashboard.keyspace.pinnedRow === undefined ? 0 : 1);
    await this.#keyspaceReader.update({ filter, offset: scrollOffset, count });
  }

  /** Shows the user's action immediately, and its effect on the keyspace as soon as the keyspace has been read. */
  async #publishNow(): Promise<void> {
    if (this.#listener === undefined) return;
    this.#publish();
    await this.#readKeyspace();
    this.#publish();
  }

  /** Publishes the state if it has changed, so that nothing is drawn while the cluster is idle. */
  #publish(): void {
    if (this.#listener === undefined) return;
    const dashboard = this.#buildState();
    if (isDeepStrictEqual(dashboard, this.#dashboard)) return;
    this.#dashboard = dashboard;
    this.#listener();
  }

  #buildState(): DashboardState {
    const view = this.#cluster.view();
    const uiState = this.#controls;
    const nodes = summarizeNodes(view, (this.#cluster.baseDelayMs ?? 0) > 0);
    const selectedNodeId =
      [uiState.chosenNodeId, view.leader].find((preferredId) => nodes.some(({ id }) => id === preferredId)) ??
      at(nodes, 0).id;
    return {
      uiState,
      selectedNodeId,
      summary: summarizeCluster(view, this.#commandRunner.executor),
      nodes,
      keyspace: this.#keyspaceReader.current,
      events: this.#timeline.listEvents(view.atMs),
      throughput: this.#timeline.listThroughput(view.atMs),
      tour: this.#commandRunner.tour.observe(),
      inspectedNode: uiState.page === 'details' ? findNode(view, selectedNodeId) : undefined,
    };
  }
}
