/** Tests that `serve` and `demo` reject a wrong use of `--transport`. */
import { expect, test } from 'vitest';
import { EXIT } from '../../../src/cli/failure.ts';
import { run } from '../../../src/cli/main.ts';
import { createFakeContext } from '../fake-context.ts';

test.each([
  ['serve --transport udp', "argument 'udp' is invalid. Allowed choices are channel, tcp"],
  ['demo --transport udp', "argument 'udp' is invalid. Allowed choices are channel, tcp"],
  ['serve --test --transport tcp', "Option '--test' cannot be used with option '--transport <KIND>'"],
])('%s is a usage error', async (line, message) => {
  const context = createFakeContext({});
  expect(await run(line.split(' '), context)).toBe(EXIT.usage);
  expect(context.errSink.text).toContain(message);
});
