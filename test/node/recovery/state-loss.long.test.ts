/**
 * Tests the slower cases of lost state: snapshots that cannot be restored, torn manifests, and power cuts during a
 * repair.
 */
import { afterEach, describe, expect, test, vi } from 'vitest';
import { Random } from '../../../src/lib/random.ts';
import { PowerCut } from '../../../src/sim/engine/disk.ts';
import { formatManifestName } from '../../../src/storage/lsm/file-names.ts';
import { readManifest } from '../../../src/storage/lsm/manifest.ts';
import { SoloNode } from '../solo.ts';
import { failNthCall } from '../../support/disk-faults.ts';
import {
  createPutRequest,
  LSM_STORAGE,
  findDataDirectory,
  requestFromLeader,
  takeEventLog,
  expectRepaired,
  expectNothingSetAside,
} from './damaged-files.ts';
import { breakCheckpoints, createDamagedDisk, startClusterWithData } from './damaged-files.ts';

afterEach(() => void vi.restoreAllMocks());

describe.each([
  ['memory', { kind: 'memory' }],
  ['lsm', LSM_STORAGE],
] as const)('inconsistent data with valid checksums, with the %s engine', (_, storage) => {
  test('a snapshot from the leader that cannot be restored stops the follower, which keeps its own checkpoint', () => {
    const network = startClusterWithData(storage);
    const laggingNode = network.leader?.id === 1 ? 2 : 1;
    network.crash(laggingNode);
    breakCheckpoints();
    for (let i = 0; i < 300; i++) expect(requestFromLeader(network, createPutRequest(`more${i}`)).kind).toBe('done');
    network.run(network.nowMs + 500);
    vi.restoreAllMocks();
    network.start(laggingNode);
    network.run(network.nowMs + 3000);
    expect(takeEventLog(network, laggingNode)).toContain('stops voting and acknowledging: Cannot restore state');
    expectNothingSetAside(network.host(laggingNode).fs);
    network.crash(laggingNode);
    expect(network.start(laggingNode)).toBe(true);
    expect(network.host(laggingNode).runningNode.status().keys).toBeGreaterThan(50);
  });
});

describe('a manifest whose last records fail their checksums, like a torn write', () => {
  const compactingStorage = { ...LSM_STORAGE, options: { ...LSM_STORAGE.options, level0CompactionTrigger: 2 } };

  test.each([
    ['its intact records refer to an old checkpoint, or to none', LSM_STORAGE],
    ['its intact records refer to tables that were since merged', compactingStorage],
  ])('is repaired by peers if %s', (_, storage) => {
    for (const zeroedFraction of [0.3, 0.999]) {
      const network = startClusterWithData(storage);
      const damagedNode = network.leader?.id === 1 ? 2 : 1;
      network.crash(damagedNode);
      const { fs } = network.host(damagedNode);
      const directory = `${findDataDirectory(fs)}/lsm`;
      const { number, firstRecordBytes, endOffset } = readManifest({ fs, directory }) ?? expect.fail('no manifest');
      const path = `${directory}/${formatManifestName(number)}`;
      const start = firstRecordBytes + Math.floor((endOffset - firstRecordBytes) * (1 - zeroedFraction));
      fs.overwriteFile(path, fs.peekFile(path).slice().fill(0, start));
      expect(network.start(damagedNode)).toBe(true);
      network.run(network.nowMs + 3000);
      expectRepaired(network, damagedNode);
    }
  });
});

describe('a node that sets its damaged data aside', () => {
  test('keeps its term and vote, and still abstains from elections, after a power cut at any file system call', () => {
    for (let callNumber = 1; ; callNumber++) {
      const fs = createDamagedDisk();
      const log = fs.peekFile('data/wal/000001.wal').slice();
      fs.intercept = failNthCall(fs.callCount + callNumber, { kind: 'powerCut' });
      try {
        new SoloNode({ fs }).node.stop();
        expect(callNumber).toBeGreaterThan(25);
        break;
      } catch (error) {
        expect(error, `call ${callNumber}`).toBeInstanceOf(PowerCut);
      }
      const crashedFs = fs.crash(new Random(callNumber));
      const solo = new SoloNode({ fs: crashedFs });
      const { raft, isAbstaining } = solo.node.inspector.getInvariantState();
      expect([raft.term, raft.vote, isAbstaining, raft.last.index], `call ${callNumber}`).toEqual([4, 3, true, 0]);
      solo.node.stop();
      expect(crashedFs.exists('data/damage.json'), `call ${callNumber}`).toBe(false);
      expect(crashedFs.list('data/damaged-data').length, `call ${callNumber}`).toBeGreaterThan(0);
      // An operator can still find the original log.
      expect(crashedFs.peekFile('data/damaged/000001.wal'), `call ${callNumber}`).toEqual(log);
    }
  });
});
