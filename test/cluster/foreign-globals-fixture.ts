/** A program that uses many features of a cluster, for the tests that run it under foreign globals. */

export const PROGRAM = `
  const cluster = await Cluster.start({ nodes: 1 });
  const client = cluster.client();
  await client.set('a', Uint8Array.of(49));
  const { dataDir } = cluster;
  const rejection = await Cluster.start({ dataDir }).catch((error) => error);
  await (await cluster.leader()).restart();
  const { id } = await cluster.addNode({ learner: true });
  await cluster.removeNode(id, { keepData: false });
  const keyValues = await client.scan('a');
  await cluster.stop();
  console.log(keyValues.length, /in use by process/.test(rejection.message));
`;
