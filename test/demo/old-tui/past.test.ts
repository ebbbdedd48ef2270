/** People look back: the screen shows what was, and tells in order what they do there. */
import { expect, onTestFinished, test } from 'vitest';
import { resultsSoFar } from '../../../src/demo/old-tui/state.ts';
import { Typist } from './typist.ts';

test('a request has no answer yet where people look back at it, and an act there follows the fork', async () => {
  const typist = await Typist.sitDown({ nodes: 3, seed: 5 });
  onTestFinished(() => typist.leave());
  await typist.say('run until leader', 'run 100ms', 'write color red', 'run 100ms');
  expect(resultsSoFar(typist.state)).toMatchObject([{ verdict: 'ok' }]);
  while (resultsSoFar(typist.state)[0]?.verdict === 'ok') await typist.say('step back');
  expect(resultsSoFar(typist.state)).toMatchObject([{ verdict: 'waiting' }]);
  await typist.say('crash n1');
  const kinds = typist.state.events.filter(({ level }) => level === 0).map(({ kind }) => kind);
  expect(kinds.slice(-2)).toEqual(['fork', 'user']);
});
