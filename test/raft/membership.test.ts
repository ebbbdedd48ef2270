/** Tests of membership changes in the core. More cases are in scripts/membership. */

import { describe, expect, it } from 'vitest';
import {
  bootstrapConfig,
  applyMemberChanges,
  leaveJointConfig,
  decodeConfig,
  encodeConfig,
} from '../../src/raft/membership.ts';
import { RaftNetwork } from '../support/raft-network.ts';

describe('a membership change', () => {
  it('adds a node that is promoted automatically, and removes the leader', () => {
    const network = new RaftNetwork({ nodes: 4, voters: 3, seed: 1 });
    network.step(1, { kind: 'campaign' });
    network.run(network.nowMs + 100);
    expect(network.node(1).core.isLeader).toBe(true);
    network.changeMembers(1, 'add 4', { kind: 'add', node: 4, address: 'four' });
    network.run(network.nowMs + 300);
    for (const node of network.nodes) expect(node.core.log.config.voters).toEqual([1, 2, 3, 4]);
    network.changeMembers(1, 'remove 1', { kind: 'remove', node: 1 });
    network.run(network.nowMs + 2000);
    expect(network.node(1).core.isLeader).toBe(false);
    for (const id of [2, 3, 4]) expect(network.node(id).core.log.config.voters).toEqual([2, 3, 4]);
    expect(network.nodes.filter((node) => node.core.isLeader)).toHaveLength(1);
  });
});

describe('applyMemberChanges()', () => {
  const threeVoters = bootstrapConfig([1, 2, 3], new Map([[1, 'one']]));

  it('records the log index at which a member was added, so that a re-added member differs from the removed one', () => {
    const added = applyMemberChanges(threeVoters, [{ kind: 'add', node: 4, address: 'four' }], 10);
    if (!added.ok) throw new Error(added.problem);
    expect([...added.config.addedAtIndex]).toEqual([[4, 10]]);
    const removed = applyMemberChanges(added.config, [{ kind: 'remove', node: 4 }], 20);
    if (!removed.ok) throw new Error(removed.problem);
    expect([...removed.config.addedAtIndex]).toEqual([]);
    const addedAgain = applyMemberChanges(removed.config, [{ kind: 'add', node: 4, address: 'four' }], 30);
    if (!addedAgain.ok) throw new Error(addedAgain.problem);
    expect([...addedAgain.config.addedAtIndex]).toEqual([[4, 30]]);
    expect(decodeConfig(encodeConfig(addedAgain.config))).toEqual(addedAgain.config);
  });

  it('keeps the address of a removed voter until the joint configuration ends', () => {
    const change = applyMemberChanges(threeVoters, [{ kind: 'remove', node: 1 }], 10);
    if (!change.ok) throw new Error(change.problem);
    expect([...change.config.addresses]).toEqual([[1, 'one']]);
    expect([...leaveJointConfig(change.config).addresses]).toEqual([]);
  });

  it('rejects removing and re-adding a node in one change, because a wiped node would still vote in the outgoing configuration', () => {
    const change = applyMemberChanges(
      threeVoters,
      [
        { kind: 'remove', node: 2 },
        { kind: 'add', node: 2, address: 'two' },
      ],
      10,
    );
    expect(change).toEqual({ ok: false, problem: 'named_twice', node: 2 });
  });
});
