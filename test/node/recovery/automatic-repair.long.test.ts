/**
 * Checks that automatic repair keeps the only copy of data, whichever file system call fails during a membership
 * change.
 */
import { describe, expect, test } from 'vitest';
import { hasOtherVoters } from '../../../src/raft/membership.ts';
import type { Fault } from '../../../src/sim/engine/disk.ts';
import type { NodeNetwork } from '../../support/node-network.ts';
import { LSM_STORAGE, flipBit } from './damaged-files.ts';
import { REMOVE_NODE_1, changeMembers, expectStartToChangeNothing, startTwoVoters } from './repair-fixture.ts';

/** Damages the oldest record of a stopped node's log, which hides all configurations in the log from its recovery. */
function damageLog(network: NodeNetwork, id: number): void {
  const { fs } = network.host(id);
  flipBit(fs, `data/wal/${fs.list('data/wal')[0] ?? ''}`, 60);
}

describe.each([
  ['memory', { kind: 'memory' }],
  ['lsm', LSM_STORAGE],
] as const)('automatic repair with the %s engine', (_, storage) => {
  test.each<Fault>([{ kind: 'powerCut' }, { kind: 'error', errno: 'ENOSPC' }])(
    'a node that has committed alone keeps its damaged log, after %j at any call during the removal of its peer',
    (fault) => {
      for (let callNumber = 1, hasFailed = true; hasFailed; callNumber++) {
        const network = startTwoVoters(storage);
        const host = network.host(2);
        const firstFailedCall = host.fs.callCount + callNumber;
        // A full disk stays full for new files, while the log can still grow into space that it has allocated.
        host.fs.intercept = ({ number, kind }) =>
          (fault.kind === 'powerCut' ? number === firstFailedCall : number >= firstFailedCall && kind === 'create')
            ? fault
            : undefined;
        changeMembers(network, REMOVE_NODE_1);
        hasFailed = !host.isUp || host.runningNode.status().storage !== 'ok';
        if (fault.kind === 'powerCut') host.fs.intercept = () => undefined;
        if (!host.isUp) network.start(2);
        network.run(network.nowMs + 3000);
        const { config, commit, configIndex } = host.runningNode.status().raft;
        const isAlone = !hasOtherVoters(config, 2) && commit >= configIndex;
        expect(isAlone || hasFailed).toBe(true);
        if (!isAlone) continue;
        network.cutPower(2);
        damageLog(network, 2);
        expectStartToChangeNothing(network, 2);
      }
    },
  );
});
