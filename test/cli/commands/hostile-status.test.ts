/** What a node answers must not make `status` dial or print without bound. */

import { expect, test } from 'vitest';
import { FakeService, STATUS } from '../../server/fake-service.ts';
import { HOST, startServerWithProbes } from '../../server/turns-fixture.ts';
import { runInProcess } from '../fake-context.ts';

/** Starts a node that names many members, at ports where nothing listens. Returns its endpoint. */
async function startHostileNode(firstPort: number): Promise<string> {
  const service = new FakeService();
  const longText = 'a '.repeat(20_000);
  service.status = {
    ...STATUS,
    version: longText,
    cluster: longText,
    problems: [longText, ...Array.from({ length: 1000 }, (_, i) => `problem ${i}`)],
    members: Array.from({ length: 200 }, (_, i) => ({
      id: 2 + i,
      role: 'voter',
      address: '',
      client: `${HOST}:${firstPort + i}`,
    })),
  };
  const { port } = await startServerWithProbes({ service });
  return `${HOST}:${port}`;
}

test('status asks at most 64 endpoints, and shortens texts and the list of problems', async () => {
  const endpoints = await Promise.all([700, 800, 900].map(startHostileNode));

  const { out } = await runInProcess(['status', '-e', endpoints.join(), '--timeout', '60000']);

  const lines = out.split('\n');
  expect(lines.filter((line) => line.includes(HOST))).toHaveLength(64);
  expect(lines.filter((line) => line.startsWith('n1 n1 n1: '))).toHaveLength(64);
  expect(Math.max(...lines.map(({ length }) => length))).toBeLessThan(1300);
});
