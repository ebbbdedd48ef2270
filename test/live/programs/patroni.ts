/**
 * Runs Patroni, which records in etcd which of two PostgreSQL servers is the primary. The primary must stay when the Raft leader
 * is killed, and must fail over when its own process exits.
 */
import { spawnSync } from 'node:child_process';
import { chmodSync, realpathSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { at } from '../../../src/lib/assert.ts';
import { CliProcess } from '../../cli/processes.ts';
import { findFreePorts } from '../../support/ports.ts';
import { type Program, killLeader, until } from './program.ts';

const START_MS_MAX = 90_000;
const MOVE_MS_MAX = 40_000;

interface Server {
  readonly rest: number;
  readonly port: number;
  readonly process: CliProcess;
}

export const PATRONI: Program = {
  name: 'Patroni',
  needs: ['patroni', 'postgres', 'initdb', 'psql'],
  hint: 'Debian: apt install patroni; micromamba create -p /opt/postgresql -c conda-forge postgresql',

  async run(nodes, directory) {
    // The user that runs PostgreSQL needs access.
    chmodSync(dirname(directory), 0o711);
    chmodSync(directory, 0o777);
    const first = await findFreePorts(4);
    const servers = [0, 1].map((i) => startServer(directory, first + 2 * i, nodes.endpoints));
    try {
      await until(
        'both servers run',
        async () => (await readRoles(servers)) === 'primary replica',
        START_MS_MAX,
      );
      const [primary, replica] = await sortPrimaryFirst(servers);
      query(primary, 'create table t (n int); insert into t values (1)');
      await killLeader(nodes);
      query(primary, 'insert into t values (2)');
      const startMs = performance.now();
      await primary.process.stop('SIGTERM');
      await until('the other server is the primary one', async () => await isPrimary(replica), MOVE_MS_MAX);
      const movedMs = performance.now() - startMs;
      await until('it takes writes', () => query(replica, 'insert into t values (3)') !== '', 5_000);
      const rows = query(replica, "select string_agg(n::text, ' ' order by n) from t");
      if (rows !== '1 2 3') throw new Error(`The rows are ${rows}`);
      return `the primary server stayed when the leader was killed, and moved within ${Math.round(movedMs)} ms when it ended; no row is lost`;
    } finally {
      await Promise.all(servers.map(({ process }) => process.stop('SIGTERM')));
    }
  },
};

const formatLocalAddress = (port: number): string => `127.0.0.1:${port}`;

function startServer(directory: string, rest: number, endpoints: readonly string[]): Server {
  const port = rest + 1;
  const programs = dirname(realpathSync(spawnSync('which', ['initdb'], { encoding: 'utf8' }).stdout.trim()));
  const trust = [
    'local all all trust',
    'host all all 127.0.0.1/32 trust',
    'host replication all 127.0.0.1/32 trust',
  ];
  // JSON is valid YAML.
  const config = {
    scope: 'demo',
    name: `server${port}`,
    restapi: { listen: formatLocalAddress(rest), connect_address: formatLocalAddress(rest) },
    etcd3: { hosts: endpoints },
    bootstrap: { dcs: { ttl: 20, loop_wait: 1, retry_timeout: 5 }, initdb: [{ encoding: 'UTF8' }] },
    postgresql: {
      listen: formatLocalAddress(port),
      connect_address: formatLocalAddress(port),
      data_dir: join(directory, String(port)),
      bin_dir: programs,
      pg_hba: trust,
      authentication: { superuser: { username: 'postgres' }, replication: { username: 'copier' } },
      parameters: { unix_socket_directories: directory },
    },
  };
  const file = join(directory, `${port}.yml`);
  writeFileSync(file, JSON.stringify(config));
  // PostgreSQL refuses to run as root.
  const isRoot = process.getuid?.() === 0;
  const args = isRoot ? ['-u', 'postgres', '--', 'patroni', file] : [file];
  return {
    rest,
    port,
    process: new CliProcess(args, { program: isRoot ? 'runuser' : 'patroni', cwd: directory }),
  };
}

async function isPrimary({ rest }: Server): Promise<boolean> {
  return (await fetch(`http://127.0.0.1:${rest}/primary`)).status === 200;
}

async function readRoles(servers: readonly Server[]): Promise<string> {
  const ask = async ({ rest }: Server): Promise<string> => {
    const replica = await fetch(`http://127.0.0.1:${rest}/replica`);
    return replica.status === 200
      ? 'replica'
      : (await fetch(`http://127.0.0.1:${rest}/primary`)).status === 200
        ? 'primary'
        : '?';
  };
  return (await Promise.all(servers.map(ask))).toSorted().join(' ');
}

/** Returns the primary server first. */
async function sortPrimaryFirst(servers: readonly Server[]): Promise<readonly [Server, Server]> {
  const [a, b] = [at(servers, 0), at(servers, 1)];
  return (await isPrimary(a)) ? [a, b] : [b, a];
}

/** Runs a query with `psql`, and returns its trimmed output. */
function query({ port }: Server, sql: string): string {
  const args = ['-h', '127.0.0.1', '-p', String(port), '-U', 'postgres', '-d', 'postgres', '-Atc', sql];
  const { status, stdout, stderr } = spawnSync('psql', args, { encoding: 'utf8' });
  if (status !== 0) throw new Error(`${sql}: ${stderr}`);
  return stdout.trim();
}
