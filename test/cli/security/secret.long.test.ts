/** Tests `oxide-kv node --secret` with nodes in their own processes. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { temporaryDirectory, until } from '../../cluster/support.ts';
import { findFreePorts } from '../../support/ports.ts';
import { runInProcess } from '../fake-context.ts';
import { CliProcess } from '../processes.ts';

describe('node --secret', () => {
  test('rejects a node with a different secret, and both sides report the reason', async () => {
    const directory = temporaryDirectory();
    await writeFile(join(directory, 'secret'), new Uint8Array(32).fill(1));
    await writeFile(join(directory, 'other'), new Uint8Array(32).fill(2));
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
            join(directory, secret),
          ].concat(['--data', join(directory, `node-${i}`), '--peers'], addresses),
        ),
    );
    const readStatusOutput = async (i: number): Promise<string> =>
      (await runInProcess(['status', '-e', clients[i] ?? ''])).out;
    try {
      await Promise.all(nodes.map((each) => each.waitForOutput(/for nodes/)));
      expect(await runInProcess(['set', 'k', 'v', '-e', clients[0] ?? ''])).toMatchObject({ code: 0 });
      await until('both sides report the different secret', async () => {
        const [first, third] = [await readStatusOutput(0), await readStatusOutput(2)];
        return (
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
