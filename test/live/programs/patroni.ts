/**
 * Runs Patroni, which records in etcd which of two PostgreSQL servers is the primary. The primary must keep its role
 * when the Raft leader is killed. When the primary's process exits, the replica must take over.
 */

import { spawnSync } from 'node:child_process';
import { chmodSync, realpathSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { at } from '../../../src/lib/assert.ts';
import { CliProcess } from '../../cli/processes.ts';
import { findFreePorts } from '../../support/ports.ts';
import { type Program, killLeader, waitUntil } from './program.ts';

const START_MS_MAX = 90_000;
const FAILOVER_MS_MAX = 40_000;

interface Server {
  readonly restPort: number;
  readonly postgresPort: number;
  readonly process: CliProcess;
}

export const PATRONI: Program = {
  name: 'Patroni',
  requiredCommands: ['patroni', 'postgres', 'initdb', 'psql'],
  installHint: 'Debian: apt install patroni; micromamba create -p /opt/postgresql -c conda-forge postgresql',

  async run(nodes, directory) {
    // The user that runs PostgreSQL needs access.
    chmodSync(dirname(directory), 0o711);
    chmodSync(directory, 0o777);
    const firstPort = await findFreePorts(4);
    const servers = [0, 1].map((i) => startServer(directory, firstPort + 2 * i, nodes.endpoints));
    try {
      await waitUntil('both servers run', async () => (await readRoles(servers)) === 'primary replica', START_MS_MAX);
      const [primary, replica] = await sortPrimaryFirst(servers);
      query(primary, 'create table t (n int); insert into t values (1)');
      await killLeader(nodes);
      query(primary, 'insert into t values (2)');
      const startMs = performance.now();
      await primary.process.stop('SIGTERM');
      await waitUntil('the replica has become the primary', async () => await isPrimary(replica), FAILOVER_MS_MAX);
      const failoverMs = performance.now() - startMs;
      await waitUntil('the new primary accepts writes', () => query(replica, 'insert into t values (3)') !== '', 5_000);
      const rows = query(replica, "select string_agg(n::text, ' ' order by n) from t");
      if (rows !== '1 2 3') throw new Error(`The rows are ${rows}`);
      return `the primary kept its role when the Raft leader was killed; the replica took over ${Math.round(failoverMs)} ms after the primary was told to stop; no rows were lost`;
    } finally {
      await Promise.all(servers.map(({ process }) => process.stop('SIGTERM')));
    }
  },
};

const formatLocalAddress = (port: number): string => `127.0.0.1:${port}`;

function startServer(directory: string, restPort: number, endpoints: readonly string[]): Server {
  const postgresPort = restPort + 1;
  const binDirectory = dirname(realpathSync(spawnSync('which', ['initdb'], { encoding: 'utf8' }).stdout.trim()));
  const accessRules = [
    'local all all trust',
    'host all all 127.0.0.1/32 trust',
    'host replication all 127.0.0.1/32 trust',
  ];
  // JSON is valid YAML.
  const config = {
    scope: 'demo',
    name: `server${postgresPort}`,
    restapi: { listen: formatLocalAddress(restPort), connect_address: formatLocalAddress(restPort) },
    etcd3: { hosts: endpoints },
    bootstrap: { dcs: { ttl: 20, loop_wait: 1, retry_timeout: 5 }, initdb: [{ encoding: 'UTF8' }] },
    postgresql: {
      listen: formatLocalAddress(postgresPort),
      connect_address: formatLocalAddress(postgresPort),
      data_dir: join(directory, String(postgresPort)),
      bin_dir: binDirectory,
      pg_hba: accessRules,
      authentication: { superuser: { username: 'postgres' }, replication: { username: 'copier' } },
      parameters: { unix_socket_directories: directory },
    },
  };
  const configPath = join(directory, `${postgresPort}.yml`);
  writeFileSync(configPath, JSON.stringify(config));
  // PostgreSQL refuses to run as root.
  const isRoot = process.getuid?.() === 0;
  const args = isRoot ? ['-u', 'postgres', '--', 'patroni', configPath] : [configPath];
  return {
    restPort,
    postgresPort,
    process: new CliProcess(args, { program: isRoot ? 'runuser' : 'patroni', cwd: directory }),
  };
}

async function isPrimary({ restPort }: Server): Promise<boolean> {
  return (await fetch(`http://127.0.0.1:${restPort}/primary`)).status === 200;
}

async function readRoles(servers: readonly Server[]): Promise<string> {
  const readRole = async ({ restPort }: Server): Promise<string> => {
    const response = await fetch(`http://127.0.0.1:${restPort}/replica`);
    return response.status === 200
      ? 'replica'
      : (await fetch(`http://127.0.0.1:${restPort}/primary`)).status === 200
        ? 'primary'
        : '?';
  };
  return (await Promise.all(servers.map(readRole))).toSorted().join(' ');
}

async function sortPrimaryFirst(servers: readonly Server[]): Promise<readonly [Server, Server]> {
  const [a, b] = [at(servers, 0), at(servers, 1)];
  return (await isPrimary(a)) ? [a, b] : [b, a];
}

/** Runs a query with `psql`, and returns its trimmed output. */
function query({ postgresPort }: Server, sql: string): string {
  const args = ['-h', '127.0.0.1', '-p', String(postgresPort), '-U', 'postgres', '-d', 'postgres', '-Atc', sql];
  const { status, stdout, stderr } = spawnSync('psql', args, { encoding: 'utf8' });
  if (status !== 0) throw new Error(`${sql}: ${stderr}`);
  return stdout.trim();
}
