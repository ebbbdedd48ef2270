/** Tests that `replay`, when it has no terminal, reproduces a recorded simulation run or explains why it cannot. */
import { beforeAll, expect, test } from 'vitest';
import { decodeRun, encodeRun } from '../../src/sim/time-travel/run-text.ts';
import { VirtualCluster } from '../../src/sim/time-travel/virtual-cluster.ts';
import { type CommandResult, runInProcess } from './fake-context.ts';

let encodedRun = '';

beforeAll(async () => {
  const cluster = await VirtualCluster.start({ nodes: 3, seed: 5 });
  await cluster.time.runFor(400, () => false);
  encodedRun = await cluster.time.share();
  await cluster.stop();
});

async function replay(runText: string, ...options: readonly string[]): Promise<CommandResult> {
  return await runInProcess(['replay', '-', ...options], { stdin: runText });
}

test('prints the events, and confirms that the replay matches the recorded run', async () => {
  const { code, out, err } = await replay(`oxide-kv replay "${encodedRun}"\n`, '--plain');
  expect(code).toBe(0);
  expect(out).toMatch(/^0\.\d{3} n\d .* ⇒ leader in term 1/m);
  expect(err).toMatch(/^Replayed the run up to 0\.400 s: its hash is [0-9a-f]{16}\n$/);
});

test.each(['http://10.0.0.1:9080/#', 'file:///oxide-kv.html#figure-8&'])(
  'accepts a link that begins with %s',
  async (page) => {
    expect(await runInProcess(['replay', page + encodedRun, '--plain'])).toMatchObject({
      code: 0,
      err: expect.stringContaining('Replayed the run'),
    });
  },
);

test('exits with 1 if the replay diverges, and reports if another version recorded the run', async () => {
  const decodedRun = await decodeRun(encodedRun);
  const position = { ...decodedRun.position, hash: '0123456789abcdef' };
  const sameVersion = await replay(await encodeRun({ ...decodedRun, position }), '--json');
  expect(sameVersion.code).toBe(1);
  expect(sameVersion.out).toContain('The run has diverged before 0.400 s');
  const olderVersion = await replay(await encodeRun({ ...decodedRun, version: '0.0.7', position }), '--plain');
  expect(olderVersion.code).toBe(1);
  expect(olderVersion.err).toMatch(/^oxide-kv: This run was made by oxide-kv 0\.0\.7, .*"npx oxide-kv@0\.0\.7 replay"/);
});

test.each([
  ['-', 'hello', 1, /does not look like/],
  ['no such file', '', 64, /Cannot read the run: ENOENT/],
])('rejects input that is not a recorded run: %j %j', async (path, stdin, expectedCode, message) => {
  const { code, err } = await runInProcess(['replay', path, '--plain'], { stdin });
  expect(code).toBe(expectedCode);
  expect(err).toMatch(message);
});
