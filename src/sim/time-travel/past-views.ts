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
  /** See {@link factsOf}. */
  readonly facts: string;
}

export class PastViews {
  #views: StoredView[] = [];
  /** The index of the view that is shown; undefined: the present. */
  #shownIndex: number | undefined;

  /** The view that is shown; undefined for the present. */
  get shown(): ShownView | undefined {
    if (this.#shownIndex === undefined) return undefined;
    const { view } = at(this.#views, this.#shownIndex);
    const endMs = this.#views.at(-1)?.view.atMs ?? view.atMs;
    return view.time === undefined
      ? view
      : { ...view, time: { ...view.time, isRunning: false, isPast: true, endMs } };
  }

  /** The position in the run that is shown; undefined for the present. */
  get position(): Position | undefined {
    return this.#shownIndex === undefined ? undefined : at(this.#views, this.#shownIndex).position;
  }

  /** The times at which the cluster's state changed, oldest first, followed by the present time. */
  get moments(): readonly number[] {
    const all = this.#views;
    const changed = all.filter(({ facts }, i) => facts !== all[i - 1]?.facts || i === all.length - 1);
    return changed.map(({ view }) => view.atMs);
  }

  /** Adds the newest view. A second one of the same moment replaces the first. */
  add(view: ShownView, { position, isEvent }: Pick<StoredView, 'position' | 'isEvent'>): void {
    const last = this.#views.at(-1);
    const isAgain = last !== undefined && last.view.atMs === view.atMs;
    if (isAgain) this.#views.pop();
    const nodes = view.nodes.map((node, i) => keepSame(last?.view.nodes[i], node));
    this.#views.push({
      view: { ...view, nodes },
      position,
      isEvent: isEvent || (isAgain && last.isEvent),
      facts: factsOf(view),
    });
    if (this.#views.length > VIEWS_MAX) this.#views = this.#views.slice(VIEWS_MAX / 10);
  }

  /** Shows the previous view, or the previous event. Stops at the oldest. */
  back(to: 'turn' | 'event'): void {
    if (this.#views.length < 2) return;
    const from = this.#shownIndex ?? this.#views.length - 1;
    const index = this.#views.findLastIndex(({ isEvent }, i) => i < from && (isEvent || to === 'turn'));
    this.#shownIndex = Math.max(0, index);
  }

  /** Shows the next view, or the next event. After the last one it returns to the present. */
  forward(to: 'turn' | 'event'): void {
    const from = this.#shownIndex ?? this.#views.length;
    const index = this.#views.findIndex(({ isEvent }, i) => i > from && (isEvent || to === 'turn'));
    this.#shownIndex = index === -1 || index === this.#views.length - 1 ? undefined : index;
  }

  /** Shows the last view at or before a time. */
  lookAtTime(atMs: number): void {
    const index = Math.max(
      0,
      this.#views.findLastIndex(({ view }) => view.atMs <= atMs),
    );
    this.#shownIndex = index >= this.#views.length - 1 ? undefined : index;
  }

  /** Shows the last view at or before a position. */
  lookAt({ step, actCount }: Position): void {
    const index = this.#views.findLastIndex(
      (stored) => stored.position.step <= step && stored.position.actCount <= actCount,
    );
    this.#shownIndex = Math.max(0, index);
  }

  /** Drops all views after the one that is shown: the run continues from there. */
  forget(): void {
    if (this.#shownIndex !== undefined) this.#views = this.#views.slice(0, this.#shownIndex + 1);
    this.#shownIndex = undefined;
  }

  /** Drops all views: another run begins. */
  clear(): void {
    this.#views = [];
    this.#shownIndex = undefined;
  }

  leave(): void {
    this.#shownIndex = undefined;
  }
}

/** All that changes only when something happens, as a text to compare. */
function factsOf({ nodes, links }: ShownView): string {
  const facts = nodes.map(({ id, state, cut, group, status }) => {
    const { role, term, vote, votes, leader, commit, last, durable, peers } = status?.raft ?? {};
    return [id, state, cut, group, role, term, vote, votes, leader, commit, last, durable, peers];
  });
  return JSON.stringify([facts, links]);
}

/** Reuses the large parts of the last view that did not change. */
function keepSame(last: NodeView | undefined, node: NodeView): NodeView {
  const [before, status] = [last?.status, node.status];
  if (before === undefined || status === undefined) return node;
  const { raft, local } = status;
  const peers = same(before.raft.peers, raft.peers);
  const members = same(before.members, status.members);
  const engine = same(before.engine, status.engine);
  const log = same(before.local.log, local.log);
  const terms = same(before.local.terms, local.terms);
  const rows = same(before.local.rows, local.rows);
  const parts = { raft: { ...raft, peers }, members, engine, local: { ...local, log, terms, rows } };
  return { ...node, status: { ...status, ...parts } };
}

function same<T>(before: T, value: T): T {
  return JSON.stringify(before) === JSON.stringify(value) ? before : value;
}
