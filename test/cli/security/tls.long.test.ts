/** Tests the commands against a store that requires TLS. */

import { writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { join } from 'node:path';
import { text as readText } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import type { StandaloneNodeOptions } from '../../../src/cluster/standalone-node.ts';
import { CA_CERT, OTHER_HOST_CERT, EXPIRED_CERT, NODE_CERT } from '../../support/certificates.ts';
import { sharedDirectory } from '../../support/directories.ts';
import { parseNodeWords } from '../parse.ts';
import { CliProcess, runCli } from '../processes.ts';

const folder = sharedDirectory();
const resolvePath = (name: string): string => join(folder, name);
const clientEnv = {
  OXIDE_KV_CA: resolvePath('ca.pem'),
  OXIDE_KV_CERT: resolvePath('client.pem'),
  OXIDE_KV_KEY: resolvePath('client.key'),
};
let tlsServer: CliProcess;
let endpoint = '';

beforeAll(async () => {
  const files = {
    'ca.pem': CA_CERT,
    'node.pem': NODE_CERT.cert,
    'node.key': NODE_CERT.key,
    'client.pem': OTHER_HOST_CERT.cert,
    'client.key': OTHER_HOST_CERT.key,
    'other.key': EXPIRED_CERT.key,
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(resolvePath(name), text, { mode: 0o600 });
  const tls = [
    '--cert',
    resolvePath('node.pem'),
    '--key',
    resolvePath('node.key'),
    '--client-ca',
    resolvePath('ca.pem'),
  ];
  tlsServer = new CliProcess(['serve', '-n', '1', '--client-port', '0', '--data', resolvePath('data'), ...tls]);
  const [, printedEndpoint = ''] = await tlsServer.waitForOutput(
    / -e (\S+) --ca CA --cert CERT --key KEY\n.* --cacert CA /,
  );
  endpoint = printedEndpoint;
});

afterAll(() => tlsServer.stop());

test('commands take the certificates from the environment or as options', async () => {
  expect(await runCli(['set', 'a', 'b', '-e', endpoint], { env: clientEnv })).toMatchObject({
    exitStatus: 0,
    err: '',
  });
  const options = [
    '--ca',
    resolvePath('ca.pem'),
    '--cert',
    resolvePath('client.pem'),
    '--key',
    resolvePath('client.key'),
  ];
  expect(await runCli(['get', 'a', '-e', endpoint, ...options])).toMatchObject({ exitStatus: 0, out: 'b' });
  const status = await runCli(['status', '--wait', '20s', '-e', endpoint], { env: clientEnv });
  expect(status).toMatchObject({ exitStatus: 0, out: expect.stringContaining('leader') });
});

test('https:// uses TLS and verifies the node even without --ca, and http:// refuses certificates', async () => {
  const url = `https://${endpoint}`;
  expect(await runCli(['set', 'url', 'b', '-e', url], { env: clientEnv })).toMatchObject({ exitStatus: 0 });
  expect(await runCli(['get', 'url', '-e', url])).toMatchObject({
    exitStatus: 69,
    err: expect.stringContaining('its certificate is not signed'),
  });

  const envWithSystemCa = { ...clientEnv, OXIDE_KV_CA: '', NODE_EXTRA_CA_CERTS: resolvePath('ca.pem') };
  expect(await runCli(['get', 'url', '-e', url], { env: envWithSystemCa })).toMatchObject({ out: 'b' });
  expect(await runCli(['get', 'url', '-e', `http://${endpoint}`], { env: clientEnv })).toMatchObject({
    exitStatus: 64,
  });
});

test('`top` attaches with the certificates, and says what is missing without them', async () => {
  const top = new CliProcess(['top', '--screen-reader', '-e', endpoint], { env: clientEnv });
  const topWithoutTls = new CliProcess(['top', '--plain', '-e', endpoint]);
  onTestFinished(async () => void (await Promise.all([top.stop(), topWithoutTls.stop()])));
  await top.waitForOutput(/^members: n1\nn1 leads in term 1$/m);
  await expect.poll(() => topWithoutTls.err, { timeout: 40_000 }).toContain('TLS');
});

/**
 * Runs `get` without a client certificate, and returns its exit code and error message as one string. The tests check
 * the exit code because a TLS failure must not exit with 1, which means that the key was not found.
 */
async function runGetWithoutCertificate(...args: readonly string[]): Promise<string> {
  const { exitStatus, err } = await runCli(['get', 'a', '-e', endpoint, ...args]);
  return `${exitStatus} ${err}`;
}

test('a command without certificates explains what is missing', async () => {
  expect(await runGetWithoutCertificate()).toMatch(/^69 .*This port requires TLS/);
  expect(await runGetWithoutCertificate('--ca', resolvePath('ca.pem'))).toMatch(
    /^69 .*it requires a client certificate/,
  );
  expect(await runGetWithoutCertificate('--ca', resolvePath('none.pem'))).toMatch(/^64 .*Cannot use TLS: .*none\.pem/);
});

test('a server warns about an expired certificate at startup, and reports the problem in its metrics', async () => {
  writeFileSync(resolvePath('old.pem'), EXPIRED_CERT.cert);
  const expiredArgs = ['--cert', resolvePath('old.pem'), '--key', resolvePath('other.key')];
  const server = new CliProcess([
    'serve',
    '-n',
    '1',
    '--client-port',
    '0',
    '--data',
    resolvePath('old'),
    ...expiredArgs,
  ]);
  onTestFinished(async () => void (await server.stop()));
  const [, address = ''] = await server.waitForOutput(/ -e (\S+) --ca CA/);
  const problem = 'Its certificate for clients has expired at 2020-01-02T00:00:00.000Z, and clients refuse it';
  expect(server.err).toContain(`Warning: ${problem}: renew it`);
  // The request skips certificate verification, as Prometheus can be configured to do.
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const options = { rejectUnauthorized: false, agent: false };
    request(`https://${address}/metrics`, options, resolve).on('error', reject).end();
  });
  expect(await readText(response)).toMatch(/^oxide_kv_problems 1$/m);
});

test.each([
  [['--cert', resolvePath('node.pem')], 'TLS needs --cert and --key'],
  [['--client-ca', resolvePath('ca.pem')], 'TLS needs --cert and --key'],
  [['--cert', resolvePath('node.pem'), '--key', resolvePath('other.key')], 'it belongs to another certificate'],
  [['--listen-metrics-urls', 'https://127.0.0.1:2381'], 'Expected one http://HOST:PORT'],
  [['--cert', resolvePath('node.key'), '--key', resolvePath('node.key')], 'Cannot use the certificate'],
])('serve rejects %j', async (args, reason) => {
  const { exitStatus, err } = await runCli(['serve', '--client-port', '0', '--data', resolvePath('never'), ...args]);
  expect([exitStatus, err]).toEqual([expect.toSatisfy((code) => code !== 0), expect.stringContaining(reason)]);
});

test('--client-ca allows a non-loopback client address, but not a non-loopback peer address', () => {
  const tls = ['--cert', resolvePath('node.pem'), '--key', resolvePath('node.key')];
  const parseOptions = (addr: string, ...args: readonly string[]): StandaloneNodeOptions =>
    parseNodeWords(['--addr', addr, '--client-addr', '10.0.0.1:9001', ...tls, ...args]);
  expect(() => parseOptions('127.0.0.1:8001')).toThrow('Refused to listen on 10.0.0.1');
  const { tls: tlsOptions } = parseOptions('127.0.0.1:8001', '--client-ca', resolvePath('ca.pem'));
  expect(tlsOptions).toEqual({ ...NODE_CERT, ca: CA_CERT });
  expect(() => parseOptions('10.0.0.1:8001', '--client-ca', resolvePath('ca.pem'))).toThrow('Refused to listen');
});
