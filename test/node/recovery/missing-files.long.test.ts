/**
 * Deletes or empties each file and folder of a stopped node in turn. The node must then either start with everything
 * that it has acknowledged, or know what it has lost, or refuse to start. `inspect` must come to the same verdict.
 */

import { describe, expect, test } from 'vitest';
import { inspect } from '../../../src/cli/offline/inspect.ts';
import { BackupRestorer } from '../../../src/cli/offline/restore.ts';
import { CorruptionError } from '../../../src/lib/errors.ts';
import { runToEnd } from '../../../src/lib/run-to-end.ts';
import type { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import type { StorageChoice } from '../../../src/storage/open-store.ts';
import { KEY_VALUES, RESTORE_TIME_MS, buildEtcdBackup } from '../../cli/offline/backups.ts';
import { NodeNetwork } from '../../support/node-network.ts';
import { LSM_STORAGE, createPutRequest, expectNothingSetAside, requestFromLeader } from './damaged-files.ts';

const FOLDERS = ['wal', 'snapshots', 'lsm'];

interface Damage {
  readonly name: string;
  readonly apply: (fs: CrashFileSystem) => void;
}

function listDamages(fs: CrashFileSystem): readonly Damage[] {
  const folders = FOLDERS.filter((name) => fs.exists(`data/${name}`));
  const files = fs
    .list('data')
    .flatMap((name) => (folders.includes(name) ? fs.list(`data/${name}`).map((file) => `${name}/${file}`) : [name]));

  // The simulated disk cannot remove a folder, but it can move one out of the directory.
  const deletions = [...folders, ...files].map((name): Damage => ({
    name: `${name} deleted`,
    apply: (disk) => disk.rename(`data/${name}`, 'removed'),
  }));
  const emptyings = files
    .filter((name) => fs.peekFile(`data/${name}`).length > 0)
    .map((name): Damage => ({
      name: `${name} emptied`,
      apply: (disk) => disk.overwriteFile(`data/${name}`, new Uint8Array()),
    }));
  return [...deletions, ...emptyings];
}

/** Returns why the node refuses to start, or undefined if it starts. */
function tryStart(network: NodeNetwork, id: number): string | undefined {
  try {
    return network.start(id) ? undefined : network.host(id).downReason;
  } catch (error) {
    if (!(error instanceof CorruptionError)) throw error;
    return error.message;
  }
}

function isReported(fs: CrashFileSystem): boolean {
  // Without this file, the command does not take the folder for a data directory.
  if (!fs.exists('data/node.json')) return true;
  return runToEnd(inspect({ fs, path: 'data', verify: true })).findings.length > 0;
}

/** Applies each damage to a fresh copy of the disk of a stopped node, and calls `check` after the attempt to start. */
function sweep(network: NodeNetwork, id: number, check: (name: string, refusal: string | undefined) => void): void {
  const host = network.host(id);
  for (const { name, apply } of listDamages(host.fs)) {
    network.backUp(id);
    apply(host.fs);
    const hasFindings = isReported(host.fs);

    const refusal = tryStart(network, id);
    const hasLostData = refusal !== undefined || host.runningNode.inspector.getInvariantState().isAbstaining;
    expect(hasFindings, `inspect reports ${name}`).toBe(hasLostData);
    check(name, refusal);

    if (host.isUp) network.crash(id);
    network.restoreBackup(id);
  }
}

function restoreFirstNode(fs: CrashFileSystem, directory: string, storage: StorageChoice): void {
  const restorer = new BackupRestorer('backup', fs, buildEtcdBackup(KEY_VALUES));
  runToEnd(restorer.verify());
  const target = { directory, nodeId: 1, initialMembers: [1, 2, 3], cluster: 'simulation' };
  const restore = { engine: storage.kind, epochMs: RESTORE_TIME_MS, restoreId: 'a', createDirectoryId: () => 'n1' };
  runToEnd(restorer.restore({ ...target, ...restore }));
}

describe.each<StorageChoice>([{ kind: 'memory' }, LSM_STORAGE])('with the engine $kind', (storage) => {
  // The log has one segment and no snapshot after 3 writes, and several segments after a snapshot after 50.
  const cases = [1, 3].flatMap((nodes) => [3, 50].map((writes) => ({ nodes, writes })));

  test.each(cases)('no missing file loses data in silence: $nodes nodes, $writes writes', ({ nodes, writes }) => {
    const limits = { snapshotEntries: 30, trailingEntries: 15, segmentBytesMax: 1000 };
    const network = new NodeNetwork({ nodes, seed: 5, storage, ...limits });
    network.runUntilElected();
    for (let i = 0; i < writes; i++) expect(requestFromLeader(network, createPutRequest(`k${i}`)).kind).toBe('done');
    network.run(network.nowMs + 500);

    for (const host of network.hosts) {
      const { term, vote, last } = host.runningNode.status().raft;
      const newestSegment = `wal/${host.fs.list('data/wal').at(-1) ?? ''}`;
      const refused: string[] = [];
      network.stopChecking();
      network.crash(host.id);

      sweep(network, host.id, (name, refusal) => {
        if (refusal !== undefined) refused.push(name);
        if (name.startsWith(newestSegment) || name === 'wal deleted') {
          expect(refusal, name).toContain(`"data/${newestSegment}", the newest segment of the log`);
          expectNothingSetAside(host.fs);
        }
        if (refusal !== undefined) return;

        const { isAbstaining } = host.runningNode.inspector.getInvariantState();
        const kept = isAbstaining ? { term, vote } : { term, vote, last };
        expect(host.runningNode.status().raft, name).toMatchObject(kept);
      });

      // Files that hold no data are optional, and so is a segment that the snapshot covers.
      const optional = /^(?:boot\..*|newest-segment\..*|only-voter|peers\.json) deleted$/;
      expect(refused.filter((name) => optional.test(name))).toEqual([]);
    }
  });

  test('an incomplete copy of a restored directory does not start, although the node has peers', () => {
    const network = new NodeNetwork({ nodes: 3, seed: 5, storage });
    const host = network.host(1);
    network.wipe(1);
    restoreFirstNode(host.fs, 'data', storage);

    const emptyFolders = storage.kind === 'lsm' ? ['snapshots deleted', 'wal deleted'] : ['wal deleted'];
    sweep(network, 1, (name, refusal) => {
      if (emptyFolders.includes(name)) return expect(host.runningNode.status().keys).toBeGreaterThan(0);

      // The first attempt must leave nothing behind that lets the second one succeed.
      const remedy = name.startsWith('node.json') ? 'node.json' : 'copy the whole restored directory again';
      expect(refusal, name).toContain(remedy);
      expect(tryStart(network, 1), name).toContain(remedy);
      expectNothingSetAside(host.fs);
    });
  });
});

test('a restored directory that was copied over the files of another store does not start', () => {
  const network = new NodeNetwork({ nodes: 3, seed: 5 });
  network.runUntilElected();
  expect(requestFromLeader(network, createPutRequest('other')).kind).toBe('done');
  network.stopChecking();
  network.crash(1);

  const { fs } = network.host(1);
  restoreFirstNode(fs, 'restored', { kind: 'memory' });
  const snapshots = fs.list('restored/snapshots').map((name) => `snapshots/${name}`);
  for (const file of ['node.json', ...snapshots]) fs.rename(`restored/${file}`, `data/${file}`);

  expect(tryStart(network, 1)).toContain('copy the restored directory to an empty place');
  expect(isReported(fs)).toBe(true);
});
