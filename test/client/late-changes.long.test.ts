/** Tests that a change of members takes effect once, however late one of its attempts arrives. */

import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { RemoteCluster } from '../../src/client/connect.ts';
import { RemoteTransport } from '../../src/client/remote-transport.ts';
import { parseStatusMembers } from '../../src/client/status-document.ts';
import type { Cluster } from '../../src/cluster/cluster.ts';
import { OxideError } from '../../src/lib/errors.ts';
import { getStatus, startCluster } from '../cluster/support.ts';
import { until } from '../support/until.ts';
import { closeLater } from './servers.ts';

/** The timeout is longer than that of a test, so a call that is retried in vain fails its test. */
const TIMEOUT_MS = 3_600_000;
const LEARNER = { learner: true };

async function connectToLeader(cluster: Cluster): Promise<RemoteCluster> {
  const transport = new RemoteTransport([(await cluster.leader()).client], TIMEOUT_MS);
  const client = new RemoteCluster(transport, { timeoutMs: TIMEOUT_MS });
  closeLater(client);
  await transport.open(TIMEOUT_MS);
  return client;
}

/** Loses the next attempt at a change on its way. Returns a function that lets it arrive after all. */
function holdNextAttempt(client: RemoteCluster): () => Promise<number> {
  const send = client.changeMembers.bind(client);
  const spy = vi.spyOn(client, 'changeMembers').mockRejectedValueOnce(new OxideError('unknown', 'No answer in time'));
  return () => send(...(spy.mock.calls[0] ?? expect.unreachable()));
}

const addLearner = (client: RemoteCluster): Promise<number> => client.addNode(9, '', LEARNER);
const remove = (client: RemoteCluster): Promise<number> => client.removeNode(9);
const isMember = async (client: RemoteCluster): Promise<boolean> =>
  parseStatusMembers(await client.status()).some(({ id }) => id === 9);

test.each([
  ['removal', remove, addLearner],
  ['addition', addLearner, remove],
] as const)('a delayed %s does not undo a later change', async (kind, change, laterChange) => {
  const client = await connectToLeader(await startCluster({ nodes: 1, clientPorts: true }));
  if (kind === 'removal') await addLearner(client);

  const deliver = holdNextAttempt(client);
  await change(client);
  await laterChange(client);

  await expect(deliver()).rejects.toThrow('did not know yet that node 9 was added');
  expect(await isMember(client)).toBe(kind === 'removal');
});

test('an addition succeeds if its delayed attempt arrives just before the next one', async () => {
  const client = await connectToLeader(await startCluster({ nodes: 1, clientPorts: true }));
  const send = client.changeMembers.bind(client);
  const deliver = holdNextAttempt(client);
  let addedAtIndex = 0;
  vi.spyOn(client, 'changeMembers').mockImplementationOnce(async (...attempt) => {
    addedAtIndex = await deliver();
    return await send(...attempt);
  });

  expect(await addLearner(client)).toBe(addedAtIndex);
});

test("a change that another client's addition overtakes comes after that addition", async () => {
  const cluster = await startCluster({ nodes: 1, clientPorts: true });
  const [client, other] = [await connectToLeader(cluster), await connectToLeader(cluster)];
  const send = client.changeMembers.bind(client);
  const overtakeNextAttempt = (): unknown =>
    vi
      .spyOn(client, 'changeMembers')
      .mockImplementationOnce((...attempt) => addLearner(other).then(() => send(...attempt)));

  overtakeNextAttempt();
  await remove(client);
  expect(await isMember(client)).toBe(false);

  overtakeNextAttempt();
  await expect(addLearner(client)).rejects.toMatchObject({ code: 'already_member' });
});

test('a follower that is only quiet between rare heartbeats takes a fresh change without a read index', async () => {
  const cluster = await startCluster({ nodes: 2, clientPorts: true, heartbeatMs: 1000, electionMs: 3000 });
  const follower = cluster.node(3 - (await cluster.leader()).id);
  const client = await connectToLeader(cluster);

  for (let round = 0; round < 3; round++) {
    await sleep(700);
    await addLearner(client);
    await until('the follower knows the learner', () => getStatus(cluster, follower.id)?.members.length === 3);

    // The gateway of etcd does not hide a refusal by a retry.
    const response = await fetch(`http://${follower.client}/v3/cluster/member/remove`, {
      method: 'POST',
      body: '{"ID":9}',
    });
    expect(await response.json()).toHaveProperty('members');
  }
});
