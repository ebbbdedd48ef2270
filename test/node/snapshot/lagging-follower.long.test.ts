/**
 * Checks that a follower that is far behind receives its snapshot despite faults on either side, without needless
 * resends. The tests run complete nodes in virtual time.
 */
import { createPut } from '../../../src/kv/operation.ts';
import { describe, expect, test } from 'vitest';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { buildSnapshotBytes } from '../../support/snapshots.ts';
import { isInstalled, getNode3ReplicationMode, startWithSnapshot } from '../lagging-follower.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';

describe('a follower that is far behind', () => {
  test('receives its snapshot only once over a reliable link, and then continues with log replication', () => {
    const { network, observer, totalBytes } = startWithSnapshot({ keyCount: 300, valueBytes: 10_000 });
    const leader = network.runUntilElected();
    expect(network.runUntil(() => isInstalled(network), 20_000)).toBe(true);
    expect(network.submitAndWait(leader.id, createWriteRequest(createPut('new', '1'))).kind).toBe('done');
    network.run(network.nowMs + 3000);
    expect(observer.sentSnapshotBytes.get(3)).toBe(totalBytes);
    expect(observer.transferOutcomes).toEqual(['installed']);
    expect(getNode3ReplicationMode(leader)).toBe('replicate');
    expect(network.host(3).runningNode.inspector.stateHash === leader.runningNode.inspector.stateHash).toBe(true);
    expect(observer.findEvents('sends n3 its snapshot')).toHaveLength(1);
  });

  test('rejects a snapshot with an invalid configuration, keeps running, and accepts a valid one', () => {
    const { network, observer } = startWithSnapshot({ keyCount: 3, valueBytes: 10 });
    const leader = network.runUntilElected();
    const path = `data/snapshots/snapshot-${'1000'.padStart(20, '0')}.jsonl`;
    const config = { voters: [3, 3], outgoing: [], learners: [], promoting: [], addresses: [], addedAtIndex: [] };
    const invalidSnapshot = buildSnapshotBytes({ index: 1000, term: 1, config }, ['{"key":"k","value":"v"}']);
    for (const id of [1, 2]) network.host(id).fs.overwriteFile(path, invalidSnapshot);
    expect(network.runUntil(() => observer.transferOutcomes.includes('damaged'), 20_000)).toBe(true);
    network.run(network.nowMs + 2000);
    expect(network.host(3).runningNode.status().storage).toBe('ok');
    const rejectionText = 'n3 snapshot: rejects the snapshot from n';
    expect(observer.findEvents(rejectionText)[0]).toContain(
      ': Cannot read snapshot 1000: its configuration is invalid',
    );
    // The leader writes its next snapshot from its in-memory state, so that snapshot is valid.
    expect(network.submitAndWait(leader.id, createWriteRequest(createPut('new', '1'))).kind).toBe('done');
    expect(network.submitAndWait(leader.id, { kind: 'compact' }).kind).toBe('ok');
    expect(network.runUntil(() => isInstalled(network), 120_000)).toBe(true);
    expect(observer.transferOutcomes.at(-1)).toBe('installed');
  });
});

describe('a leader', () => {
  test('whose snapshot is damaged on disk sends none of it, reports the damage, and sends a new one', () => {
    const { network, observer } = startWithSnapshot({ keyCount: 300, valueBytes: 10_000 });
    network.isolate(3);
    const leader = network.runUntilElected();
    const path = `data/snapshots/${leader.fs.list('data/snapshots')[0] ?? ''}`;
    const file = leader.fs.open(path, 'readWrite');
    file.write(encodeUtf8('y'), 2_000_000);
    file.close();
    network.heal();
    const findReports = (): readonly string[] => observer.findEvents('to replace a damaged one: Cannot open snapshot');
    expect(network.runUntil(() => findReports().length > 0, 20_000)).toBe(true);
    expect(observer.sentSnapshotBytes.get(3)).toBeUndefined();
    expect(observer.events.join('\n')).toMatch(/checksum is [0-9a-f]{8}, expected [0-9a-f]{8}/);
    expect(network.runUntil(() => isInstalled(network), 30_000)).toBe(true);
    expect([findReports().length, network.leader?.id]).toEqual([1, leader.id]);
  });

  test('closes the file of a sent snapshot once a newer snapshot exists, so that its disk space is freed', () => {
    const { network } = startWithSnapshot({ keyCount: 3, valueBytes: 10 });
    const leader = network.runUntilElected();
    expect(network.runUntil(() => isInstalled(network), 20_000)).toBe(true);
    const { openFileCount } = leader.fs;
    expect(network.submitAndWait(leader.id, createWriteRequest(createPut('new', '1'))).kind).toBe('done');
    expect(network.submitAndWait(leader.id, { kind: 'compact' }).kind).toBe('ok');
    expect(leader.fs.openFileCount).toBe(openFileCount - 1);
  });
});
