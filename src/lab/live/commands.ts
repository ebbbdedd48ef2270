/** Executes the dashboard's commands on a cluster of the student's nodes. */

import { createUnknownNodeError } from '../../cluster/options.ts';
import { STORE_CONTROLS } from '../../dashboard/input/actions.ts';
import type { CommandOutcome } from '../../dashboard/input/command-runner.ts';
import type { Controls } from '../../dashboard/state/dashboard-state.ts';
import type { Timeline } from '../../dashboard/state/timeline.ts';
import { getErrorMessage } from '../../lib/errors.ts';
import { type Action, resolveLeader } from '../../script/action.ts';
import { parseCommand } from '../../script/commands.ts';
import { checkPauseChange } from '../../script/stepping.ts';
import { LOAD_KEYS } from '../../script/workload.ts';
import { type Language, spell } from '../languages.ts';
import type { Stage } from '../protocol.ts';
import { checkIsObservable } from './breakpoints.ts';
import type { LiveCluster } from './cluster.ts';
import { type Move, MoveRecorder } from './moves.ts';
import type { Control, ControlResult, LiveNodeView } from './protocol.ts';

/** A leader may collect commands before it appends them, but hardly for this long. */
const APPEND_MS_MAX = 2000;

export const LAB_CONTROLS: Controls = {
  unavailableKeys: ['m', 't'],
  commandHint: 'set KEY VALUE · crash n1 · cut n1>n2',
  commandNames: [
    ...'crash restart freeze thaw isolate rejoin partition heal cut slow lossy'.split(' '),
    ...'set get load snapshot pause step resume run timeout reload'.split(' '),
  ],
  commandHelp: [
    ['reload', 'run your saved code'],
    ...STORE_CONTROLS.commandHelp.filter(([syntax]) =>
      /^(set|run|timeout|crash|partition|cut|slow|lossy) /.test(syntax),
    ),
    ['snapshot n1', 'needs stage 5'],
    ['get x', 'needs stage 6'],
  ],
};

export class LiveCommands {
  readonly moves: MoveRecorder = new MoveRecorder();
  readonly #cluster: LiveCluster;
  readonly #timeline: Timeline;
  readonly #language: Language | undefined;
  #load: { readonly rate: number; readonly timer?: NodeJS.Timeout } = { rate: 0 };
  #writeCount = 0;
  #appendTimer: NodeJS.Timeout | undefined;

  constructor(cluster: LiveCluster, timeline: Timeline, language: Language | undefined) {
    this.#cluster = cluster;
    this.#timeline = timeline;
    this.#language = language;
  }

  /** The rate of the write load, in commands per second. */
  get loadRate(): number {
    return this.#load.rate;
  }

  async run(command: string, onWait?: () => void): Promise<CommandOutcome> {
    const parsed = parseCommand(command, {});
    if (parsed.kind === 'error') return { failure: parsed.message };
    return await this.make({ command, action: parsed.action }, onWait);
  }

  /** Makes a move, and records it if it changes the cluster. */
  async make({ command, action: wantedAction, advancesMax }: Move, onWait?: () => void): Promise<CommandOutcome> {
    try {
      const action = resolveLeader(wantedAction, this.#cluster.view.leader);
      const control = this.#toControl(action, advancesMax);
      if (control === undefined) {
        const response = this.#perform(action) ?? '';
        // The load sends nothing in a pause.
        if (action.kind !== 'workload') this.moves.add({ command, action });
        return { action, response };
      }

      if (control.kind === 'runUntil') onWait?.();
      if (control.kind === 'resume') this.moves.noteFreeRun();
      const pendingResult = this.#cluster.control(control);
      this.moves.add(
        pendingResult.then(
          (result) => completeMove({ command, action }, result),
          () => undefined,
        ),
      );
      const { text, isFailure } = await pendingResult;
      if (isFailure) throw new Error(text);
      return { action, response: text };
    } catch (error) {
      return { failure: `${command} failed: ${getErrorMessage(error)}` };
    }
  }

  close(): void {
    clearTimeout(this.#appendTimer);
    clearInterval(this.#load.timer);
  }

  /** Returns undefined unless the action concerns the cluster's time. */
  #toControl(action: Action, advancesMax: number | undefined): Control | undefined {
    const { kind } = action;
    const { pause } = this.#cluster;
    if (kind === 'pause' || kind === 'resume') {
      checkPauseChange(kind, { isPaused: pause !== undefined, isStepping: pause === 'stepping' });
      return { kind };
    }
    if (kind === 'step') return { kind, advancesMax };
    if (kind === 'timeout') return { kind, node: this.#getNode(action.node).id };
    if (kind !== 'runFor' || action.until === undefined) return undefined;

    checkIsObservable(action.until);
    for (const id of action.until.nodeIds) this.#getNode(id);
    return { kind: 'runUntil', condition: action.until.text, limitMs: action.ms, advancesMax };
  }

  #perform(action: Action): string | void {
    const { network, view } = this.#cluster;
    const { kind } = action;
    if (kind === 'crash' || kind === 'restart' || kind === 'freeze' || kind === 'thaw') {
      const { id, status } = this.#getNode(action.node);
      if (status === 'crashed' && kind !== 'restart') throw new Error(`n${id} is down. Restart it with r`);
      if (kind === 'thaw' && status !== 'frozen') throw new Error(`n${id} is not frozen`);
      return this.#cluster.act(kind, id);
    }
    if (kind === 'crashAll') return this.#actOnAll('crash');
    if (kind === 'restartAll') return this.#actOnAll('restart');

    if (kind === 'isolate' || kind === 'rejoin') return network[kind](this.#getNode(action.node).id);
    if (kind === 'partition') return network.partition(action.groups);
    if (kind === 'link') return network.link(this.#getNode(action.from).id, this.#getNode(action.to).id, action.faults);
    if (kind === 'heal') return network.heal();
    if (kind === 'workload') return this.#setLoad(action.isOn ? (action.rate ?? 20) : 0);
    if (kind === 'change' && action.change.kind === 'snapshot') {
      return this.#offerSnapshot(this.#getNode(action.change.node));
    }
    if (kind !== 'request' || (action.request.kind !== 'set' && action.request.kind !== 'get')) {
      throw new Error('the lab has no such command. Press ? for a list');
    }

    if (action.request.kind === 'get') this.#requireStage(6, 'onRead');
    const node = view.nodes[(action.via ?? view.leader) - 1];
    if (node?.role !== 'leader' || node.status === 'crashed') {
      throw new Error(
        `only a leader takes commands, and ${node === undefined ? 'there is none' : `n${node.id} is not one`}`,
      );
    }
    if (action.request.kind === 'set') {
      this.#submit(`${action.request.key}=${action.request.value}`, node, 'command');
    } else {
      this.#cluster.read(action.request.key, node.id);
    }
    return `sent to n${node.id}`;
  }

  #submit(command: string, node: LiveNodeView, kind: 'command' | 'load'): void {
    const { atMs } = this.#cluster.view;
    this.#cluster.submit(command, node.id, kind);
    this.#appendTimer ??= setTimeout(() => this.#warnOfEmptyLog(node, atMs), APPEND_MS_MAX);
  }

  #offerSnapshot({ id, status, appliedCount }: LiveNodeView): string {
    this.#requireStage(5, 'onSnapshot');
    if (status === 'crashed') throw new Error(`n${id} is down. Restart it with r`);
    if (appliedCount === 0) throw new Error(`n${id} has applied nothing yet. Press w to send commands`);
    if (this.#cluster.view.violation !== undefined) throw new Error('after a violation, no state is known to be right');
    this.#cluster.offerSnapshot(id);
    return `offered to n${id}`;
  }

  #requireStage(stage: Stage, method: string): void {
    if (this.#cluster.view.optionalStages.includes(stage)) return;
    throw new Error(`your node has no method ${spell(method, this.#language)} (stage ${stage})`);
  }

  /** Crashes all nodes that are up, or restarts all that are down. */
  #actOnAll(action: 'crash' | 'restart'): void {
    const isRestart = action === 'restart';
    const nodes = this.#cluster.view.nodes.filter(({ status }) => (status === 'crashed') === isRestart);
    if (nodes.length === 0) throw new Error(isRestart ? 'no node is down' : 'every node is down');
    for (const { id } of nodes) this.#cluster.act(action, id);
  }

  /**
   * A node that has only passed stage 1 ignores commands. The warning is given once, and never about a node that has
   * moved on, or that a pause has left no time.
   */
  #warnOfEmptyLog({ id, threadId, currentTerm }: LiveNodeView, sentAtMs: number): void {
    const now = this.#getNode(id);
    const { atMs } = this.#cluster.view;
    const text = 'got a command, but its log is still empty (stage 2)';
    const isUndisturbed = now.status === 'running' && now.threadId === threadId && now.currentTerm === currentTerm;
    if (isUndisturbed && now.lastIndex === 0 && atMs - sentAtMs > APPEND_MS_MAX / 2) {
      this.#timeline.addEvent({ node: id, text, tone: 'warning', atMs });
    } else {
      this.#appendTimer = undefined;
    }
  }

  #setLoad(rate: number): void {
    clearInterval(this.#load.timer);
    const write = (): void => {
      const { view, pause } = this.#cluster;
      const leader = view.nodes[view.leader - 1];
      if (leader === undefined || pause !== undefined) return;
      this.#submit(`${LOAD_KEYS[this.#writeCount % 3]}=${++this.#writeCount}`, leader, 'load');
    };
    this.#load = rate === 0 ? { rate } : { rate, timer: setInterval(write, 1000 / rate) };
  }

  #getNode(id: number): LiveNodeView {
    const node = this.#cluster.view.nodes[id - 1];
    if (node === undefined) throw createUnknownNodeError(id);
    return node;
  }
}

/** Adds what a repetition must know about a control. Returns undefined if the control has changed nothing. */
function completeMove(move: Move, { isFailure, progress }: ControlResult): Move | undefined {
  if (move.action.kind === 'timeout') return isFailure ? undefined : move;
  if (progress.advanceCount === 0) return undefined;
  const advancesMax = progress.isCutShort ? progress.advanceCount : Infinity;
  return { ...move, advancesMax, hasFailed: isFailure, isDisturbed: progress.isDisturbed === true };
}
