/** Drives live clusters of the lab, for its tests and for `npm run tool -- lab live hour`. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { EventLine } from '../../../src/dashboard/state/dashboard-state.ts';
import { LiveCluster } from '../../../src/lab/live/cluster.ts';
import type { LiveView, NodeAction } from '../../../src/lab/live/protocol.ts';
import { at } from '../../../src/lib/assert.ts';
import { Random } from '../../../src/lib/random.ts';
import { type Fixture, withFixture } from '../fixtures.ts';

const NODE_IDS = [1, 2, 3, 4, 5];

/**
 * A cluster that keeps its events. Waiting throws once the cluster has ended, or has seen a violation that is not
 * waited for.
 */
export class WatchedCluster extends LiveCluster {
  readonly events: readonly EventLine[];
  #endText: string | undefined;
  #commandCount = 0;

  constructor(path: string) {
    const events: EventLine[] = [];
    super(path, (event) => events.push(event));
    this.events = events;
    void this.ended.then((failure) => (this.#endText = `The cluster has ended: ${JSON.stringify(failure)}`));
  }

  /** Calls `onPoll` after each check that fails. */
  async waitUntil(isDone: (view: LiveView) => boolean, onPoll?: () => void): Promise<void> {
    await this.started;
    while (this.#endText === undefined && !isDone(this.view)) {
      if (this.view.violation !== undefined) throw new Error(this.view.violation.text);
      onPoll?.();
      await sleep(25);
    }
    if (this.#endText !== undefined) throw new Error(this.#endText);
  }

  /** Makes a move without waiting for it. The cluster may refuse it. */
  make(command: string): void {
    this.control({ kind: 'make', move: { command } }).catch(() => undefined);
  }

  act(action: NodeAction, node: number): void {
    this.make(`${action} n${node}`);
  }

  /** Ends all faults. */
  repair(): void {
    for (const command of ['heal', 'restart all', ...NODE_IDS.map((id) => `thaw n${id}`)]) this.make(command);
  }

  /** Hands new commands to the leader, if there is one. */
  write(count = 1): void {
    for (let i = 0; i < count && this.view.leader !== 0; i++) {
      this.make(`set x ${++this.#commandCount}`);
    }
  }

  /** Ends all faults, and waits until all nodes have applied a new command. */
  async recover(): Promise<void> {
    this.repair();
    const stepCount = this.view.stepCount;
    const isRecovered = ({ nodes }: LiveView): boolean =>
      nodes.every(({ status, values }) => status === 'running' && values.get('recovered') === `${stepCount}`);
    let seenView: LiveView | undefined;
    await this.waitUntil(isRecovered, () => {
      if (seenView === this.view) return;
      seenView = this.view;
      const leader = seenView.nodes[seenView.leader - 1];
      const hasOwnTerm = leader?.terms.at(-1)?.term === leader?.currentTerm;
      if (leader !== undefined && !(hasOwnTerm && leader.values.get('recovered') === `${stepCount}`)) {
        this.make(`set recovered ${stepCount}`);
      }
    });
  }
}

export function withCluster<T>(fixture: Fixture, use: (cluster: WatchedCluster) => Promise<T>): Promise<T> {
  return withFixture(fixture, async (path) => {
    const cluster = new WatchedCluster(path);
    try {
      await cluster.started;
      return await use(cluster);
    } finally {
      await cluster.close();
    }
  });
}

/** Injects faults and repairs under a write load, and then recovers. It throws at a violation or an error. */
export async function runRandomFaults(cluster: WatchedCluster, seed: number, actionCount: number): Promise<void> {
  const random = new Random(seed);
  for (let i = 0; i < actionCount; i++) {
    const ids = NODE_IDS.map((id) => ({ id, rank: random.fraction() }))
      .toSorted((a, b) => a.rank - b.rank)
      .map(({ id }) => id);
    const target = (random.chance(0.5) && cluster.view.leader) || at(ids, 0);
    const repair = (): void => cluster.repair();
    const actions = [
      () => cluster.act('crash', target),
      () => cluster.act('restart', target),
      () => cluster.act('freeze', target),
      () => cluster.make(`isolate n${target}`),
      () => cluster.make(`partition n${ids.slice(0, 2).join(' n')} | n${ids.slice(2).join(' n')}`),
      () => cluster.make(`lossy n${at(ids, 0)}>n${at(ids, 1)} 30%`),
      () => cluster.make(`slow n${at(ids, 0)}>n${at(ids, 1)} 200ms`),
      repair,
      repair,
    ];
    at(actions, Math.floor(random.fraction() * actions.length))();
    const endMs = performance.now() + 500 * random.fraction();
    await cluster.waitUntil(
      () => performance.now() > endMs,
      () => cluster.write(),
    );
  }
  await cluster.recover();
  if (cluster.view.violation !== undefined) throw new Error(cluster.view.violation.text);
}

/** Writes, as fast as the cluster commits, until it has committed `commandCount` commands. */
export async function commitCommands(cluster: WatchedCluster, commandCount: number, perView: number): Promise<void> {
  let seenView: LiveView | undefined;
  await cluster.waitUntil(
    ({ committedCount }) => committedCount >= commandCount,
    () => {
      const { nodes, leader } = cluster.view;
      const { lastIndex = 0, commitIndex = 0 } = nodes[leader - 1] ?? {};
      if (seenView !== cluster.view) cluster.write(lastIndex - commitIndex > 2 * perView ? 1 : perView);
      seenView = cluster.view;
    },
  );
}
