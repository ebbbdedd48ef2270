/** The past views of a cluster. Unchanged parts are stored once, and the oldest views are dropped. */
import { at } from '../../lib/assert.ts';
import type { Position } from './recording.ts';
import type { NodeView } from '../../cluster/view.ts';
import type { ShownView } from './view.ts';

const VIEWS_MAX = 2000;

interface StoredView {
  readonly view: ShownView;
  readonly position: Position;
  /** Whether an important event has happened since the previous view. */
  readonly isEvent: boolean;
}

export class PastViews {
  #views: StoredView[] = [];
  /**
   * The index of the view that is shown, and the position that it stands for, which may be a little later. It is undefined while
   * the present is shown.
   */
  #shown: { readonly index: number; readonly position: Position } | undefined;

  /** The past view that is shown, or undefined while the present is shown. */
  get shown(): ShownView | undefined {
    if (this.#shown === undefined) return undefined;
    const { view } = at(this.#views, this.#shown.index);
    const { atMs } = this.#shown.position;
    return view.time === undefined
      ? view
      : { ...view, atMs, time: { ...view.time, isRunning: false, isPast: true } };
  }

  /** The past position that is shown, or undefined while the present is shown. */
  get position(): Position | undefined {
    return this.#shown?.position;
  }

  /** Adds the newest view. A second view of the same moment replaces the first. */
  add(view: ShownView, { position, isEvent }: Pick<StoredView, 'position' | 'isEvent'>): void {
    const last = this.#views.at(-1);
    const isSameMoment = last !== undefined && last.view.atMs === view.atMs;
    if (isSameMoment) this.#views.pop();
    const nodes = view.nodes.map((node, i) => shareUnchangedParts(last?.view.nodes[i], node));
    this.#views.push({
      view: { ...view, nodes },
      position,
      isEvent: isEvent || (isSameMoment && last.isEvent),
    });
    if (this.#views.length > VIEWS_MAX) this.#views = this.#views.slice(VIEWS_MAX / 10);
  }

  /** Shows the previous view, or the previous event. Stops at the oldest. */
  back(to: 'turn' | 'event'): void {
    if (this.#views.length < 2) return;
    const from = this.#shown?.index ?? this.#views.length - 1;
    const index = this.#views.findLastIndex(({ isEvent }, i) => i < from && (isEvent || to === 'turn'));
    this.#show(Math.max(0, index));
  }

  /** Shows the next view, or the next event. After the last one it returns to the present. */
  forward(to: 'turn' | 'event'): void {
    const from = this.#shown?.index ?? this.#views.length;
    const index = this.#views.findIndex(({ isEvent }, i) => i > from && (isEvent || to === 'turn'));
    if (index === -1 || index === this.#views.length - 1) this.leave();
    else this.#show(index);
  }

  /** Shows a position, with the last view at or before it. */
  lookAt(position: Position): void {
    const { step, atMs, actCount } = position;
    const index = this.#views.findLastIndex(
      ({ position: stored }) => stored.step <= step && stored.atMs <= atMs && stored.actCount <= actCount,
    );
    this.#shown = { index: Math.max(0, index), position };
  }

  /** Drops all views after the one that is shown, because the run continues from there. */
  forget(): void {
    if (this.#shown !== undefined) this.#views = this.#views.slice(0, this.#shown.index + 1);
    this.#shown = undefined;
  }

  /** Drops all views, for the start of another run. */
  clear(): void {
    this.#views = [];
    this.#shown = undefined;
  }

  #show(index: number): void {
    this.#shown = { index, position: at(this.#views, index).position };
  }

  leave(): void {
    this.#shown = undefined;
  }
}

/** Reuses the large parts of the last view that did not change. */
function shareUnchangedParts(last: NodeView | undefined, node: NodeView): NodeView {
  const [before, status] = [last?.status, node.status];
  if (before === undefined || status === undefined) return node;
  const { raft, local } = status;
  const peers = reuseIfEqual(before.raft.peers, raft.peers);
  const members = reuseIfEqual(before.members, status.members);
  const engine = reuseIfEqual(before.engine, status.engine);
  const log = reuseIfEqual(before.local.log, local.log);
  const terms = reuseIfEqual(before.local.terms, local.terms);
  const recentKeys = reuseIfEqual(before.local.recentKeys, local.recentKeys);
  const parts = { raft: { ...raft, peers }, members, engine, local: { ...local, log, terms, recentKeys } };
  return { ...node, status: { ...status, ...parts } };
}

function reuseIfEqual<T>(before: T, value: T): T {
  return JSON.stringify(before) === JSON.stringify(value) ? before : value;
}
