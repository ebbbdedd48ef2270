/** The user's handle on a node in virtual time. */

import { NODE_ACTION_TEXTS, type NodeActionKind } from '../../cluster/action-texts.ts';
import type { ClusterNode } from '../../cluster/api.ts';
import { checkClockState, checkDiskState } from '../../cluster/hardware.ts';
import type { LogAction } from '../../cluster/network-faults.ts';
import type { Hardware, NodeState, NodeStatus, NodeView } from '../../cluster/view.ts';
import { OxideError } from '../../lib/errors.ts';
import type { VirtualAction } from './api.ts';
import type { VirtualRun } from './virtual-run.ts';

/** The virtual time that a node takes to start. */
const BOOT_MS = 50;

export interface NodeContext {
  readonly run: VirtualRun;
  /** Reads the status of a running node. */
  readStatus(node: number): Required<NodeStatus>;
  /** Logs an event, and refreshes the view. */
  readonly logAction: LogAction;
  onChange(): void;
  compact(node: number): Promise<number>;
}

interface StartWaiter {
  readonly resolve: () => void;
  readonly reject: (error: OxideError) => void;
}

export class VirtualNode implements ClusterNode {
  readonly id: number;
  /** The address of the client port, which a node in virtual time does not have. */
  readonly client: string = '';
  readonly #context: NodeContext;
  #state: NodeState = 'starting';
  #stateReason = '';
  #isWiped = false;
  #stateChangedMs: number;
  /** The last status, which is stale while the node is frozen or crashed. */
  #status: NodeView['status'];
  #hardware: Hardware = { disk: 'healthy', clock: 'normal' };
  /**
   * The time and the scheduler's event count at which the status was read. The status is reused until one of them
   * changes.
   */
  #statusReadAt: { readonly ms: number; readonly eventCount: number } | undefined;
  /** The callers that wait for the node to start. */
  #startWaiters: StartWaiter[] = [];

  constructor(id: number, context: NodeContext) {
    this.id = id;
    this.#context = context;
    this.#stateChangedMs = this.#nowMs;
  }

  get state(): NodeState {
    return this.#state;
  }

  get isWiped(): boolean {
    return this.#isWiped;
  }

  async crash(): Promise<void> {
    if (this.#state === 'crashed') return;
    this.#log('crash');
    this.#context.run.perform({ kind: 'crash', node: this.id });
    this.#context.onChange();
  }

  async restart(): Promise<void> {
    if (this.#state === 'starting') return this.#waitUntilRunning();
    if (this.#state !== 'crashed') this.#context.run.perform({ kind: 'crash', node: this.id });
    this.#log('restart');
    return this.start();
  }

  /** Resolves when the node is running, `bootMs` of virtual time later. */
  start(bootMs: number = BOOT_MS): Promise<void> {
    const startPromise = this.#waitUntilRunning();
    this.#context.run.perform({ kind: 'start', node: this.id, bootMs });
    this.#context.onChange();
    return startPromise;
  }

  freeze(): void {
    if (this.#state !== 'running') {
      throw new OxideError('unavailable', `Node ${this.id} is ${this.#state}, not running`);
    }
    this.#context.run.perform({ kind: 'freeze', node: this.id });
    this.#log('freeze');
  }

  thaw(): void {
    if (this.#state !== 'frozen') throw new OxideError('unavailable', `Node ${this.id} is ${this.#state}, not frozen`);
    this.#context.run.perform({ kind: 'thaw', node: this.id });
    this.#log('thaw');
  }

  async wipe(): Promise<void> {
    this.#context.run.perform({ kind: 'wipe', node: this.id });
    this.#log('wipe');
  }

  /** Records that the node's new directory belongs to a new cluster, in which no peer rejects it. */
  forgetWipe(): void {
    this.#isWiped = false;
  }

  setDisk(state: Hardware['disk']): void {
    this.#checkNotRemoved();
    this.#context.run.perform({ kind: 'disk', node: this.id, disk: checkDiskState(state) });
  }

  setClock(state: Hardware['clock']): void {
    this.#checkNotRemoved();
    this.#context.run.perform({ kind: 'clock', node: this.id, clock: checkClockState(state) });
  }

  #checkNotRemoved(): void {
    if (!this.#context.run.scheduler.nodes.some(({ id }) => id === this.id)) {
      throw new OxideError('closed', `Node ${this.id} was removed`);
    }
  }

  compact(): Promise<number> {
    return this.#context.compact(this.id);
  }

  /** Called before each action on this node. */
  beforeAction(action: VirtualAction): void {
    // The last status is saved now, because it cannot be read once the node has stopped.
    if (this.#state === 'running' && ['freeze', 'crash', 'cutPower'].includes(action.kind)) this.#refreshStatus();
    if (action.kind === 'start') this.#setState('starting', '');
    if (action.kind === 'freeze') this.#setState('frozen', 'frozen on purpose');
    if (action.kind === 'thaw') this.#setState('running', '');
    // The scheduler reports only the crash of a running node, so the crash of a starting node is handled here.
    if (this.#state === 'starting' && (action.kind === 'crash' || action.kind === 'cutPower')) {
      this.handleDown('crashed while it started');
    }
    if (action.kind === 'disk') this.#hardware = { ...this.#hardware, disk: action.disk };
    if (action.kind === 'clock') this.#hardware = { ...this.#hardware, clock: action.clock };
    if (action.kind !== 'wipe') return;
    this.#isWiped = true;
    this.#status = undefined;
    this.#hardware = { ...this.#hardware, disk: 'healthy' };
    this.handleDown('its data directory was wiped');
  }

  handleStarted(): void {
    if (this.#state !== 'starting') return;
    this.#setState('running', '');
    for (const { resolve } of this.#startWaiters.splice(0)) resolve();
  }

  handleDown(reason: string): void {
    this.#setState('crashed', reason);
    const error = new OxideError('unavailable', `Node ${this.id} is not running: ${reason}`);
    for (const { reject } of this.#startWaiters.splice(0)) reject(error);
  }

  /** Returns the view of the node, to which the cluster adds `isIsolated`, `group` and `memberRole`. */
  view(): Omit<NodeView, 'isIsolated' | 'group' | 'memberRole'> {
    if (this.#state === 'running') this.#refreshStatus();
    // The `failing` fault makes only one write fail. Once that has happened, the disk is shown as healthy again.
    if (this.#hardware.disk === 'failing' && this.#status?.storage === 'failed') {
      this.#hardware = { ...this.#hardware, disk: 'healthy' };
    }
    return {
      id: this.id,
      state: this.#state,
      reason: this.#stateReason,
      stateMs: this.#nowMs - this.#stateChangedMs,
      threadId: undefined,
      client: this.client,
      status: this.#status,
      hardware: this.#hardware,
    };
  }

  get #nowMs(): number {
    return this.#context.run.scheduler.nowMs;
  }

  #refreshStatus(): void {
    const now = { ms: this.#nowMs, eventCount: this.#context.run.scheduler.eventCount };
    if (this.#statusReadAt?.ms === now.ms && this.#statusReadAt.eventCount === now.eventCount) return;
    this.#status = this.#context.readStatus(this.id);
    this.#statusReadAt = now;
  }

  #waitUntilRunning(): Promise<void> {
    const startPromise = new Promise<void>((resolve, reject) => this.#startWaiters.push({ resolve, reject }));
    // Not every caller awaits the promise, so its rejection must not count as unhandled.
    startPromise.catch(() => undefined);
    return startPromise;
  }

  #setState(state: NodeState, reason: string): void {
    this.#state = state;
    this.#stateReason = reason;
    this.#stateChangedMs = this.#nowMs;
    this.#statusReadAt = undefined;
  }

  #log(kind: NodeActionKind): void {
    this.#context.logAction(
      this.id,
      kind === 'restart' ? { kind, threadId: undefined } : { kind },
      NODE_ACTION_TEXTS[kind],
    );
  }
}
