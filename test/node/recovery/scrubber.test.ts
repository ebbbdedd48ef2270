/** The scrubber finds damage that nobody reads, and never gives up data that the peers could not replace. */
import { expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { NodeNetwork, type NodeNetworkOptions } from '../../support/node-network.ts';
import { LONG } from '../../support/tags.ts';
import { flipBit } from './damaged-files.ts';

const EVERY_MINUTE = { intervalMs: 60_000, bytesPerTurn: 1 };
const DAMAGE_PROBLEM = expect.stringMatching(/^It has a damaged file: .*\.sst/);

/** A cluster whose keys are all in the files of its checkpoints. */
class ColdCluster extends NodeNetwork {
  constructor(options: Partial<NodeNetworkOptions> = {}, valueBytes = 100) {
    super({ nodes: 3, seed: 1, storage: { kind: 'lsm' }, ...options });
    this.runUntilElected();
    this.writeAndSave(valueBytes);
  }

  writeAndSave(valueBytes: number): void {
    for (let i = 0; i < 5; i++) {
      const request = createWriteRequest(createPut(`key${i}`, 'v'.repeat(valueBytes)));
      expect(this.submitAndWait(this.runUntilElected().id, request).kind).toBe('done');
    }
    this.wait(300);
    for (const { id } of this.upHosts) this.submitAndWait(id, { kind: 'compact' });
  }

  findFile(id: number, pattern = /sst$/): string {
    const { fs } = this.host(id);
    const folder = fs.exists('data/lsm') ? 'data/lsm' : 'data/snapshots';
    return `${folder}/${fs.list(folder).find((name) => pattern.test(name)) ?? expect.unreachable()}`;
  }

  damage(id: number, pattern?: RegExp): void {
    flipBit(this.host(id).fs, this.findFile(id, pattern), 20);
  }

  restart(id: number): void {
    this.crash(id);
    this.start(id);
  }

  wait(ms: number): void {
    this.run(this.nowMs + ms);
  }

  status(id: number) {
    return this.host(id).runningNode.status();
  }

  /** The nodes that have decided to give up their data. */
  get emptiedIds(): readonly number[] {
    return this.hosts
      .filter(({ fs }) => fs.exists('data/damage.json') || fs.exists('data/damaged-data'))
      .map(({ id }) => id);
  }
}

test('a damaged table that nobody reads is repaired soon after a start', () => {
  const cluster = new ColdCluster();
  cluster.damage(1);
  cluster.restart(1);
  expect(cluster.status(1)).toMatchObject({ problems: [], scrubAgeMs: undefined });
  cluster.wait(7000);
  expect(cluster.emptiedIds).toEqual([1]);

  cluster.restart(1);
  cluster.wait(7000);
  expect(cluster.status(1)).toMatchObject({ problems: [], keys: 5, scrubAgeMs: expect.any(Number) });
  expect(cluster.host(1).keyValueText).toBe(cluster.host(2).keyValueText);
});

test('the next pass follows a day later', LONG, () => {
  const cluster = new ColdCluster({ nodes: 1 });
  cluster.wait(6000);
  cluster.damage(1);
  for (const [hours, problems] of [
    [23, []],
    [1, [DAMAGE_PROBLEM]],
  ] as const) {
    cluster.freeze(1, cluster.nowMs + hours * 3_600_000);
    cluster.wait(hours * 3_600_000 + 2000);
    expect(cluster.status(1).problems).toEqual(problems);
  }
});

test.for([
  { nodes: 1, damaged: [1] },
  { nodes: 2, damaged: [1] },
  { nodes: 3, damaged: [1, 2] },
  { nodes: 3, damaged: [1, 2, 3] },
  { nodes: 4, damaged: [1, 2] },
  { nodes: 5, damaged: [1, 2, 3] },
])('the damaged nodes $damaged of $nodes that start together stay ready', LONG, ({ nodes, damaged }) => {
  const cluster = new ColdCluster({ nodes });
  for (const id of damaged) cluster.damage(id);
  for (const { id } of cluster.hosts) cluster.restart(id);
  cluster.wait(60_000);

  expect(cluster.emptiedIds).toEqual([]);
  for (const id of damaged) {
    expect(cluster.status(id)).toMatchObject({ problems: [DAMAGE_PROBLEM], scrubAgeMs: undefined });
    expect(cluster.submitAndWait(id, { kind: 'ready' }).kind).toBe('ok');
    expect(cluster.host(id).events.filter(({ kind }) => kind === 'damage')).toHaveLength(1);
  }
});

test('two damaged nodes of five are repaired', LONG, () => {
  const cluster = new ColdCluster({ nodes: 5 });
  cluster.damage(1);
  cluster.damage(2);
  cluster.wait(15_000);
  expect(cluster.emptiedIds).toEqual([1, 2]);
});

test('a clean pass from before the request does not count', LONG, () => {
  const cluster = new ColdCluster();
  cluster.wait(10_000);
  cluster.damage(1);
  cluster.damage(2);
  cluster.restart(1);
  cluster.wait(30_000);
  expect(cluster.emptiedIds).toEqual([]);
  expect(cluster.status(2).problems).toEqual([DAMAGE_PROBLEM]);
});

test.for([
  { event: 'nothing happens', act: () => undefined, emptiedIds: [1] },
  { event: 'the clean peer goes down', act: (cluster: ColdCluster) => cluster.crash(2), emptiedIds: [] },
  { event: 'the clean peer is damaged', act: (cluster: ColdCluster) => cluster.damage(2), emptiedIds: [] },
  // The second flip of the bit undoes the first.
  { event: 'the file is put right', act: (cluster: ColdCluster) => cluster.damage(1), emptiedIds: [] },
])('a repair waits for a voter that is down, and meanwhile $event', LONG, ({ act, emptiedIds }) => {
  const cluster = new ColdCluster();
  cluster.crash(3);
  cluster.damage(1);
  cluster.wait(30_000);
  expect(cluster.emptiedIds).toEqual([]);

  act(cluster);
  cluster.start(3);
  cluster.wait(30_000);
  expect(cluster.emptiedIds).toEqual(emptiedIds);
});

test('a peer whose own repair is not complete does not count as clean', LONG, () => {
  const cluster = new ColdCluster();
  const [first = 0, second = 0] = [1, 2, 3].filter((id) => id !== cluster.leader?.id);
  cluster.messages.startDropping(({ envelope }) => envelope.kind === 'snapshotPart');
  cluster.damage(first);
  cluster.wait(10_000);
  cluster.restart(first);

  cluster.damage(second);
  cluster.restart(second);
  cluster.wait(30_000);
  expect(cluster.emptiedIds).toEqual([first]);

  cluster.heal();
  cluster.wait(60_000);
  expect(cluster.emptiedIds).toEqual([first, second]);
});

test.for([
  { kind: 'memory', file: /jsonl$/ },
  { kind: 'lsm', file: /state$/ },
  { kind: 'lsm', file: /^MANIFEST/ },
  { kind: 'lsm', file: /^CURRENT/ },
] as const)('an only voter saves a damaged $file again', ({ kind, file }) => {
  const cluster = new ColdCluster({ nodes: 1, storage: { kind } });
  cluster.damage(1, file);
  cluster.wait(12_000);
  expect(cluster.status(1).problems).toEqual([]);

  cluster.restart(1);
  expect(cluster.status(1).keys).toBe(5);
});

test.for([
  { errno: 'EIO', problems: [expect.stringMatching(/^It has an unreadable file/)] },
  { errno: 'EMFILE', problems: [] },
] as const)('$errno neither stops the node nor counts as a pass', LONG, ({ errno, problems }) => {
  const cluster = new ColdCluster();
  const { fs } = cluster.host(1);
  fs.intercept = ({ kind, path }) => (kind === 'open' && path.endsWith('.sst') ? { kind: 'error', errno } : undefined);
  cluster.wait(20_000);
  expect(cluster.status(1)).toMatchObject({ problems, storage: 'ok', scrubAgeMs: undefined });

  fs.intercept = undefined;
  cluster.wait(6000);
  expect(cluster.status(1)).toMatchObject({ problems: [], scrubAgeMs: expect.any(Number) });
});

test.for(['memory', 'lsm'] as const)('%s raises no alarm if the file that it reads is removed', LONG, (kind) => {
  const storage = { kind, options: { level0CompactionTrigger: 2 } };
  const cluster = new ColdCluster({ nodes: 1, storage, scrubPace: EVERY_MINUTE }, 600_000);
  const { fs, events } = cluster.host(1);
  const firstFile = cluster.findFile(1, /sst$|jsonl$/);

  // One slow read makes the scrubber rest in the middle of the file.
  fs.intercept = (call) => {
    if (call.kind !== 'read' || call.path !== firstFile) return undefined;
    cluster.stall(1, cluster.nowMs + 1000);
    fs.intercept = undefined;
    return undefined;
  };
  expect(cluster.runUntil(() => fs.intercept === undefined, 10_000)).toBe(true);
  cluster.writeAndSave(10);
  expect(cluster.runUntil(() => !fs.exists(firstFile), 2000)).toBe(true);
  expect(cluster.status(1).scrubAgeMs).toBeUndefined();

  cluster.wait(15_000);
  expect(cluster.status(1)).toMatchObject({ problems: [], scrubAgeMs: expect.any(Number) });
  expect(events.filter((event) => ['damage', 'storage'].includes(event.kind))).toEqual([]);
});
