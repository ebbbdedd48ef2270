import { describe, expect, it } from 'vitest';
import type { Entry, NodeState } from '../../../src/lab/protocol.ts';
import { SafetyChecker } from '../../../src/lab/search/safety.ts';
import { INITIAL_STATE } from '../../../src/lab/search/simulation.ts';
import { at } from '../../../src/lib/assert.ts';

const LOG: readonly Entry[] = Array.from({ length: 100 }, (_, i) => ({ term: 1, command: `c${i + 1}` }));

/** Returns a function that takes a step in a cluster in which n1 and n2 have committed `LOG`, and n3 has nothing. */
function createCluster(): (id: number, changes: Partial<NodeState>) => void {
  const nodes = [1, 2, 3].map((id) => ({ id, state: INITIAL_STATE }));
  const checker = new SafetyChecker(nodes, 4);
  const step = (id: number, changes: Partial<NodeState>): void => {
    const node = at(nodes, id - 1);
    const previousState = node.state;
    node.state = { ...previousState, ...changes };
    checker.checkState(node, previousState);
  };
  for (const id of [1, 2]) step(id, { currentTerm: 1, log: LOG });
  for (const id of [1, 2]) step(id, { commitIndex: LOG.length });
  return step;
}

describe('the checker looks at old entries when a step affects them', () => {
  it('finds a new leader that lacks an entry', () => {
    const step = createCluster();
    step(3, { log: LOG.slice(0, 50) });
    expect(() => step(3, { role: 'leader', currentTerm: 2 })).toThrow('n3 leads term 2 without c51¹');
  });

  it('finds a committed entry that is removed', () => {
    expect(() => createCluster()(2, { log: LOG.slice(0, 50), commitIndex: 50 })).toThrow('c51¹, but it is in only 1');
  });

  it('finds a replaced entry below commitIndex', () => {
    const log = [...LOG.slice(0, 99), { term: 2, command: 'z' }];
    expect(() => createCluster()(2, { log })).toThrow('At index 100, n1 has committed c100¹ and n2 z².');
  });

  it('finds equal entries with different predecessors, and shows only the ends of the logs', () => {
    const log = LOG.with(49, { term: 0, command: 'z' });
    expect(() => createCluster()(3, { log })).toThrow(/^Entry 51 .* n1 had \[… c40¹ .* and n3 has \[… .* z⁰ c51¹\]\.$/);
  });
});
