/**
 * Checks that `etcdctl` prints the same output for every script as with a real etcd, whether it talks to a leader or a
 * follower.
 */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { CliProcess } from '../../cli/processes.ts';
import { CA_CERT, NODE_CERT } from '../../support/certificates.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { skipBecause } from '../../support/requirements.ts';
import { IS_DEEP_RUN } from '../../support/tags.ts';
import { startServer } from '../start-server.ts';
import { ETCDCTL_SKIP_REASON, testEtcdctl } from './etcdctl-script.ts';
import { ROLES, useCluster } from './script-cluster.ts';
import { StoreService } from './store-service.ts';

const getPorts = useCluster();

describe('etcdctl', skipBecause(ETCDCTL_SKIP_REASON), () => {
  // The last role is the follower, except when the scripts are recorded from a real etcd.
  describe.each(ROLES.slice(-1))('at a %s', (role) => {
    testEtcdctl(new URL('scripts/etcdctl/short', import.meta.url), () => getPorts(role));
  });
});

describe('etcdctl with a certificate authority', skipBecause(ETCDCTL_SKIP_REASON), () => {
  test('puts and gets at a TLS-only port, and gets a clear error without TLS', async () => {
    const server = await startServer(new StoreService(), { tls: NODE_CERT });
    const folder = temporaryDirectory();
    const ca = join(folder, 'ca.pem');
    writeFileSync(ca, CA_CERT);
    const etcdctl = async (...args: readonly string[]): Promise<string> => {
      const process = new CliProcess([`--endpoints=127.0.0.1:${server.port}`, ...args], {
        program: 'etcdctl',
        env: { ETCDCTL_API: '3' },
      });
      const { out, err } = await process.finished;
      return out + err;
    };
    expect(await etcdctl('--cacert', ca, 'put', 'a', 'b')).toBe('OK\n');
    expect(await etcdctl('--cacert', ca, 'get', 'a')).toBe('a\nb\n');
    expect(await etcdctl('get', 'a')).toContain('This port requires TLS');
  });
});

describe.each(IS_DEEP_RUN ? ROLES : (['follower'] as const))(
  'etcdctl at a %s',
  skipBecause(ETCDCTL_SKIP_REASON),
  (role) => {
    testEtcdctl(new URL('scripts/etcdctl', import.meta.url), () => getPorts(role));
  },
);
