/**
 * Starts the nodes of a restored cluster as separate processes. Their log has no addresses, unlike that of any other
 * such cluster.
 */
import { expect, onTestFinished, test } from 'vitest';
import { copyFixture } from '../fixtures/copy.ts';
import { findFreePorts } from '../support/ports.ts';
import { runInProcess } from './fake-context.ts';
import { CliProcess } from './processes.ts';

// `status` needs these addresses to recognize the members on other machines that accept only local clients.
test('the status of a restored node has the peer address of every member', async () => {
  const backup = copyFixture('format-7-backup.db');
  const data = `${backup}.restored`;
  await runInProcess(['snapshot', 'restore', backup, '--data', data, '--nodes', '2', '--cluster', 'blue']);
  const basePort = await findFreePorts(4);
  const members = [1, 2].map((id) => ({
    id,
    address: `127.0.0.1:${basePort + id - 1}`,
    client: `127.0.0.1:${basePort + id + 1}`,
  }));
  const peers = members.map(({ id, address }) => `${id}=${address}`);
  for (const { id, address, client } of members) {
    const identityArgs = ['--data', `${data}/node-${id}`, '--id', String(id), '--cluster', 'blue'];
    const node = new CliProcess([
      'node',
      ...identityArgs,
      '--addr',
      address,
      '--client-addr',
      client,
      '--peers',
      ...peers,
    ]);
    onTestFinished(async () => {
      node.child.kill('SIGKILL');
      await node.finished;
    });
  }
  const { out } = await runInProcess(['status', '--wait', '60s', '--json', '-e', `127.0.0.1:${basePort + 2}`]);
  expect(JSON.parse(out)).toMatchObject({ nodes: [{ members }, { members }] });
});
