/** Checks that automatic repair never sets aside data that is intact, or that no peer can restore. */

import { afterEach, describe, expect, test, vi } from 'vitest';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { CorruptionError } from '../../../src/lib/errors.ts';
import { type MemberChange, hasOtherVoters } from '../../../src/raft/membership.ts';
import type { Fault } from '../../../src/sim/engine/disk.ts';
import type { StorageChoice } from '../../../src/storage/open-store.ts';
import { NodeNetwork } from '../../support/node-network.ts';
import {
  LSM_STORAGE,
  createPutRequest,
  damageFiles,
  expectNothingSetAside,
  expectRepaired,
  flipBit,
  readChecksums,
  requestFromLeader,
  takeEventLog,
} from './damaged-files.ts';

function writeAndCompact(network: NodeNetwork, count: number): void {
  for (let i = 0; i < count; i++) expect(requestFromLeader(network, createPutRequest(`k${i}`)).kind).toBe('done');
  network.run(network.nowMs + 200);
  for (const { id } of network.upHosts) expect(network.submitAndWait(id, { kind: 'compact' }).kind).toBe('ok');
}

function changeMembers(network: NodeNetwork, change: MemberChange): void {
  network.submit(network.runUntilElected().id, { kind: 'changeMembers', changes: [change] });
  network.run(network.nowMs + 1500);
}

const DATA_FOLDERS = ['wal', 'snapshots', 'lsm'];
const ADD_NODE_2: MemberChange = { kind: 'add', node: 2, address: 'host-2:1' };
const REMOVE_NODE_1: MemberChange = { kind: 'remove', node: 1 };

/** Starts a cluster with the only voter n1, which has a snapshot, and an empty n2 that waits to be added. */
function startOneVoter(storage: StorageChoice): NodeNetwork {
  const network = new NodeNetwork({ nodes: 1, seed: 3, storage, segmentBytesMax: 1000 });
  network.runUntilElected();
  writeAndCompact(network, 3);
  network.join();
  return network;
}

function startTwoVoters(storage: StorageChoice): NodeNetwork {
  const network = startOneVoter(storage);
  changeMembers(network, ADD_NODE_2);
  writeAndCompact(network, 3);
  expect(network.host(2).runningNode.status().raft.config.voters).toEqual([1, 2]);
  return network;
}

function expectStartToChangeNothing(network: NodeNetwork, id: number): void {
  const { fs } = network.host(id);
  const names = [...readChecksums(fs, DATA_FOLDERS).keys()];
  expect(() => network.start(id)).toThrow(CorruptionError);
  expect([...readChecksums(fs, DATA_FOLDERS).keys()]).toEqual(names);
  expectNothingSetAside(fs);
}

afterEach(() => void vi.restoreAllMocks());

describe.each([
  ['memory', { kind: 'memory' }],
  ['lsm', LSM_STORAGE],
] as const)('automatic repair with the %s engine', (_, storage) => {
  const [folder, suffix] = storage.kind === 'lsm' ? ['data/lsm', '.state'] : ['data/snapshots', '.jsonl'];

  test('an outvoted node raises the alarm, keeps its files, and does not start again', () => {
    const network = startOneVoter(storage);
    changeMembers(network, ADD_NODE_2);
    changeMembers(network, { kind: 'add', node: network.join(), address: 'host-3:1' });
    network.stopChecking();
    // In its turns, n3 computes a hash that no other node has.
    const { runningNode, fs } = network.host(3);
    const turn = runningNode.turn.bind(runningNode);
    vi.spyOn(runningNode, 'turn').mockImplementation((...parameters) => {
      const spy = vi.spyOn(StateMachine.prototype, 'stateHash').mockReturnValue('different');
      turn(...parameters);
      spy.mockRestore();
    });
    expect(requestFromLeader(network, createPutRequest('k')).kind).toBe('done');
    expect(network.runUntil(() => runningNode.status().storage === 'conflict', 20_000)).toBe(true);
    expect(runningNode.mustRestart).toBe(false);
    network.crash(3);
    expect(() => network.start(3)).toThrow(/contradict those of other nodes: At entry \d+ the state of a majority/);
    expectNothingSetAside(fs);
  });

  test('the only voter keeps its damaged snapshot although its log no longer tells that the founder has left', () => {
    const network = startTwoVoters(storage);
    changeMembers(network, REMOVE_NODE_1);
    network.crash(1);
    network.runUntilElected();
    writeAndCompact(network, 40);
    // The log segments are deleted one per turn.
    network.run(network.nowMs + 500);
    network.crash(2);
    damageFiles(network.host(2).fs, folder, suffix);
    expectStartToChangeNothing(network, 2);
  });

  test('the only voter keeps its damaged snapshot until the addition of a second voter is committed', () => {
    const network = startOneVoter(storage);
    const { runningNode, fs } = network.host(1);
    network.submit(1, { kind: 'changeMembers', changes: [ADD_NODE_2] });
    expect(network.runUntil(() => runningNode.status().raft.config.voters.includes(2), 5000)).toBe(true);
    network.crash(2);
    network.crash(1);
    damageFiles(fs, folder, suffix);
    expectStartToChangeNothing(network, 1);
  });

  test('a former only voter is repaired by the voter that was added', () => {
    const network = startTwoVoters(storage);
    network.submitAndWait(1, { kind: 'transferLeader', to: 2 });
    network.run(network.nowMs + 200);
    network.stopChecking();
    network.crash(1);
    damageFiles(network.host(1).fs, folder, suffix);
    expect(network.start(1)).toBe(true);
    network.run(network.nowMs + 3000);
    expectRepaired(network, 1);
    expect(network.host(1).fs.exists('data/only-voter')).toBe(false);
  });

  test.each([
    ['at the same index', false],
    ['once its disk has space', true],
  ])('a leader replaces its damaged snapshot %s, and repairs a follower with it', (_when, isDiskFull) => {
    const network = new NodeNetwork({ nodes: 3, seed: 5, storage });
    const leader = network.runUntilElected();
    const follower = network.host(leader.id === 1 ? 2 : 1);
    writeAndCompact(network, 10);
    const { snapshotIndex, raft } = leader.runningNode.status();
    network.stopChecking();
    network.crash(follower.id);
    for (const { fs } of [leader, follower]) damageFiles(fs, folder, suffix);
    network.start(follower.id);
    if (isDiskFull) {
      leader.fs.intercept = ({ kind, path }) =>
        kind === 'create' && path.startsWith(folder) ? { kind: 'error', errno: 'ENOSPC' } : undefined;
      network.run(network.nowMs + 3000);
      expect(follower.runningNode.status().keys).toBe(0);
      leader.fs.intercept = () => undefined;
    }
    network.run(network.nowMs + 3000);
    expectRepaired(network, follower.id);
    expect(leader.runningNode.status()).toMatchObject({ snapshotIndex, storage: 'ok', raft: { term: raft.term } });
    expect(takeEventLog(network, leader.id).match(/to replace a damaged one/g)).toHaveLength(1);
    network.cutPower(leader.id);
    network.start(leader.id);
    expect(leader.runningNode.status().keys).toBe(10);
    expectNothingSetAside(leader.fs);
  });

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

test('a leader that finds a damaged table while it sends a snapshot hands over, and then sets its data aside', () => {
  const network = new NodeNetwork({ nodes: 3, seed: 5, storage: LSM_STORAGE });
  const leader = network.runUntilElected();
  network.isolate(leader.id === 1 ? 2 : 1);
  expect(requestFromLeader(network, createPutRequest('k')).kind).toBe('done');
  expect(requestFromLeader(network, { kind: 'compact' }).kind).toBe('ok');
  damageFiles(leader.fs, 'data/lsm', '.sst');
  network.heal();
  expect(network.runUntil(() => leader.runningNode.mustRestart, 20_000)).toBe(true);
  expect(takeEventLog(network, leader.id)).toMatch(/Cannot send "[^"]*\.sst".*leadership to n.*stops voting/s);
});

/** Damages the oldest record of a stopped node's log, which hides all configurations in the log from its recovery. */
function damageLog(network: NodeNetwork, id: number): void {
  const { fs } = network.host(id);
  flipBit(fs, `data/wal/${fs.list('data/wal')[0] ?? ''}`, 60);
}
