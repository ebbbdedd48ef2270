/**
 * Tests that a cluster records its storage engine, refuses to start with another one, and runs LSM compactions on
 * separate threads.
 */
import { readdirSync } from 'node:fs';
import { Piscina } from 'piscina';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Cluster } from '../../src/cluster/cluster.ts';
import { at } from '../../src/lib/assert.ts';
import { CompactionFixture } from './compaction-fixture.ts';
import { startCluster, temporaryDirectory, until } from './support.ts';

describe('Cluster.start({ engine })', () => {
  test('stores data in an LSM tree, reopens it with the same engine, and rejects another engine', async () => {
    const dataDir = temporaryDirectory();
    const first = await startCluster({ nodes: 1, dataDir, engine: 'lsm' });
    const client = first.client();
    for (let i = 0; i < 50; i++) await client.set(`key ${i}`, `value ${i}`);
    await first.node(1).compact();
    await until('every node reports the LSM engine and the snapshot', () =>
      first
        .view()
        .nodes.every(
          ({ status }) => status?.engine.kind === 'lsm' && status.revision > 50 && status.snapshotIndex > 50,
        ),
    );
    await first.stop();
    const message = `Cannot open "${dataDir}": its data were written by the engine "lsm", not "memory"; omit the engine option, or choose another directory`;
    await expect(Cluster.start({ dataDir, engine: 'memory' })).rejects.toThrow(message);
    const reopened = await startCluster({ dataDir });
    expect(await reopened.client().getText('key 7')).toBe('value 7');
    expect(await reopened.client().scan('key', { limit: 100 })).toHaveLength(50);
    expect(readdirSync(`${dataDir}/node-1/lsm`)).toContain('CURRENT');
    // A node that is added later gets the same engine, since no other engine could read the snapshots.
    const node = await reopened.addNode();
    expect(readdirSync(`${dataDir}/node-${node.id}/lsm`)).toContain('CURRENT');
  });
});

function expectCompactionOnThisThread(fixture: CompactionFixture): void {
  while (fixture.store.engine.doBackgroundWork());
  expect(fixture.compactionsDone).toBe(1);
}

async function expectCompactionOnAnotherThread(fixture: CompactionFixture): Promise<void> {
  for (let round = 0; round < 4; round++) fixture.fill(500);
  while (fixture.store.engine.doBackgroundWork());
  await until('the next job has a result', () => fixture.resultCount === 2);
  // One step commits a result, but would not be enough to run the job.
  fixture.store.engine.doBackgroundWork();
  expect(fixture.compactionsDone).toBe(2);
  fixture.store.close();
}

describe('ThreadCompactor', () => {
  test('compacts tables on another thread, and notifies the node', async () => {
    const fixture = new CompactionFixture();
    for (let round = 0; round < 6; round++) {
      fixture.fill(200);
      while (fixture.store.engine.doBackgroundWork());
      await until('the compaction is done', () => fixture.resultCount === fixture.jobs.length);
      while (fixture.store.engine.doBackgroundWork());
    }
    await until('all compactions are done', () => {
      while (fixture.store.engine.doBackgroundWork());
      return fixture.resultCount === fixture.jobs.length;
    });
    expect(fixture.jobs.length).toBeGreaterThan(0);
    expect(fixture.compactionsDone).toBeGreaterThanOrEqual(fixture.jobs.length);
    const versions = [...fixture.store.engine.scan({ start: '', end: undefined }, Number.MAX_SAFE_INTEGER)];
    expect(versions).toHaveLength(100);
    expect(versions.every(({ revision }) => revision > 1100)).toBe(true);
    fixture.store.close();
  });

  test.each([
    ['full', 'space', /ENOSPC/],
    ['failing', undefined, /EIO/],
  ] as const)('reports a failed compaction if the disk is %s', async (disk, exhaustedResource, message) => {
    const fixture = new CompactionFixture({ shouldOnlyRecord: true });
    fixture.fill(200);
    fixture.fill(200);
    while (fixture.store.engine.doBackgroundWork());
    fixture.store.close();
    fixture.hardware.disk = disk;
    const result = await new Promise((resolve) => fixture.compactor.run(at(fixture.jobs, 0), resolve));
    expect(result).toMatchObject({
      kind: 'failed',
      exhaustedResource,
      message: expect.stringMatching(message),
    });
  });

  test('leaves a job whose thread has ended to the node, and tries a new thread for the next job', async () => {
    const fixture = new CompactionFixture();
    for (let round = 0; round < 4; round++) fixture.fill(500);
    while (fixture.store.engine.doBackgroundWork());
    await fixture.compactor.close();
    await until('the compactor has reported a result', () => fixture.resultCount === 1);
    expectCompactionOnThisThread(fixture);
    await expectCompactionOnAnotherThread(fixture);
  });

  test('tries a thread less and less often while that fails', async () => {
    const spy = vi.spyOn(Piscina.prototype, 'run').mockRejectedValue(new Error('EAGAIN'));
    onTestFinished(() => spy.mockRestore());
    const fixture = new CompactionFixture({ shouldOnlyRecord: true });
    fixture.fill(200);
    fixture.fill(200);
    while (fixture.store.engine.doBackgroundWork());
    fixture.store.close();
    for (let i = 0; i < 16; i++) await new Promise((resolve) => fixture.compactor.run(at(fixture.jobs, 0), resolve));
    expect(spy).toHaveBeenCalledTimes(5);
  });

  test.each([
    ['cannot be created', { execArgv: ['--no-such-option'] }],
    ['fails while it starts', { filename: '/no/such/worker.js' }],
  ])('survives a thread that %s', async (_, options) => {
    const spy = vi.spyOn(Piscina.prototype, 'run').mockImplementation(function (this: Piscina, task) {
      spy.mockRestore();
      Object.assign(this.options, options);
      return this.run(task);
    });
    const fixture = new CompactionFixture();
    for (let round = 0; round < 4; round++) fixture.fill(500);
    while (fixture.store.engine.doBackgroundWork());
    await until('the compactor has reported a result', () => fixture.resultCount === 1);
    expectCompactionOnThisThread(fixture);
    await expectCompactionOnAnotherThread(fixture);
  });
});
