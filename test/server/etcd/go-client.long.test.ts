/** Runs the programs in go-client.go, which use etcd's Go client, against a real cluster. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { CliProcess } from '../../cli/processes.ts';
import { createStoreClient, listFollowers, sharedCluster } from '../../cluster/support.ts';
import { sharedDirectory } from '../../support/directories.ts';
import { requirePrograms, skipBecause } from '../../support/requirements.ts';
import { until } from '../../support/until.ts';

const SOURCE = fileURLToPath(new URL('go-client.go', import.meta.url));
/** Debian installs the sources of Go libraries here. */
const GOPATH = '/usr/share/gocode';

/** Compiling the libraries takes most of the time, and it is faster without optimizations and debug information. */
const BUILD_FLAGS = [
  ...['go.etcd.io', 'go.uber.org', 'golang.org', 'google.golang.org', 'github.com'].map(
    (host) => `-gcflags=${host}/...=-N -l -dwarf=false`,
  ),
  '-ldflags=-s -w',
];

const requirements = existsSync(join(GOPATH, 'src/go.etcd.io/etcd/clientv3'))
  ? requirePrograms('go')
  : skipBecause('not installed: golang-etcd-server-dev');

const folder = sharedDirectory();
// The Go client does not repeat a write that an election has interrupted, so a busy machine must not cause one.
const getCluster = sharedCluster({ clientPorts: true, electionMs: 2500 });

/** Runs a program until the test ends. */
function startProgram(name: string, address: string): CliProcess {
  const program = new CliProcess([address, name], { program: join(folder, 'go-client') });
  onTestFinished(async () => void (await program.stop()));
  return program;
}

describe("etcd's Go client", requirements, () => {
  // Go's first build compiles all dependencies, which takes minutes on a busy machine.
  beforeAll(async () => {
    const env = { GOPATH, GO111MODULE: 'off', GOGC: '400' };
    const build = new CliProcess(['build', ...BUILD_FLAGS, '-o', folder, SOURCE], { program: 'go', env });
    expect(await build.finished).toMatchObject({ exitStatus: 0, err: '' });
  }, 300_000);

  test('resumes a watch after a disconnect, and reports a compaction of the events that it has missed', async () => {
    const cluster = await getCluster();
    const follower = at(listFollowers(cluster), 0);
    const client = cluster.client({ node: follower.id });
    const program = startProgram('watch', follower.client);
    await program.waitForOutput(/watching\n/);

    await cluster.holdWatches();
    await client.set('color', 'red');
    await cluster.disconnectWatches();
    await cluster.releaseWatches();
    await program.waitForOutput(/PUT red\n/);

    await cluster.holdWatches();
    await client.set('color', 'green');
    await client.set('color', 'blue');
    const revision = await cluster.compactHistory();
    // After this read, the follower has applied the compaction.
    await client.get('color');
    await cluster.disconnectWatches();
    await cluster.releaseWatches();
    await program.waitForOutput(/read .*\nwatching\n/);

    await client.set('color', 'white');
    await program.waitForOutput(/PUT white\n/);
    expect(program.lines).toEqual([
      'watching',
      'PUT red',
      `compacted to ${revision}`,
      'read blue',
      'watching',
      'PUT white',
    ]);
  });

  test('keeps a lease alive beyond its TTL, and notices when it is revoked', async () => {
    const cluster = await getCluster();
    const client = createStoreClient(cluster);
    const program = startProgram('register', at(listFollowers(cluster), 0).client);
    await program.waitForOutput(/registered\n/);

    // A key that is written later, lasts longer and is never renewed shows when the TTL of 4 s has passed.
    await client.set('witness', '', { ttlMs: 4500 });
    await until('the witness has expired', async () => (await client.get('witness')) === undefined);
    expect(await client.getText('service')).toBe('up');
    expect(program.lines).toEqual(['registered']);

    await client.revokeAllLeases();
    await program.waitForOutput(/lost\nregistered\n/);
    expect(await client.getText('service')).toBe('up');
  });
});
