/** Generates random membership changes. Some of them are no longer valid by the time they reach the leader. */

import { at } from '../../lib/assert.ts';
import type { Random } from '../../lib/random.ts';
import type { NodeId } from '../../raft/entry.ts';
import { type Config, type MemberChange, listMembers } from '../../raft/membership.ts';

/** Generates one to three changes that take effect together. */
export function generateChanges(config: Config, nodes: readonly NodeId[], random: Random): readonly MemberChange[] {
  const members = random.toShuffled(listMembers(config));
  const spares = random.toShuffled(nodes.filter((id) => !members.includes(id)));
  const count = random.chance(0.6) ? 1 : random.int(2, 3);
  const changes: MemberChange[] = [];
  for (let i = 0; i < count; i++) {
    const member = at(members, i % members.length);
    const spare = spares[i];
    const isGrowing = spare !== undefined && random.chance(config.voters.length <= 3 ? 0.7 : 0.4);
    if (isGrowing) changes.push({ kind: random.chance(0.8) ? 'add' : 'addLearner', node: spare, address: '' });
    else if (config.learners.includes(member) && random.chance(0.7)) changes.push({ kind: 'promote', node: member });
    else changes.push({ kind: 'remove', node: member });
  }
  return changes;
}

/** Formats changes as `add n4, remove n1`. */
export function formatChanges(changes: readonly MemberChange[]): string {
  return changes.map(({ kind, node }) => `${kind} n${node}`).join(', ');
}
