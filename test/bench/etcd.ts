/** Runs three etcd processes on loopback, and finds their leader through etcd's JSON gateway. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { Agent, request } from 'node:http';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

const CLIENT_PORT_BASE = 23_790;
const PEER_PORT_BASE = 23_890;
const START_TRIES = 100;
/** Linux reports CPU times in /proc in ticks of 1/100 s (`USER_HZ`). */
const MICROS_PER_TICK = 10_000;

/** Returns the version of the etcd on the PATH, or undefined if there is none. */
export function readEtcdVersion(): string | undefined {
  const { status, stdout } = spawnSync('etcd', ['--version'], { encoding: 'utf8' });
  return status === 0 ? /^etcd Version: (\S+)/.exec(stdout)?.[1] : undefined;
}

export class EtcdCluster {
  readonly #processes: readonly ChildProcess[];
  readonly #agent: Agent = new Agent({ keepAlive: true, maxSockets: 1024 });
  #leaderPort = CLIENT_PORT_BASE;

  private constructor(directory: string) {
    const cluster = [1, 2, 3].map((id) => `n${id}=http://127.0.0.1:${PEER_PORT_BASE + id}`).join(',');
    this.#processes = [1, 2, 3].map((id) => {
      const clientUrl = `http://127.0.0.1:${CLIENT_PORT_BASE + id}`;
      const peerUrl = `http://127.0.0.1:${PEER_PORT_BASE + id}`;
      return spawn(
        'etcd',
        [
          '--name',
          `n${id}`,
          '--data-dir',
          join(directory, `etcd-${id}`),
          '--logger',
          'zap',
          '--log-level',
          'error',
          '--listen-client-urls',
          clientUrl,
          '--advertise-client-urls',
          clientUrl,
          '--listen-peer-urls',
          peerUrl,
          '--initial-advertise-peer-urls',
          peerUrl,
          '--initial-cluster',
          cluster,
          '--initial-cluster-state',
          'new',
        ],
        { stdio: 'ignore' },
      );
    });
  }

  /** Starts three nodes and finds the leader. Rejects if the nodes do not elect a leader in time. */
  static async start(directory: string): Promise<EtcdCluster> {
    const etcd = new EtcdCluster(directory);
    for (let i = 0; i < START_TRIES; i++) {
      if (await etcd.#findLeader()) return etcd;
      await sleep(100);
    }
    await etcd.close();
    throw new Error('etcd did not elect a leader');
  }

  /** The client port of the leader. */
  get port(): number {
    return this.#leaderPort;
  }

  /** Returns the CPU time that the three processes have used so far, or undefined if /proc does not have it, as on macOS. */
  readCpuMicros(): number | undefined {
    let ticks = 0;
    try {
      for (const { pid } of this.#processes) {
        const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
        // The command name is in parentheses and may contain spaces. The 12th and 13th fields after it are `utime` and `stime`.
        const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
        ticks += Number(fields[11]) + Number(fields[12]);
      }
    } catch {
      return undefined;
    }
    return ticks * MICROS_PER_TICK;
  }

  async close(): Promise<void> {
    this.#agent.destroy();
    await Promise.all(
      this.#processes.map(
        (child) =>
          new Promise<void>((resolve) => {
            if (child.exitCode !== null) return resolve();
            child.once('exit', () => resolve());
            child.kill('SIGKILL');
          }),
      ),
    );
  }

  async #findLeader(): Promise<boolean> {
    for (const id of [1, 2, 3]) {
      try {
        const status: unknown = JSON.parse(await this.#post(CLIENT_PORT_BASE + id, '/v3/maintenance/status', {}));
        if (typeof status !== 'object' || status === null || !('leader' in status) || !('header' in status)) continue;
        const { leader, header } = status;
        if (typeof header !== 'object' || header === null || !('member_id' in header) || header.member_id !== leader)
          continue;
        this.#leaderPort = CLIENT_PORT_BASE + id;
        return true;
      } catch {
        // The node is not up yet, so the loop tries again.
      }
    }
    return false;
  }

  #post(port: number, path: string, body: object): Promise<string> {
    const text = JSON.stringify(body);
    return new Promise((resolve, reject) => {
      const call = request(
        {
          host: '127.0.0.1',
          port,
          path,
          method: 'POST',
          agent: this.#agent,
          headers: { 'content-length': text.length },
        },
        (response) => {
          let responseBody = '';
          response.setEncoding('utf8').on('data', (chunk: string) => {
            responseBody += chunk;
          });
          response.on('end', () =>
            response.statusCode === 200 ? resolve(responseBody) : reject(new Error(responseBody)),
          );
        },
      );
      call.on('error', reject);
      call.end(text);
    });
  }
}
