/** Tests that a run on a simulated cluster does not depend on the runs before it. */

import { expect, onTestFinished, test } from 'vitest';
import { parseAction } from '../../../src/learn/lessons/lesson.ts';
import { waitForNextLine } from '../../../src/script/script.ts';
import { startExecutor } from '../../learn/lessons/start-executor.ts';

test.each(['add', 'replace n3'])('a run that is abandoned during "%s" does not affect the next run', async (change) => {
  const executor = await startExecutor();
  onTestFinished(async () => {
    await executor.close();
    await executor.cluster.stop();
  });
  const recordRun = async (): Promise<unknown> => {
    await executor.restartRun({ nodes: 3, seed: 1, timeoutOrder: [1], extensions: [], isTraced: true });
    const lines = ['run until leader n1', 'run 100ms', change, 'run until joint consensus'];
    for (const action of [...lines, 'crash n2', 'crash n3', 'run 100ms'].map(parseAction)) {
      await waitForNextLine(action, executor.perform(action));
    }
    return executor.time.trace().map(({ atMs, servers }) => [atMs, servers.map(({ id, log }) => [id, log.length])]);
  };
  const firstTrace = await recordRun();
  expect(executor.cluster.nodes.map(({ id }) => id)).toEqual([1, 2, 3, 4]);
  expect(await recordRun()).toEqual(firstTrace);
});
