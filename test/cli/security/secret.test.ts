/** Tests `oxide-kv node --secret` and `oxide-kv proto`. */

import { chmod, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import protobuf from 'protobufjs';
import { beforeAll, describe, expect, test } from 'vitest';
import { PREFIX_BYTES } from '../../../src/net/grpc/grpc-frames.ts';
import { createNumberedEnvelope } from '../../conformance/transport.ts';
import { encodeJoinedBatch } from '../../net/peers/peer-frames.ts';
import { sharedDirectory, temporaryDirectory } from '../../support/directories.ts';
import { findFreePorts } from '../../support/ports.ts';
import { LONG } from '../../support/tags.ts';
import { until } from '../../support/until.ts';
import { runInProcess } from '../fake-context.ts';
import { parseNodeWords } from '../parse.ts';
import { CliProcess } from '../processes.ts';

const directory = sharedDirectory();
const resolvePath = (name: string): string => join(directory, name);

/**
 * Returns the peer listen address, the advertised client address and the client listen address of a node with a secret.
 */
function parseListenAddresses(...extraArgs: readonly string[]): readonly unknown[] {
  const options = parseNodeWords(['--addr', 'kv-0:8001', '--secret', 'secret', ...extraArgs]);
  return [options.listen, options.clientAddr, options.clientListen];
}

beforeAll(async () => {
  await writeFile(resolvePath('secret'), new Uint8Array(32).fill(1));
  await writeFile(resolvePath('short'), new Uint8Array(31).fill(3), { mode: 0o600 });
});

describe('node --secret', () => {
  test.each([
    ['short', /^oxide-kv: The secret in ".*short" has 31 bytes, expected at least 32\n/],
    ['missing', /^oxide-kv: Cannot read the secret: ENOENT/],
  ])('rejects a %s secret, and prints the command that creates one', async (name, message) => {
    const { code, err } = await runInProcess(['node', '--addr', '127.0.0.1:8001', '--secret', resolvePath(name)]);
    expect(code).toBe(64);
    expect(err).toMatch(message);
    expect(err).toContain(`(umask 077; head -c 32 /dev/urandom > ${resolvePath(name)})`);
  });

  test('does not advise to overwrite a file that was given by mistake', async () => {
    await writeFile(resolvePath('photo'), new Uint8Array(100_000), { mode: 0o600 });
    const { err } = await runInProcess(['node', '--addr', '127.0.0.1:8001', '--secret', resolvePath('photo')]);
    expect(err).toContain('/dev/urandom > FILE)');
  });

  test('listens for peers on the advertised address, but for clients only on loopback', () => {
    expect(parseListenAddresses()).toEqual(['kv-0:8001', '127.0.0.1:9001', '127.0.0.1:9001']);
    expect(parseListenAddresses('--listen', '0.0.0.0')).toEqual(['0.0.0.0:8001', '127.0.0.1:9001', '127.0.0.1:9001']);
    expect(parseListenAddresses('--insecure-listen')).toEqual(['kv-0:8001', 'kv-0:9001', 'kv-0:9001']);
    expect(() => parseListenAddresses('--client-addr', 'kv-0:9001')).toThrow('Refused to listen on kv-0');
    expect(() => parseListenAddresses('--client-listen', '0.0.0.0')).toThrow('Refused to listen on 0.0.0.0');
  });

  test('rejects a node with a different secret, and both sides report the reason', LONG, async () => {
    const folder = temporaryDirectory();
    await writeFile(join(folder, 'secret'), new Uint8Array(32).fill(1));
    await writeFile(join(folder, 'other'), new Uint8Array(32).fill(2));
    const basePort = await findFreePorts(6);
    const addresses = [0, 1, 2].map((i) => `127.0.0.1:${basePort + i}`);
    const clients = [3, 4, 5].map((i) => `127.0.0.1:${basePort + i}`);
    const nodes = ['secret', 'secret', 'other'].map(
      (secret, i) =>
        new CliProcess(
          [
            'node',
            '--addr',
            addresses[i] ?? '',
            '--client-addr',
            clients[i] ?? '',
            '--secret',
            join(folder, secret),
          ].concat(['--data', join(folder, `node-${i}`), '--peers'], addresses),
        ),
    );
    const readStatusOutput = async (i: number): Promise<string> =>
      (await runInProcess(['status', '-e', clients[i] ?? ''])).out;
    try {
      await Promise.all(nodes.map((each) => each.waitForOutput(/for nodes/)));
      await until('both sides report the different secret', async () => {
        const [first, third] = [await readStatusOutput(0), await readStatusOutput(2)];
        return (
          /^n1\b.*: It has no data, and waits for n3 at /m.test(first) &&
          /^n1\b.*: It refuses a connection from 127\.0\.0\.1, which has another secret$/m.test(first) &&
          /^n1\b.*: It cannot reach n3 at .*: it has another secret$/m.test(first) &&
          /^n3: It refuses a connection from 127\.0\.0\.1, which has another secret$/m.test(third) &&
          /^n3: It cannot reach n1 at .*: it has another secret$/m.test(third)
        );
      });
    } finally {
      await Promise.all(nodes.map((each) => each.stop('SIGKILL')));
    }
  });
});

describe('a file with a secret or private key', () => {
  // Each command exits immediately, because the file does not hold a valid secret or key.
  test.each([
    ['node --addr 127.0.0.1:8001 --secret FILE', {}],
    ['node --addr 127.0.0.1:8001 --cert FILE --key FILE', {}],
    ['serve --cert FILE --key FILE', {}],
    ['get k --cert FILE --key FILE', {}],
    ['status --cert FILE', { OXIDE_KV_KEY: 'FILE' }],
  ])('causes one warning if other users can access it: %s', async (line, variables) => {
    const path = resolvePath('private');
    const argv = line.split(' ').map((word) => (word === 'FILE' ? path : word));
    const env = Object.fromEntries(Object.keys(variables).map((name) => [name, path]));
    await writeFile(path, 'x');
    const warningCounts = [];
    for (const mode of [0o644, 0o640, 0o604, 0o602, 0o600, 0o400, 0o700]) {
      await chmod(path, mode);
      warningCounts.push((await runInProcess(argv, { env })).err.split(`chmod 600 ${path}`).length - 1);
    }
    expect(warningCounts).toEqual([1, 1, 1, 1, 0, 0, 0]);
  });
});

test('proto prints a schema that protobufjs can use to decode a batch of peer messages', async () => {
  const { code, out } = await runInProcess(['proto']);
  expect(code).toBe(0);
  const { root } = protobuf.parse(out);
  const { requestStream, responseStream, requestType } = root.lookupService('Peers').methods['Stream'] ?? {};
  expect([requestStream, responseStream, requestType]).toEqual([true, true, 'Batch']);
  const batch = root.lookupType('Batch');
  const decodedBatch = batch.toObject(
    batch.decode(encodeJoinedBatch([createNumberedEnvelope(7)]).subarray(PREFIX_BYTES)),
    {
      longs: Number,
    },
  );
  expect(decodedBatch).toMatchObject({ crc32: expect.any(Number), envelopes: [{ forward: { id: 7 } }] });
});
