/** A node says once when a protection that its operator expects is absent. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { callEtcd } from '../../live/port-requests.ts';
import { CA_CERT, NODE_CERT } from '../../support/certificates.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { findFreePorts } from '../../support/ports.ts';
import { CliProcess } from '../processes.ts';

async function startNode(options: string): Promise<{ readonly node: CliProcess; readonly endpoint: string }> {
  const cwd = temporaryDirectory();
  for (const [name, text] of Object.entries({ ...NODE_CERT, ca: CA_CERT, secret: NODE_CERT.key })) {
    writeFileSync(join(cwd, name), text, { mode: 0o600 });
  }

  const port = await findFreePorts(2);
  const endpoint = `127.0.0.1:${port + 1}`;
  const command = `node --json --addr 127.0.0.1:${port} --client-addr ${endpoint} ${options}`;
  const node = new CliProcess(command.trim().split(' '), { cwd });
  onTestFinished(async () => void (await node.stop()));
  await node.waitForOutput(/ready/);
  return { node, endpoint };
}

test('the log says once that passwords are not checked', async () => {
  const { node, endpoint } = await startNode('');
  for (let i = 0; i < 3; i++) {
    const response = await callEtcd(endpoint, 'auth/authenticate', { name: 'app', password: 'open-sesame' });
    expect(response).toMatchObject({ message: 'etcdserver: authentication is not enabled' });
  }

  await expect.poll(() => node.err).toContain('does not check the password');
  const { err } = await node.stop();
  expect(err.match(/password|open-sesame/g)).toEqual(['password']);
});

test.each([
  ['', true],
  ['--secret secret', false],
])('with --client-ca and %j, a warning about the peer port is %s', async (options, isExpected) => {
  const { node } = await startNode(`--cert cert --key key --client-ca ca ${options}`);
  const { err } = await node.stop();
  expect(err.includes('without --secret, the peer port')).toBe(isExpected);
});
