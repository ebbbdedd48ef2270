/** `status` fails if a node has damage that cannot be repaired, but the node passes its health check. */

import { expect, test } from 'vitest';
import { FakeService, STATUS } from '../../server/fake-service.ts';
import { HOST, startServerWithProbes } from '../../server/turns-fixture.ts';
import { runInProcess } from '../fake-context.ts';

test.for([
  { hasLastingDamage: false, flags: [], code: 0 },
  { hasLastingDamage: true, flags: [], code: 1 },
  { hasLastingDamage: true, flags: ['--node'], code: 0 },
])('status $flags exits with $code if hasLastingDamage is $hasLastingDamage', async (row) => {
  const service = new FakeService();
  const { id } = STATUS.raft;
  const raft = { ...STATUS.raft, role: 'leader', leader: id } as const;
  service.status = { ...STATUS, raft, members: [], hasLastingDamage: row.hasLastingDamage };
  const { port } = await startServerWithProbes({ service });

  const result = await runInProcess(['status', '-e', `${HOST}:${port}`, '--timeout', '60000', ...row.flags]);
  expect(result).toMatchObject({ code: row.code });
});
