/** Tests what the dashboard says about the place in which its cluster has started: its ports and its directory. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { reservePort } from '../../../src/net/listen.ts';
import { LOAD_KEYS } from '../../../src/sim/script/workload.ts';
import { expectWellFormed } from './frames.ts';
import { openSession, openSessionWith, SMALL_TERMINAL } from './support.ts';

test('if a port is taken, the header keeps showing an address that reaches the cluster', async () => {
  const reservation = await reservePort({ host: '127.0.0.1', port: 0 });
  onTestFinished(() => reservation.release());
  const { cluster, type, draw } = await openSessionWith({ nodes: 3, clientPorts: { basePort: reservation.port } });
  await type('c');

  const frame = await draw(SMALL_TERMINAL);
  expectWellFormed(frame, SMALL_TERMINAL);
  const address = cluster.view().nodes[1]?.client;
  expect(frame).toContain(`Port ${reservation.port} is taken: to reach this demo, add -e ${address} to commands.`);
});

test('a second start says what it recovered, and the details show the whole path of the directory', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'oxide-kv-test-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const dataDir = join(folder, 'd'.repeat(80));
  const first = await openSessionWith({ nodes: 3, dataDir });
  await first.type(':set x 1\r');
  expect(await first.draw(SMALL_TERMINAL)).not.toContain('Recovered');
  const lastIndex = first.session.getState().nodes[0]?.lastIndex;
  await first.close();

  const { type, draw } = await openSessionWith({ nodes: 3, dataDir });
  expect(await draw(SMALL_TERMINAL)).toContain(`from disk: term 1, and the log up to index ${lastIndex}.`);
  await type('2\r', 0);
  const frame = await draw(SMALL_TERMINAL);
  expectWellFormed(frame, SMALL_TERMINAL);
  expect(frame.replaceAll(/ *│\n│ /g, '')).toContain(`Data directory: ${join(dataDir, 'node-2')}`);
});

test('all keys of the load fit into the smallest terminal', async () => {
  const { type, draw } = await openSession(5);
  await type(':load 20\r');
  const frame = await draw(SMALL_TERMINAL);
  for (const key of LOAD_KEYS) expect(frame).toContain(`│ ${key} `);
});
