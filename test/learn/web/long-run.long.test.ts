/** Tests that a long run keeps the student's moves: in the timeline, at its time limit, and through a slow replay. */

import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { PAUSED_NOTICE } from '../../../src/learn/lessons/pauses.ts';
import { findFrameIndex } from '../../../src/learn/web/play/playback-speed.ts';
import { type Player, type SavedRun } from '../../../src/learn/web/play/player.ts';
import { RUN_MS_MAX } from '../../../src/learn/web/play/scene.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import { encodeRun } from '../../../src/sim/virtual/run-text.ts';
import { launchChromium, NEEDS_CHROMIUM } from '../../support/chromium.ts';
import { closePlayers, openPlayer } from './players.ts';
import { openWatchedPage, takeTranslationFaults } from './translation-probe.ts';

const PAGE = new URL('../../../dist/oxide-kv.html', import.meta.url).href;

afterEach(closePlayers);

async function watchUntil(player: Player, atMs: number): Promise<void> {
  player.setSpeed(1);
  player.setPlaying(true);
  while (player.view.nowMs < atMs && player.view.isPlaying) {
    await player.tick(10, Infinity);
    if (player.view.isResting) player.setPlaying(true);
    player.resetIdleTimer();
  }
}

test.each([
  ['heartbeats', 'set x 1; crash n3; restart n3; crash leader'],
  ['failing elections', 'set x 1; crash n1; crash n2; isolate n3'],
])('a long stretch of %s pushes no move and no effect out of the timeline', async (_, moves) => {
  const player = await openPlayer('free');
  for (const move of moves.split('; ')) {
    await player.runCommand(move);
    await watchUntil(player, player.view.nowMs + 500);
  }
  const earlyTrace = player.view.trace;
  while (player.view.isPlaying && !player.view.trace.some(({ gap }) => gap !== undefined)) {
    await watchUntil(player, player.view.nowMs + 5000);
  }
  const { trace } = player.view;
  expect(trace.slice(0, earlyTrace.length)).toEqual(earlyTrace);

  // Neither the pointer nor playback may rest on a moment of which there is no picture.
  const gapIndex = trace.findIndex(({ gap }) => gap === 'idle');
  const fromMs = at(trace, gapIndex - 1).atMs;
  const toMs = at(trace, gapIndex).atMs;
  player.seek(toMs - 100);
  expect(findFrameIndex(trace, player.view.nowMs)).toBeGreaterThanOrEqual(gapIndex);
  player.seek(fromMs + 100);
  expect(player.view.nowMs).toBeCloseTo(fromMs);
  player.setSpeed(0.002);
  player.setPlaying(true);
  await player.tick(10);
  expect(player.view.nowMs).toBeGreaterThanOrEqual(toMs);

  player.seek(at(defined(player.saveRun(), 'run').playthrough.commands, 1).atMs + 1);
  await player.runCommand('crash n5');
  expect(player.view).toMatchObject({ moveCount: 3, notice: PAUSED_NOTICE });
});

/** Returns a saved run of free play with one move. */
async function saveLongRun(move: string, endMs: number): Promise<SavedRun> {
  const player = await openPlayer('free');
  await player.runCommand(move);
  const savedRun = defined(player.saveRun(), 'run');
  return { ...savedRun, nowMs: endMs, playthrough: { ...savedRun.playthrough, endMs } };
}

test('neither steps nor moves take a run beyond the time up to which it can be restored', async () => {
  const player = await openPlayer('free');
  await player.open('free', true, await saveLongRun('power cut', RUN_MS_MAX - 1050));
  for (let i = 0; i < 3; i++) await player.step(1);
  await player.runCommand('restart all');
  expect(player.view).toMatchObject({ moveCount: 1, notice: expect.stringContaining('time limit') });
  expect(player.view.endMs).toBeLessThan(RUN_MS_MAX);
});

/** Begins a replay, and lets an hour pass on the player's timers before that replay can end. */
async function replaySlowly(begin: () => Promise<unknown>): Promise<{ readonly done: Promise<unknown> }> {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  onTestFinished(() => void vi.useRealTimers());
  const done = begin();
  while (vi.getTimerCount() === 0) await new Promise(setImmediate);
  vi.advanceTimersByTime(3_600_000);
  return { done };
}

test('a slow reload says so, and ends with the saved run', async () => {
  const savedRun = await saveLongRun('crash n3', 2000);
  const player = await openPlayer('no-majority');
  const { done } = await replaySlowly(() => player.open('free', true, savedRun));
  expect(player.view).toMatchObject({ scene: undefined, restoringScene: { name: 'free' } });
  await done;
  expect(player.view).toMatchObject({ scene: { name: 'free' }, restoringScene: undefined, moveCount: 1 });
  expect(player.view.endMs).toBeCloseTo(2000);
});

test('a slow reload ends when another page is opened, even if it still waits behind another one', async () => {
  const savedRun = await saveLongRun('crash n3', RUN_MS_MAX);
  const player = await openPlayer('no-majority');
  await replaySlowly(() => player.open('free', true, savedRun));
  const shownMoveCounts = new Set<number>();
  player.subscribe(() => shownMoveCounts.add(player.view.moveCount));
  void player.open('free', true, savedRun);
  await player.open('free', false);
  expect(player.view).toMatchObject({ scene: { name: 'free' }, restoringScene: undefined, notice: '' });
  expect([...shownMoveCounts]).toEqual([0]);
});

async function createLink(endMs: number, ...moves: readonly string[]): Promise<string> {
  const commands = moves.map((text, i) => ({ atMs: endMs - 100 * (moves.length - i), text }));
  return `free&${await encodeRun({ hasMutant: false, commands, endMs })}`;
}

test('a slow link says so, and opens', async () => {
  const link = await createLink(2000, 'crash n3');
  const player = await openPlayer('no-majority');
  const { done } = await replaySlowly(() => player.open(link));
  expect(player.view).toMatchObject({ scene: undefined, restoringScene: { name: 'free' } });
  await done;
  expect(player.view).toMatchObject({ scene: { name: 'free' }, isReplaying: false, moveCount: 1, notice: '' });
});

test('a slow Undo removes one move, although it is pressed again before its notice and during it', async () => {
  const player = await openPlayer(await createLink(1000, 'crash n1', 'crash n2', 'crash n3'));
  const { done } = await replaySlowly(() => Promise.all([player.undo(), player.undo()]));
  expect(player.view.isReplaying).toBe(true);
  await Promise.all([done, player.undo()]);
  expect(player.view).toMatchObject({ isReplaying: false, moveCount: 2, notice: 'Undone: `crash n3`' });

  await Promise.all([player.undo(), player.undo()]);
  expect(player.view.moveCount).toBe(0);
});

test.each<[string, (player: Player) => Promise<void>]>([
  ['Undo', (player) => player.undo()],
  ['a move in the past', (player) => player.runCommand('crash n5')],
])('giving up %s keeps the run, even after a double click', async (_, act) => {
  const player = await openPlayer(await createLink(1000, 'crash n1', 'crash n2'));
  player.seek(850);
  const before = player.saveRun();
  const { done } = await replaySlowly(() => Promise.all([act(player), act(player)]));
  expect(player.view.isReplaying).toBe(true);
  player.giveUpReplay();
  await done;
  expect(player.saveRun()).toEqual({ ...before, notice: expect.stringContaining('given up') });

  await act(player);
  expect(player.saveRun()?.playthrough).not.toEqual(before?.playthrough);
});

test('the page offers to give up a slow Undo and a slow link', NEEDS_CHROMIUM, async () => {
  const browser = await launchChromium();
  onTestFinished(() => browser.close());
  const page = await openWatchedPage(browser, { reducedMotion: 'reduce' });
  await page.goto(`${PAGE}#${await createLink(1000, 'crash n1', 'crash n2')}`);
  await page.locator('.app[aria-busy=false]').waitFor();

  // The page's simulation goes on by posting messages to itself. Holding them back makes any replay slow.
  const release = await page.evaluateHandle(() => {
    const descriptor = Object.getOwnPropertyDescriptor(MessagePort.prototype, 'postMessage') ?? {};
    const ports: MessagePort[] = [];
    MessagePort.prototype.postMessage = function (this: MessagePort): void {
      ports.push(this);
    };
    return (): void => {
      Object.defineProperty(MessagePort.prototype, 'postMessage', descriptor);
      for (const port of ports) port.postMessage(undefined);
    };
  });
  await page.getByRole('button', { name: 'Undo' }).click();
  await page.getByRole('button', { name: 'Give up' }).click();
  await release.evaluate((run) => run());
  await page.getByText('the run is as it was').waitFor();
  expect(await page.locator('.server.is-crashed').count()).toBe(2);

  await page.goto(`${PAGE}#${await createLink(RUN_MS_MAX)}`);
  await page.getByRole('button', { name: 'Begin anew' }).click();
  await page.locator('.timeline').waitFor();
  expect(takeTranslationFaults()).toEqual([]);
});

test(
  'the page keeps a run through reloads during its replay, until the student begins anew',
  NEEDS_CHROMIUM,
  async () => {
    const savedRun = await saveLongRun('load on', RUN_MS_MAX);
    const browser = await launchChromium();
    onTestFinished(() => browser.close());
    const page = await openWatchedPage(browser, { reducedMotion: 'reduce' });
    await page.goto(`${PAGE}#free`);
    await page.locator('.timeline').waitFor();

    // These listeners run after the page's own, and so replace the run that the page has saved.
    await page.evaluate((run) => {
      const record = JSON.stringify({ fragment: 'free', run });
      for (const event of ['pagehide', 'visibilitychange']) {
        addEventListener(event, () => sessionStorage.setItem(history.state.visitKey, record));
      }
    }, savedRun);
    const button = page.getByRole('button', { name: 'Begin anew' });
    for (let i = 0; i < 2; i++) {
      await page.reload();
      await button.waitFor();
    }

    await button.click();
    await page.locator('.timeline').waitFor();
    await page.reload();
    await page.locator('.timeline').waitFor();
    expect(takeTranslationFaults()).toEqual([]);
  },
);
