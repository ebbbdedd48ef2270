/** Starts `oxide-kv lab run` with its real process and threads. Its dashboard is tested in `test/lab/live`. */

import { expect, onTestFinished, test } from 'vitest';
import { run } from '../../../src/cli/main.ts';
import { readSource } from '../../lab/fixtures.ts';
import { writeFiles } from '../../lab/student-files.ts';
import { createFakeContext } from '../fake-context.ts';

test('the nodes of a correct solution elect a leader, and Ctrl-C ends them', async () => {
  const path = writeFiles(readSource({ name: 'reference' }));
  const context = createFakeContext({});
  let interrupt: (() => void) | undefined;
  const stopped = new Promise<void>((resolve) => (interrupt = resolve));
  const watchSignals = () => ({ stopped, isStopped: false, [Symbol.dispose]: () => {} });

  const exitCode = run(['lab', 'run', '--nodes', '3', path], { ...context, watchSignals });
  onTestFinished(async () => {
    interrupt?.();
    await exitCode;
  });
  await expect.poll(() => context.outSink.text).toMatch(/ n\d wins term \d+\n/);

  interrupt?.();
  expect(await exitCode).toBe(0);
  expect(context.outSink.text).not.toMatch(/ n[45] /);
  expect(context.outSink.text).toContain('No violation was seen');
});
