/** A shared run goes on where it was: also for those who wait for an answer. */
import { expect, onTestFinished, test } from 'vitest';
import { runOfText } from '../../../src/sim/time-travel/run-text.ts';
import { Typist } from './typist.ts';

/** The last result that the screen shows. */
function lastResult({ state }: Typist): unknown {
  const { request, verdict, answer } = state.results.toSorted((a, b) => b.id - a.id)[0] ?? {};
  return { request, verdict, answer };
}

test.each([
  ['write color blue via n1', /^at index \d+$/],
  ['write color blue', /^at index \d+$/],
  ['delete color via n1', /^deleted$/],
  ['cas color red blue via n1', /^swapped$/],
  ['read color via n1', /^red$/],
])('"%s" is answered, whoever plays the run on', async (request, answer) => {
  const first = await Typist.sitDown({ seed: 1, nodes: 3 });
  onTestFinished(() => first.leave());
  await first.say('run until leader n1', 'write color red', 'run 1s', request);
  expect(lastResult(first)).toMatchObject({ request, verdict: 'waiting' });
  const run = await runOfText(await first.cluster.time.share());
  const second = await Typist.sitDown({ ...run, isToPlay: true }, (cluster) => cluster.play(run));
  onTestFinished(() => second.leave());
  await expect.poll(() => lastResult(second)).toMatchObject({ request, verdict: 'waiting' });
  for (const typist of [first, second]) await typist.say('run 1s');
  expect(lastResult(second)).toEqual({ request, verdict: 'ok', answer: expect.stringMatching(answer) });
  expect(lastResult(second)).toEqual(lastResult(first));
});
