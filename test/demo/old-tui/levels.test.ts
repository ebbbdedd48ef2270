/** The levels on the screen: their keys, where time stops, what they answer, and who objects once the rule is on. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { toolsOf } from '../../../src/demo/old-tui/level-tools.ts';
import { watchedText } from '../../../src/demo/old-web/shown.ts';
import { judged, shownLesson, UNJUDGED } from '../../../src/demo/old-tui/positions.ts';
import { Player } from './player.ts';

let player: Player;

beforeAll(async () => {
  player = await Player.sitDown();
});
afterAll(() => player.leave());

test('a first try has its own answer, at the moment when something has come of it', async () => {
  await player.open('two-kings');
  await player.press('x');
  expect(player.lesson.pause).toBe('');
  await player.press(' ');
  expect(player.shown.verdict?.text).toMatch(/^So close! n3 noticed that nobody answers/);
  // It is no answer to what is done next.
  await player.press('1', 'c');
  expect(player.shown.verdict).toBeUndefined();
});

test('time that somebody types ends at the goal, too, which holds for a moment only', async () => {
  await player.open('after-you-no-after-you');
  for (const line of ['freeze n4', 'freeze n5', 'run 700ms', 'thaw n4', 'run 1s']) await player.say(line);
  expect(player.lesson.phase).toBe('solved');
});

test('to look back breaks no promise, and solves nothing', async () => {
  await player.open('two-out-of-five-aint-bad');
  for (const line of ['write color red', 'run 500ms', 'back', 'back', 'back', 'back']) await player.say(line);
  expect(player.state.view?.time?.isPast).toBe(true);
  expect(player.state.promises).toEqual({ keptCount: 1, brokenCount: 0 });
  expect(player.lesson.phase).toBe('open');
});

test('time stops at every answer, at every new leader, and when nothing more happens', async () => {
  await player.open('gone-and-nobody-lied');
  await player.press('w', ' ');
  expect(player.lesson.pause).toBe('The client got "ok".');
  await player.press('x', ' ');
  // What most people try first.
  expect(player.lesson.pause).toMatch(/^All five had it/);
  await player.press('h', ' ');
  expect(player.lesson.pause).toMatch(/^Nothing more happens by itself\. So far: /);
  await player.press('1', 'x', ' ');
  expect(player.lesson.pause).toMatch(/^n\d leads term 3\.$/);
});

test('whoever has won sees who objects once the rule is on, and goes on', async () => {
  await player.open('half-is-plenty');
  // Those who only watch have no keys.
  expect(watchedText(player.state, 80)).not.toContain('hint');
  await player.press('p', '3', '4', 'Enter', ' ', ' ');
  expect(player.shown.verdict?.text).toBe('Done: 1 act, par 1. Proof: n1 and n4 both lead term 1.');
  expect(player.shown.note).toMatch(/^Raft §5\.2/);
  expect([...player.shown.keys]).toEqual([
    ['N', 'now with the rule on'],
    ['Enter', 'go on'],
  ]);
  expect(player.state.solved.get('half-is-plenty')).toBe(3);
  await player.press('N');
  expect(player.shown.verdict?.text).toMatch(/^Now with the rule on: n3 n4 cannot elect anybody/);
  expect(player.state.view?.nodes.filter(({ status }) => status?.raft.role === 'leader')).toEqual([]);
  await player.press('Enter');
  expect(player.shown.title).toBe("Two out of five ain't bad, 10 of 23");
});

test.each([
  ['the-echo', 'cxweD', 'delete color via n1'],
  ['lights-out', 'crbwP', 'power cut'],
  ['new-disk-old-name', 'crhwW', 'wipe n1'],
  ['amnesia', 'mcr', 'restart n1'],
])('%s has its commands as keys, at most five', async (name, keys, one) => {
  await player.open(name);
  await player.press('1');
  const tools = toolsOf(player.state);
  expect(tools.map(({ key }) => key).join('')).toBe(keys);
  expect(tools.map(({ says }) => says)).toContain(one);
});

test('a promise that the real rules break is a fault of the store, and the copied run is the report', async () => {
  await player.open('the-real-rules');
  expect(player.shown.text).toContain('it is a fault of this store, and the copied run is the report');
  const { lesson } = judged(player.state, { ...UNJUDGED, missing: '', proof: 'Proof: red is lost.' });
  const shown = shownLesson({ lesson, coming: undefined });
  expect(shown?.verdict?.text).toBe('Done: 0 acts. Proof: red is lost.');
  expect([...(shown?.keys ?? [])]).toContainEqual(['y', 'copy this run: it is the report']);
});
