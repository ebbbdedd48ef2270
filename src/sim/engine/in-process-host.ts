/** A host that runs all simulated nodes on the current thread and calls them directly. */

import { assert } from '../../lib/assert.ts';
import { SAFETY_HOOKS } from '../../node/safety-hooks.ts';
import type { NodeId } from '../../raft/entry.ts';
import { RULES } from '../../raft/rules.ts';
import type { MutantRegistry, HostCall, HostResult, NodeHost } from './host.ts';
import { SimDisk } from './sim-disk.ts';
import { SimNode } from './sim-node.ts';

interface InProcessOptions {
  readonly seed: string;
  /** Looks up mutants by name. Without it, only correct nodes can run. */
  readonly mutantRegistry?: MutantRegistry | undefined;
}

const rejectMutants: MutantRegistry = (name) => {
  assert(name === undefined, `No mutant registry was given for the mutant "${name}"`);
  return { rules: RULES, safetyHooks: SAFETY_HOOKS };
};

export class InProcessHost implements NodeHost {
  readonly #nodes: Map<NodeId, SimNode> = new Map();
  readonly #options: InProcessOptions;

  constructor(options: InProcessOptions) {
    this.#options = options;
  }

  call(id: NodeId, call: HostCall): HostResult {
    return this.node(id).call(call);
  }

  /** Returns a node, so that the caller can read its state between calls. */
  node(id: NodeId): SimNode {
    const { seed, mutantRegistry = rejectMutants } = this.#options;
    const node = this.#nodes.get(id) ?? new SimNode(new SimDisk({ seed: `${seed}/disk/${id}` }), mutantRegistry);
    this.#nodes.set(id, node);
    return node;
  }
}
