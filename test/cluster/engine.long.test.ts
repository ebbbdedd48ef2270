/** Tests that a data directory records its storage engine. The basic case is in engine.test.ts. */
import { expect, test } from 'vitest';
import { Cluster } from '../../src/cluster/cluster.ts';
import { startStandaloneNode } from '../../src/cluster/standalone-node.ts';
import { findFreePorts } from '../support/ports.ts';
import { startCluster, temporaryDirectory } from './support.ts';

test('a standalone node records its storage engine, and refuses to start with another one', async () => {
  const dataDir = temporaryDirectory();
  const port = await findFreePorts(2);
  const clientPort = port + 1;
  const options = {
    id: 1,
    addr: `127.0.0.1:${port}`,
    clientAddr: `127.0.0.1:${clientPort}`,
    peers: [],
    dataDir,
    forward: true,
  };
  await (await startStandaloneNode({ ...options, engine: 'lsm' })).stop();
  await expect(startStandaloneNode({ ...options, engine: 'memory' })).rejects.toThrow(
    'its data were written by the engine "lsm", not "memory"',
  );
  await (await startStandaloneNode(options)).stop();
});

test('a data directory of the memory engine cannot be opened with the LSM engine', async () => {
  const dataDir = temporaryDirectory();
  await (await startCluster({ nodes: 1, dataDir })).stop();
  await expect(Cluster.start({ nodes: 1, dataDir, engine: 'lsm' })).rejects.toThrow(
    'its data were written by the engine "memory", not "lsm"',
  );
  const reopened = await startCluster({ dataDir, engine: 'memory' });
  expect(reopened.nodes).toHaveLength(1);
});
