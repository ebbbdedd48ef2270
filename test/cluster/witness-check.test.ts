/**
 * Tests that old data directories are rejected if their cluster has a witness, that is, a voter that stores no data. Witnesses
 * are no longer supported. The fixtures were written by the last version that supported them, and their witness is node 3.
 */
import { mkdirSync, readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { inspect } from '../../src/cli/offline/inspect.ts';
import { Cluster } from '../../src/cluster/cluster.ts';
import { checkClusterHasNoWitness } from '../../src/cluster/witness-check.ts';
import { expectList, expectPair, expectText } from '../../src/lib/validate.ts';
import { ClusterDirectory } from '../../src/sim/time-travel/cluster-directory.ts';
import { NodeFileSystem } from '../../src/storage/fs.ts';
import { startCluster, temporaryDirectory } from './support.ts';
import { LONG, markMatchingTestsAsLong } from '../support/long.ts';

/** Writes the files of a fixture into a new directory. */
function unpackFixture(name: string): string {
  const packed = readFileSync(new URL(`../fixtures/data/witness-${name}.json.gz`, import.meta.url));
  const files = expectList(expectPair(expectText(), expectText()))(JSON.parse(gunzipSync(packed).toString()), 'files');
  const directory = temporaryDirectory();
  for (const [path, content] of files) {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), content, 'latin1');
  }
  // The fixtures have no empty directories.
  for (const id of [1, 2, 3]) mkdirSync(join(directory, `node-${id}`, 'snapshots'), { recursive: true });
  return directory;
}

function readTree(directory: string): readonly (readonly string[])[] {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .toSorted()
    .map((name) => {
      const path = join(directory, name);
      return statSync(path).isFile() ? [name, readFileSync(path, 'latin1')] : [name];
    });
}

describe.each(['log', 'snapshot', 'lsm'])(
  'a cluster with a witness (%s)',
  markMatchingTestsAsLong(/snapshot|lsm/),
  (name) => {
    test('is rejected by each of its nodes, with an error that says how to remove the witness', () => {
      const directory = unpackFixture(name);
      const check = (id: number) => () => checkClusterHasNoWitness(new NodeFileSystem(), join(directory, `node-${id}`));
      for (const id of [1, 2]) expect(check(id)).toThrow(/node 3 of its cluster is a witness.*member remove 3/);
      expect(check(3)).toThrow(/it belongs to a witness.*remove node 3/);
    });

    test('does not start, and no file changes', async () => {
      const dataDir = unpackFixture(name);
      const before = readTree(dataDir);
      await expect(Cluster.start({ dataDir })).rejects.toThrow('witnesses are no longer supported');
      const openingInSimulator = ClusterDirectory.open(dataDir, {
        nodes: undefined,
        engine: undefined,
        name: 'test',
      });
      await expect(openingInSimulator).rejects.toThrow('witnesses are no longer supported');
      expect(readTree(dataDir)).toEqual(before);
    });
  },
);

test('inspect() does not report the log of a witness as damaged', () => {
  const inspectionSteps = inspect({ path: join(unpackFixture('log'), 'node-3'), verify: true });
  let step = inspectionSteps.next();
  while (step.done !== true) step = inspectionSteps.next();
  expect(JSON.stringify(step.value.findings)).toContain('it belongs to a witness');
  expect(step.value.findings).toHaveLength(1);
});

test('a cluster whose witness was removed starts with its data', LONG, async () => {
  const client = (await startCluster({ dataDir: unpackFixture('removed') })).client();
  expect(await client.getText('a')).toBe('1');
  await client.set('b', '2');
});
