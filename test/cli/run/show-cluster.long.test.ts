/** Tests when the demo injects faults by itself. */

import { join } from 'node:path';
import { expect, test } from 'vitest';
import { run } from '../../../src/cli/main.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { createFakeContext, type FakeContextOptions } from '../fake-context.ts';

test.each<[boolean, string, FakeContextOptions]>([
  [true, '--nodes 3', {}],
  [true, '--nodes 3', { isTty: true, env: { TERM: 'dumb' } }],
  [false, '--nodes 2', {}],
  [false, '--nodes 3 --plain', {}],
  [false, '--nodes 3 --json', {}],
  [false, '--nodes 3 --data DIR', {}],
  [false, '--nodes 3 --screen-reader', {}],
  [false, '--nodes 3', { env: { INK_SCREEN_READER: 'true' } }],
  [false, '--nodes 3', { isInBackground: true }],
])('the story is announced: %s, with %s and %j', async (hasStory, options, contextOptions) => {
  const context = createFakeContext(contextOptions);
  const words = options.split(' ').map((word) => (word === 'DIR' ? join(temporaryDirectory(), 'data') : word));
  const exitCode = await run(['demo', '--client-port', '0', ...words], {
    ...context,
    watchSignals: () => ({ stopped: Promise.resolve(), isStopped: true, [Symbol.dispose]: () => undefined }),
  });
  expect(exitCode).toBe(0);
  expect(/^.*injects faults.*--plain/.test(context.outSink.text)).toBe(hasStory);
});
