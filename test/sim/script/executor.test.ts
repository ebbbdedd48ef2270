/** Acts on a cluster in real time. */
import { expect, test } from 'vitest';
import { Stage } from '../../../src/sim/script/executor.ts';
import { sharedCluster } from '../../cluster/support.ts';

const healthy = sharedCluster();

test('an act that needs virtual time is refused where time is real, and others are carried out', async () => {
  const stage = new Stage(await healthy());
  await expect(stage.perform({ kind: 'disk', node: 1, disk: 'full' })).rejects.toThrow(
    'this cluster runs in real time',
  );
  const request = { kind: 'set', key: 'color', value: 'red' } as const;
  expect(await stage.perform({ kind: 'request', request, via: 0 })).toMatchObject({
    written: { what: 'color = red' },
  });
  await stage.close();
});
