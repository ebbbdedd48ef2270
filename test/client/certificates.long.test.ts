/** Tests clients whose own certificate has expired, or is renewed while they run. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { connect } from '../../src/client/connect.ts';
import type { Certificates } from '../../src/net/tls/tls.ts';
import type { NodeServer } from '../../src/server/node-server.ts';
import { BIN, CliProcess } from '../cli/processes.ts';
import { FakeService } from '../server/fake-service.ts';
import { startServer } from '../server/start-server.ts';
import { CA_CERT, EXPIRED_CERT, NODE_CERT } from '../support/certificates.ts';
import { ClientTimeouts, LONG_TIMEOUT } from '../support/client-timeouts.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { findFreePorts } from '../support/ports.ts';
import { requireLinux } from '../support/requirements.ts';
import { STATUS } from './connect-fixture.ts';
import { closeLater, findUnusedEndpoint } from './servers.ts';

const EXPIRY_MESSAGE = 'the certificate of this client has expired at 2020-01-02T00:00:00.000Z';

/**
 * Starts a node that accepts any client. After `restart()`, it requires a valid certificate, so a client that has
 * connected with an expired one is in the same state as if its certificate had expired meanwhile.
 */
async function startNode(): Promise<{ endpoint: string; service: FakeService; restart: () => Promise<void> }> {
  const service = Object.assign(new FakeService(), { status: STATUS });
  service.data.set('color', Buffer.from('red'));
  const port = await findFreePorts(1);
  const listen = (tls: Certificates): Promise<NodeServer> =>
    startServer(service, { port, tls, limits: { lingerMs: 50 } });

  let server = await listen(NODE_CERT);
  const restart = async (): Promise<void> => {
    await server.close();
    server = await listen({ ...NODE_CERT, ca: CA_CERT });
  };
  return { endpoint: `127.0.0.1:${port}`, service, restart };
}

function writeFiles(directory: string, files: Certificates): void {
  for (const [name, pem] of Object.entries(files)) writeFileSync(join(directory, name), pem);
}

test('requests and watches name an expired certificate, and continue with a renewed one', async () => {
  const emitWarning = vi.spyOn(process, 'emitWarning').mockReturnValue();
  onTestFinished(() => emitWarning.mockRestore());
  const timeouts = new ClientTimeouts();
  const { endpoint, service, restart } = await startNode();
  let files = EXPIRED_CERT;
  // The second node is down, and its error must not hide that of the first.
  const downEndpoint = await findUnusedEndpoint();
  const endpoints = [endpoint, downEndpoint];
  const client = await connect(endpoints, { ...LONG_TIMEOUT, ca: CA_CERT, readCertificates: () => files });
  closeLater(client);
  await restart();

  // One of these requests ends at each node, and both have been at the first.
  for (const lastReason of [EXPIRY_MESSAGE, `ECONNREFUSED ${downEndpoint}`]) {
    const isDue = (reasons: readonly string[]): boolean =>
      reasons.includes(EXPIRY_MESSAGE) && reasons.at(-1)?.endsWith(lastReason) === true;
    await expect(timeouts.expireWhen(isDue, client.get('color'))).rejects.toThrow(EXPIRY_MESSAGE);
  }
  void client.watch('', { after: 1 })[Symbol.asyncIterator]().next();
  await expect
    .poll(() => {
      timeouts.skip(500);
      return emitWarning.mock.calls;
    })
    .toEqual([[expect.stringContaining(EXPIRY_MESSAGE)]]);

  files = NODE_CERT;
  await expect.poll(() => service.openWatchCount).toBe(1);
  expect(await client.getText('color')).toBe('red');
});

test.each([
  ['is not a function', 'app.crt', 'expected a function'],
  ['is async', async () => NODE_CERT, 'cannot be async'],
  ['returns bytes', () => ({ ca: Buffer.from(CA_CERT) }), 'The result of readCertificates: ca'],
])('connect() fails if readCertificates %s', async (_, readCertificates, message) => {
  const connecting: unknown = Reflect.apply(connect, undefined, ['127.0.0.1:1', { readCertificates }]);
  await expect(connecting).rejects.toMatchObject({ code: 'bad_request', message: expect.stringContaining(message) });
});

test('a command survives half-written certificate files, and reconnects with the renewed ones', async () => {
  const { endpoint, service, restart } = await startNode();
  const cwd = temporaryDirectory();
  writeFiles(cwd, { ...EXPIRED_CERT, ca: CA_CERT });
  const watch = new CliProcess(`scan --watch -e ${endpoint} --ca ca --cert cert --key key`.split(' '), { cwd });
  onTestFinished(async () => void (await watch.stop()));
  await expect.poll(() => service.openWatchCount).toBe(1);

  writeFiles(cwd, { cert: NODE_CERT.cert });
  await restart();
  await expect.poll(() => watch.err).toContain(EXPIRY_MESSAGE);
  expect(watch.err).toContain('previous certificate stays in use');
  expect(service.openWatchCount).toBe(0);

  writeFiles(cwd, { key: NODE_CERT.key });
  await expect.poll(() => service.openWatchCount).toBe(1);
});

test('a command reads a key from a pipe only once', requireLinux('bash'), async () => {
  const { endpoint, restart } = await startNode();
  await restart();
  const cwd = temporaryDirectory();
  writeFiles(cwd, { ...NODE_CERT, ca: CA_CERT });

  const line = `'${process.execPath}' '${BIN}' get color -e ${endpoint} --ca ca --cert cert --key <(cat key)`;
  const result = await new CliProcess(['-c', line], { program: 'bash', cwd }).finished;
  expect(result).toMatchObject({ exitStatus: 0, out: expect.stringContaining('red') });
  expect(result.err).not.toContain('Warning');
});
