/** Decides by experiment whether the lab understands a program's `matchIndex`. Its form is up to the student. */

import { Random } from '../../lib/random.ts';
import type { StudentProgram } from '../protocol.ts';
import { checkLiveness } from './liveness.ts';
import { Violation } from './safety.ts';
import { LabSimulation } from './simulation.ts';

/** The experiment is repeated, so that each node is down in turn, and different nodes lead. */
const EXPERIMENT_COUNT = 9;

/**
 * Replicates a command on a reliable network while one node is down. If the leader then seems to count entries that a
 * peer lacks, its `matchIndex` means something else: it may be indexed by position, or hold the index after the last
 * match.
 */
function hasUnknownMatchIndex(program: StudentProgram): boolean {
  for (let seed = 0; seed < EXPERIMENT_COUNT; seed++) {
    const simulation = new LabSimulation(program, 3, 3, 1);
    try {
      simulation.start(new Random(seed));
      checkLiveness(simulation, { seed, downNodeIds: [1 + (seed % 3)] });
    } catch (error) {
      if (!(error instanceof Violation)) throw error;
      // A node that cannot replicate or commit yet still shows its form. After other violations, its numbers may just
      // be wrong.
      if (error.property !== 'Commands arrive' && error.property !== 'Commands are applied') return false;
    }
    const leader = simulation.nodes.find(({ state }) => state.role === 'leader');
    if (leader?.peers.some((id) => (leader.state.matchIndex?.[id] ?? 0) > simulation.node(id).state.log.length)) {
      return true;
    }
  }
  return false;
}

/**
 * Hides a `matchIndex` that the lab would misread from all checks and hints. A wrong one then shows in wrong commits.
 */
export function hideUnknownMatchIndex(program: StudentProgram): StudentProgram {
  if (!hasUnknownMatchIndex(program)) return program;
  return {
    setMuted: (isMuted) => program.setMuted?.(isMuted),
    handle(...args) {
      const result = program.handle(...args);
      if (result.kind === 'error') return result;
      const { matchIndex: _, ...state } = result.state;
      return { ...result, state };
    },
  };
}
