/** A renewed certificate is served without a restart. */

import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, renameSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { type TLSSocket, connect } from 'node:tls';
import { expect, onTestFinished, test } from 'vitest';
import { Cluster } from '../../../src/cluster/cluster.ts';
import type { Certificates } from '../../../src/net/tls/tls.ts';
import { CA_CERT, EXPIRED_CERT, NODE_CERT, UNTRUSTED_CERT } from '../../support/certificates.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { findFreePorts } from '../../support/ports.ts';
import { CliProcess } from '../processes.ts';

const OLD_SERIAL = new X509Certificate(EXPIRED_CERT.cert).serialNumber;
const NEW_SERIAL = new X509Certificate(NODE_CERT.cert).serialNumber;

function dial(endpoint: string, clientCertificate: Certificates): TLSSocket {
  const [host, port] = endpoint.split(':');
  return connect({ ...clientCertificate, host, port: Number(port), rejectUnauthorized: false });
}

async function readSerial(endpoint: string): Promise<string> {
  const socket = dial(endpoint, NODE_CERT);
  await once(socket, 'secureConnect');
  const { serialNumber } = socket.getPeerCertificate();
  socket.destroy();
  return serialNumber;
}

/** Returns the status of a node, or an empty string if the node rejects the client. */
function readStatus(endpoint: string, clientCertificate: Certificates): Promise<string> {
  return text(dial(endpoint, clientCertificate).end('"Status"\n')).catch(() => '');
}

/** Points the symbolic link `live` at a new folder with these files, as Kubernetes updates a secret. */
function publish(directory: string, files: Certificates): void {
  const folder = mkdtempSync(join(directory, 'files-'));
  for (const [name, pem] of Object.entries(files)) writeFileSync(join(folder, name), pem, { mode: 0o600 });
  symlinkSync(folder, join(directory, 'next'));
  renameSync(join(directory, 'next'), join(directory, 'live'));
}

test.each([
  ['serve', (port: number) => `--nodes 1 --client-port ${port}`],
  ['node', (port: number) => `--addr 127.0.0.1:${port + 1} --client-addr 127.0.0.1:${port}`],
])('%s takes only a valid, matching pair, and still requires client certificates', async (command, formatAddresses) => {
  const cwd = temporaryDirectory();
  publish(cwd, { ...EXPIRED_CERT, ca: CA_CERT });
  const port = await findFreePorts(2);
  const endpoint = `127.0.0.1:${port}`;
  const line = `${command} ${formatAddresses(port)} --json --cert live/cert --key live/key --client-ca live/ca`;
  const server = new CliProcess(line.split(' '), { cwd });
  onTestFinished(async () => void (await server.stop()));
  await server.waitForOutput(/ready/);
  expect(await readStatus(endpoint, NODE_CERT)).toContain('has expired');

  const brokenFiles = [
    { cert: NODE_CERT.cert },
    { cert: NODE_CERT.cert, key: EXPIRED_CERT.key },
    { cert: NODE_CERT.cert + CA_CERT.slice(0, 200), key: NODE_CERT.key },
  ];
  for (const [i, files] of brokenFiles.entries()) {
    publish(cwd, files);
    await expect.poll(() => server.err.match(/previous certificate stays in use/g)?.length).toBe(i + 1);
    expect(await readSerial(endpoint)).toBe(OLD_SERIAL);
  }

  writeFileSync(join(cwd, 'live/cert'), NODE_CERT.cert);
  await expect.poll(() => readSerial(endpoint), { interval: 100 }).toBe(NEW_SERIAL);
  const status = await readStatus(endpoint, NODE_CERT);
  expect(status).toContain('"status":"ok"');
  expect(status).not.toContain('has expired');
  expect(await readStatus(endpoint, {})).toBe('');
  expect(await readStatus(endpoint, UNTRUSTED_CERT)).toBe('');

  publish(cwd, EXPIRED_CERT);
  await expect.poll(() => server.err).toContain('stays in use. The new certificate has expired');
  expect(await readSerial(endpoint)).toBe(NEW_SERIAL);
});

test('restarted and added threads serve the renewed certificate', async () => {
  await using cluster = await Cluster.start({ nodes: 1, clientPorts: { tls: EXPIRED_CERT } });
  cluster.setCertificates(NODE_CERT);
  await cluster.node(1).restart();
  await cluster.addNode();

  for (const { client } of cluster.nodes) expect(await readSerial(client)).toBe(NEW_SERIAL);
});
