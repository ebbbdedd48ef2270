/**
 * Tests commands on a sharded store, in which each cluster is one shard and `+` separates the endpoints of the
 * clusters.
 */
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { connect } from '../../../src/client/connect.ts';
import { at } from '../../../src/lib/assert.ts';
import { catchErrorCode } from '../../cluster/support.ts';
import { clusters, folder, a, b, c, runCommand, KEYS, useClusters } from './shards-fixture.ts';

useClusters();

describe('commands on two clusters', () => {
  test('set, get, change and list the keys of both clusters, in whichever order the clusters are listed', async () => {
    for (const key of KEYS) expect(await runCommand(['set', key, key])).toMatchObject({ code: 0 });
    expect((await runCommand(['get', 'k3'], `${b}+${a}`)).out).toBe('k3');
    expect((await runCommand(['scan', '--limit', '5'])).out).toBe(
      KEYS.slice(0, 5)
        .map((key) => `${key}\t${key}\n`)
        .join(''),
    );
    expect((await runCommand(['cas', 'k3', 'k3', 'new'])).code).toBe(0);
    expect((await runCommand(['del', 'k3'])).code).toBe(0);
    expect((await runCommand(['del', '--prefix', 'k', '--json'])).out).toBe('{"ok":true,"deleted":5}\n');
  });

  test('import reports keys that no shard can store, before it sets any', async () => {
    const keys = ['good', '', '\0bytes', 'k'.repeat(16_384)];
    const lines = keys.map((key) => `${JSON.stringify({ key, value: '1' })}\n`).join('');
    const rule = 'in a sharded store, a key must not be empty, begin with \\0, or exceed 65530 bytes';
    for (const argv of [
      ['import', '-', '--dry-run'],
      ['import', '-'],
    ]) {
      expect(await runCommand(argv, undefined, lines)).toEqual({
        code: 1,
        out: '',
        err: `oxide-kv: Cannot import, nothing was set: line 2: ${rule}; line 3: ${rule}; line 4: "key" has 16384 bytes, expected at most 16383\n`,
      });
    }
    expect((await runCommand(['get', 'good'])).code).toBe(1);
    expect(await runCommand(['import', '-', '--prefix', 'g'], undefined, lines)).toMatchObject({ code: 0 });
    expect(await runCommand(['import', '-'], c, lines.replace('kk', 'k'))).toMatchObject({
      code: 0,
      out: 'Imported 4 keys\n',
    });
  });

  test('a cluster remains a shard after all its keys are deleted', async () => {
    for (const key of KEYS) await runCommand(['set', key, key]);
    expect(await runCommand(['del', '--prefix', ''], a)).toMatchObject({ code: 0, out: 'Deleted 3 keys\n' });
    expect((await runCommand(['scan'])).out.split('\n')).toHaveLength(4);
  });

  test('status shows both clusters, but administrative commands require a single cluster', async () => {
    const status = await runCommand(['status']);
    expect(status.code).toBe(0);
    expect(status.out.match(/^NODE/gm)).toHaveLength(2);
    expect(JSON.parse((await runCommand(['status', '--json'])).out)).toMatchObject({
      shards: [{ leader: 1 }, { leader: 1 }],
    });
    for (const argv of [['member', 'list'], ['transfer'], ['snapshot', 'save', join(folder, 'one')]]) {
      expect(await runCommand(argv)).toMatchObject({
        code: 64,
        err: expect.stringContaining('This command needs a single cluster'),
      });
    }
    const client = await connect(`${a}+${b}`);
    await expect(client.status()).rejects.toMatchObject({ code: 'bad_request' });
    await client.close();
  });
});

describe('while a cluster is down', () => {
  test('new clients can use the keys of the other clusters, and are told which cluster is down', async () => {
    for (const key of KEYS) await runCommand(['set', key, key]);
    const node = at(clusters, 1).node(1);
    await node.crash();
    const results = await Promise.all(KEYS.map((key) => runCommand(['get', key])));
    const unavailableKeys = KEYS.filter((_, i) => results[i]?.code !== 0);
    expect(unavailableKeys).toHaveLength(3);
    const err = `oxide-kv: Cannot reach ${b}: connection refused. For the state of the nodes, run \`oxide-kv status\`\n`;
    expect(results.filter(({ code }) => code !== 0)).toEqual(unavailableKeys.map(() => ({ code: 69, out: '', err })));

    const client = await connect(`${b}+${a}`, { wait: false });
    const [availableKey = '', unavailableKey = ''] = [
      KEYS.find((key) => !unavailableKeys.includes(key)),
      unavailableKeys[0],
    ];
    await client.transaction((tx) => tx.set(availableKey, 'new'));
    expect(await client.getText(availableKey)).toBe('new');
    expect(await catchErrorCode(client.set(unavailableKey, 'new'))).toBe('unavailable');
    expect(await catchErrorCode(client.scan(''))).toBe('unavailable');
    await node.restart();
    await expect.poll(() => client.getText(unavailableKey).catch(() => '')).toBe(unavailableKey);
    expect(await client.scan('')).toHaveLength(KEYS.length);
    await client.lock(unavailableKey + unavailableKey, () => client.set(unavailableKey, 'new'));
    await client.close();
  });

  test('the first connection to new clusters fails, because it must mark all of them as shards', async () => {
    await at(clusters, 1).node(1).crash();
    expect(await runCommand(['get', 'k1'])).toMatchObject({
      code: 69,
      err: `oxide-kv: Cannot reach ${b}: connection refused. Start one with \`oxide-kv serve\`\n`,
    });
    expect((await runCommand(['scan'], a)).out).toBe('');
  });
});
