/** States what the nodes recovered from their data directories when the demo started. */

import type { ClusterEvent } from '../../cluster/view.ts';

export class Recovery {
  /** The first recovery of each node. Later ones follow a crash, which has an outcome of its own. */
  readonly #stateById = new Map<number, { readonly term: number; readonly lastIndex: number }>();

  observe({ node, detail }: ClusterEvent): void {
    if (detail.kind === 'recover' && !this.#stateById.has(node)) this.#stateById.set(node, detail);
  }

  /** Returns undefined if no node had a log. */
  describe(): string | undefined {
    const states = [...this.#stateById.values()];
    const lastIndex = Math.max(0, ...states.map((state) => state.lastIndex));
    if (lastIndex === 0) return undefined;

    const term = Math.max(...states.map((state) => state.term));
    return `Recovered the last run's data from disk: term ${term}, and the log up to index ${lastIndex}.`;
  }
}
