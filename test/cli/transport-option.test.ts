/** Tests that `serve` and `demo` reject a wrong use of `--transport`. */
import { expect, test } from 'vitest';
import { EXIT } from '../../src/cli/failure.ts';
import { run } from '../../src/cli/main.ts';
import { createFakeContext } from './fake-context.ts';

test.each([
  ['serve --transport udp', 'Option --transport is "udp", expected channel or tcp'],
  ['demo --transport udp', 'Option --transport is "udp", expected channel or tcp'],
  ['serve --test --transport tcp', 'Option --transport does nothing with --test'],
])('%s is a usage error', async (line, message) => {
  const context = createFakeContext({});
  expect(await run(line.split(' '), context)).toBe(EXIT.usage);
  expect(context.errSink.text).toContain(message);
});
