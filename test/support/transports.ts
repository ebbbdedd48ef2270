/**
 * Lists the transports over which a client can reach a store. All must behave alike, except for the differences from a
 * real etcd that src/guides/etcd.md lists.
 */

import { rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, onTestFinished, test } from 'vitest';
import { type Cluster, type ClusterClient, connect } from '../../src/index.ts';
import { CliProcess } from '../cli/processes.ts';
import { temporaryDirectory } from './directories.ts';
import { findFreePorts } from './ports.ts';
import { requirePrograms } from './requirements.ts';

/** The name of a transport, and a function that opens a client over it. */
export type NamedTransport = [string, () => Promise<ClusterClient>];

const needsEtcd = requirePrograms('etcd');

/**
 * Lists the transports to a cluster, and to a real etcd if one is on PATH. `getCluster` is called when a client is
 * opened.
 */
export function listTransports(getCluster: () => Cluster): readonly NamedTransport[] {
  const hasEtcd = needsEtcd.skip !== true;
  // oxlint-disable-next-line vitest/no-conditional-tests, vitest/expect-expect -- this skipped test reports the omission
  if (!hasEtcd) test('over a real etcd', needsEtcd);
  const getFirstAddress = (): string => getCluster().node(1).client;
  return [
    ['a MessagePort', async () => getCluster().client()],
    ['TCP', () => connect([getFirstAddress()])],
    ['the etcd API', () => connect(`etcd://${getFirstAddress()}`)],
    ...(hasEtcd ? [createEtcdTransport()] : []),
  ];
}

/** Like {@link listTransports}, and adds `etcd grpc-proxy`, which implements watches and lease renewals by itself. */
export function listTransportsWithProxy(getCluster: () => Cluster): readonly NamedTransport[] {
  const transports = listTransports(getCluster);
  return needsEtcd.skip === true ? transports : [...transports, createEtcdTransport({ hasProxy: true })];
}

/** Provides a single-member etcd, which starts when a test needs it and stops with the test file. */
function createEtcdTransport({ hasProxy = false } = {}): NamedTransport {
  let endpoint: Promise<string> | undefined;
  const directory = join(tmpdir(), `oxide-kv-etcd-${process.pid}-${Math.random()}`);
  const processes: CliProcess[] = [];
  const start = async (): Promise<string> => {
    const port = await findFreePorts(3);
    processes.push(startEtcd(join(directory, 'member'), port));
    if (!hasProxy) return `etcd://127.0.0.1:${port}`;

    // The proxy backs off if its first attempt to reach the member fails.
    await (await connect(`etcd://127.0.0.1:${port}`)).close();
    processes.push(startGrpcProxy(join(directory, 'proxy'), port, port + 2));
    return `etcd://127.0.0.1:${port + 2}`;
  };
  afterAll(async () => {
    await Promise.all(processes.map((each) => each.stop('SIGKILL')));
    rmSync(directory, { recursive: true, force: true });
  });
  const name = hasProxy ? 'etcd grpc-proxy' : 'a real etcd';
  return [name, async () => connect(await (endpoint ??= start()))];
}

/** Starts `etcd grpc-proxy` on `port`. The caller must stop it. */
export function startGrpcProxy(
  directory: string,
  etcdPort: number,
  port: number,
  ...moreOptions: readonly string[]
): CliProcess {
  const options = [
    `--data-dir=${directory}`,
    `--endpoints=127.0.0.1:${etcdPort}`,
    `--listen-addr=127.0.0.1:${port}`,
    `--advertise-client-url=127.0.0.1:${port}`,
  ];
  return new CliProcess(['grpc-proxy', 'start', ...options, ...moreOptions], { program: 'etcd' });
}

/**
 * Starts an etcd that serves clients on `port`, and peers on the next port. It is its cluster's only member, unless
 * `moreOptions` say otherwise. The caller must stop it.
 */
export function startEtcd(
  directory: string,
  port: number,
  moreOptions: Readonly<Record<string, string | number>> = {},
): CliProcess {
  const client = `http://127.0.0.1:${port}`;
  const peer = `http://127.0.0.1:${port + 1}`;
  const options = {
    'data-dir': directory,
    'log-level': 'error',
    'listen-client-urls': client,
    'advertise-client-urls': client,
    'listen-peer-urls': peer,
    'initial-advertise-peer-urls': peer,
    'initial-cluster': `default=${peer}`,
    ...moreOptions,
  };
  const args = Object.entries(options).map(([name, value]) => `--${name}=${value}`);
  return new CliProcess(args, { program: 'etcd' });
}

/** Starts an empty etcd that stops when the test ends, and returns its `HOST:PORT` once it responds. */
export async function startEtcdForTest(): Promise<string> {
  const port = await findFreePorts(2);
  const etcd = startEtcd(join(temporaryDirectory(), 'etcd'), port);
  onTestFinished(async () => void (await etcd.stop('SIGKILL')));

  const address = `127.0.0.1:${port}`;
  await (await connect(`etcd://${address}`)).close();
  return address;
}
