/** Tests the commands against a store that requires TLS. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text as wholeOf } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { readArgs } from '../../src/cli/args.ts';
import { command as node, parseNodeOptions } from '../../src/cli/commands/node.ts';
import type { StandaloneNodeOptions } from '../../src/cluster/standalone-node.ts';
import { AUTHORITY, OTHER_HOST_CERT, EXPIRED, NODE } from '../support/certificates.ts';
import { Cli, cli } from './processes.ts';

const folder = mkdtempSync(join(tmpdir(), 'oxide-kv-tls-'));
const file = (name: string): string => join(folder, name);
const asClient = {
  OXIDE_KV_CA: file('ca.pem'),
  OXIDE_KV_CERT: file('client.pem'),
  OXIDE_KV_KEY: file('client.key'),
};
let store: Cli;
let endpoint = '';

beforeAll(async () => {
  const files = {
    'ca.pem': AUTHORITY,
    'node.pem': NODE.cert,
    'node.key': NODE.key,
    'client.pem': OTHER_HOST_CERT.cert,
    'client.key': OTHER_HOST_CERT.key,
    'other.key': EXPIRED.key,
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(file(name), text, { mode: 0o600 });
  const tls = ['--cert', file('node.pem'), '--key', file('node.key'), '--client-ca', file('ca.pem')];
  store = new Cli(['serve', '-n', '1', '--client-port', '0', '--data', file('data'), ...tls]);
  const [, found = ''] = await store.waitForOutput(
    / -e (\S+) --ca CA --cert CERT --key KEY\n.* --cacert CA /,
  );
  endpoint = found;
});

afterAll(async () => {
  await store.stop();
  rmSync(folder, { recursive: true, force: true });
});

test('commands take the certificates from the environment or as options', async () => {
  expect(await cli(['set', 'a', 'b', '-e', endpoint], { env: asClient })).toMatchObject({ end: 0, err: '' });
  const options = ['--ca', file('ca.pem'), '--cert', file('client.pem'), '--key', file('client.key')];
  expect(await cli(['get', 'a', '-e', endpoint, ...options])).toMatchObject({ end: 0, out: 'b' });
  const status = await cli(['status', '--wait', '20s', '-e', endpoint], { env: asClient });
  expect(status).toMatchObject({ end: 0, out: expect.stringContaining('leader') });
});

/** Runs `get` without a certificate, and returns its exit code and message. The code must differ from that of a missing key. */
async function get(...words: readonly string[]): Promise<string> {
  const { end, err } = await cli(['get', 'a', '-e', endpoint, ...words]);
  return `${end} ${err}`;
}

test('a command without certificates explains what is missing', async () => {
  expect(await get()).toMatch(/^69 .*This port requires TLS/);
  expect(await get('--ca', file('ca.pem'))).toMatch(/^69 .*it requires a client certificate/);
  expect(await get('--ca', file('none.pem'))).toMatch(/^64 .*Cannot use TLS: .*none\.pem/);
});

test('a server warns of an expired certificate, and keeps reporting it while it runs', async () => {
  writeFileSync(file('old.pem'), EXPIRED.cert);
  const old = ['--cert', file('old.pem'), '--key', file('other.key')];
  const server = new Cli(['serve', '-n', '1', '--client-port', '0', '--data', file('old'), ...old]);
  onTestFinished(async () => void (await server.stop()));
  const [, at = ''] = await server.waitForOutput(/ -e (\S+) --ca CA/);
  const problem =
    'Its certificate for clients has expired at 2020-01-02T00:00:00.000Z, and clients refuse it';
  expect(server.err).toContain(`Warning: ${problem}: renew it, and start the node again`);
  // Prometheus can also be configured to skip the verification.
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const options = { rejectUnauthorized: false, agent: false };
    request(`https://${at}/metrics`, options, resolve).on('error', reject).end();
  });
  expect(await wholeOf(response)).toMatch(/^oxide_kv_problems 1$/m);
});

test.each([
  [['--cert', file('node.pem')], 'TLS needs --cert and --key'],
  [['--client-ca', file('ca.pem')], 'TLS needs --cert and --key'],
  [['--cert', file('node.pem'), '--key', file('other.key')], 'it belongs to another certificate'],
  [['--listen-metrics-urls', 'https://127.0.0.1:2381'], 'expected one http://HOST:PORT'],
  [['--cert', file('node.key'), '--key', file('node.key')], 'Cannot use the certificate'],
])('serve refuses %j', async (words, why) => {
  const { end, err } = await cli(['serve', '--client-port', '0', '--data', file('never'), ...words]);
  expect([end, err]).toEqual([expect.toSatisfy((code) => code !== 0), expect.stringContaining(why)]);
});

test('--client-ca lets a node open its client port to other machines, but not its peer port', () => {
  const tls = ['--cert', file('node.pem'), '--key', file('node.key')];
  const plan = (addr: string, ...words: readonly string[]): StandaloneNodeOptions =>
    parseNodeOptions(readArgs(node, ['--addr', addr, '--client-addr', '10.0.0.1:9001', ...tls, ...words]));
  expect(() => plan('127.0.0.1:8001')).toThrow('Refused to listen on 10.0.0.1');
  const { tls: found } = plan('127.0.0.1:8001', '--client-ca', file('ca.pem'));
  expect(found).toEqual({ ...NODE, ca: AUTHORITY });
  expect(() => plan('10.0.0.1:8001', '--client-ca', file('ca.pem'))).toThrow('Refused to listen');
});
