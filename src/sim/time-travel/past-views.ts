/** The past views of a cluster. Unchanged parts are stored once, and the oldest views are dropped. */
import { at } from '../../lib/assert.ts';
import type { Position } from './recording.ts';
import type { NodeView } from '../../cluster/view.ts';
import type { ClusterViewWithTime } from './view.ts';

const VIEWS_MAX = 2000;

interface StoredView {
  readonly view: ClusterViewWithTime;
  readonly position: Position;
  /** Whether an important event has happened since the previous view. */
  readonly hasImportantEvent: boolean;
}

export class PastViews {
  #views: StoredView[] = [];
  /**
   * The cursor is undefined while the present is shown. Otherwise `index` selects the stored view that is shown, and
   * `position` is the chosen position in the run. That position may be a little later than the one at which the view
   * was stored.
   */
  #cursor: { readonly index: number; readonly position: Position } | undefined;

  /** The past view that is shown, or undefined while the present is shown. */
  get shownView(): ClusterViewWithTime | undefined {
    if (this.#cursor === undefined) return undefined;
    const { view } = at(this.#views, this.#cursor.index);
    const { atMs } = this.#cursor.position;
    return view.time === undefined ? view : { ...view, atMs, time: { ...view.time, isRunning: false, isPast: true } };
  }

  /** The past position that is shown, or undefined while the present is shown. */
  get position(): Position | undefined {
    return this.#cursor?.position;
  }

  /** Adds the newest view. A second view of the same moment replaces the first. */
  add(
    view: ClusterViewWithTime,
    { position, hasImportantEvent }: Pick<StoredView, 'position' | 'hasImportantEvent'>,
  ): void {
    const lastView = this.#views.at(-1);
    const isSameMoment = lastView !== undefined && lastView.view.atMs === view.atMs;
    if (isSameMoment) this.#views.pop();
    const nodes = view.nodes.map((node, i) => shareUnchangedParts(lastView?.view.nodes[i], node));
    this.#views.push({
      view: { ...view, nodes },
      position,
      hasImportantEvent: hasImportantEvent || (isSameMoment && lastView.hasImportantEvent),
    });
    if (this.#views.length > VIEWS_MAX) this.#views = this.#views.slice(VIEWS_MAX / 10);
  }

  /**
   * Shows the previous view (`turn`), or the previous view with an important event (`event`). Stops at the oldest view.
   */
  stepBack(unit: 'turn' | 'event'): void {
    if (this.#views.length < 2) return;
    const currentIndex = this.#cursor?.index ?? this.#views.length - 1;
    const index = this.#views.findLastIndex(
      ({ hasImportantEvent }, i) => i < currentIndex && (hasImportantEvent || unit === 'turn'),
    );
    this.#show(Math.max(0, index));
  }

  /**
   * Shows the next view (`turn`), or the next view with an important event (`event`). After the last view it returns to
   * the present.
   */
  stepForward(unit: 'turn' | 'event'): void {
    const currentIndex = this.#cursor?.index ?? this.#views.length;
    const index = this.#views.findIndex(
      ({ hasImportantEvent }, i) => i > currentIndex && (hasImportantEvent || unit === 'turn'),
    );
    if (index === -1 || index === this.#views.length - 1) this.showPresent();
    else this.#show(index);
  }

  /** Shows a position, using the last view at or before it. */
  showPosition(position: Position): void {
    const { step, atMs, actionCount } = position;
    const index = this.#views.findLastIndex(
      ({ position: stored }) => stored.step <= step && stored.atMs <= atMs && stored.actionCount <= actionCount,
    );
    this.#cursor = { index: Math.max(0, index), position };
  }

  /** Drops all views after the one that is shown, because the run continues from there. */
  dropLaterViews(): void {
    if (this.#cursor !== undefined) this.#views = this.#views.slice(0, this.#cursor.index + 1);
    this.#cursor = undefined;
  }

  /** Drops all views, for the start of another run. */
  clear(): void {
    this.#views = [];
    this.#cursor = undefined;
  }

  #show(index: number): void {
    this.#cursor = { index, position: at(this.#views, index).position };
  }

  showPresent(): void {
    this.#cursor = undefined;
  }
}

/** Reuses the large parts of the last view that did not change. */
function shareUnchangedParts(previousNode: NodeView | undefined, node: NodeView): NodeView {
  const previousStatus = previousNode?.status;
  const status = node.status;
  if (previousStatus === undefined || status === undefined) return node;
  const { raft, local } = status;
  const peers = reuseIfEqual(previousStatus.raft.peers, raft.peers);
  const members = reuseIfEqual(previousStatus.members, status.members);
  const engine = reuseIfEqual(previousStatus.engine, status.engine);
  const log = reuseIfEqual(previousStatus.local.log, local.log);
  const terms = reuseIfEqual(previousStatus.local.terms, local.terms);
  const parts = { raft: { ...raft, peers }, members, engine, local: { ...local, log, terms } };
  return { ...node, status: { ...status, ...parts } };
}

function reuseIfEqual<T>(previous: T, value: T): T {
  return JSON.stringify(previous) === JSON.stringify(value) ? previous : value;
}
