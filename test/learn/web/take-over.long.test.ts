/** Checks the pace of the essay's figures, and the runs in which a reader continues them. */

import { afterEach, expect, onTestFinished, test } from 'vitest';
import { SECTIONS } from '../../../src/learn/lessons/essay.ts';
import { createLevelFragment } from '../../../src/learn/lessons/level-link.ts';
import { ALL_SECTIONS, listRuns } from '../../../src/learn/lessons/parts.ts';
import { CrashRun, describeAvailability } from '../../../src/learn/web/essay/crash-run.ts';
import { createStillFragment, recordSection, STILL_MS } from '../../../src/learn/web/essay/recording.ts';
import { findFrameIndex } from '../../../src/learn/web/play/playback-speed.ts';
import type { Player } from '../../../src/learn/web/play/player.ts';
import { listOfferedCommands } from '../../../src/learn/web/play/tools.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import type { Frame } from '../../../src/sim/trace/trace.ts';
import { sampleRows } from '../../support/tags.ts';
import { closePlayers, openPlayer, playUntilPaused } from './players.ts';

/** Each run of each figure, as a figure of its own. */
const RUNS = ALL_SECTIONS.flatMap(listRuns);

afterEach(closePlayers);

function getFrame({ view }: Player): Frame {
  return at(view.trace, findFrameIndex(view.trace, view.nowMs));
}

function pickState({ servers, pending, links }: Frame): unknown {
  return { servers, pending, links };
}

test.each(RUNS)('nothing moves in $name but after a caption, and before a rest', async (section) => {
  const { stills, steps } = await recordSection(section);
  // The lines after the last caption would not be played.
  expect(section.script.at(-1)).toContain(' => ');
  expect(steps.map(({ caption }) => caption)).toEqual(section.script.flatMap((line) => line.split(' => ').slice(1)));

  const countMoments = (fromIndex: number, toIndex: number): number =>
    new Set(stills.slice(fromIndex, toIndex).map((still) => JSON.stringify({ ...still, caption: '' }))).size;
  for (const [i, { caption, firstIndex, motionIndex, restIndex }] of steps.entries()) {
    const endIndex = steps[i + 1]?.firstIndex ?? stills.length;
    expect(new Set(stills.slice(firstIndex, endIndex).map((still) => still.caption))).toEqual(new Set([caption]));

    expect(countMoments(firstIndex - 1, motionIndex), caption).toBe(1);
    expect((motionIndex - firstIndex) * STILL_MS, caption).toBeGreaterThanOrEqual(
      1000 + 250 * caption.split(' ').length,
    );
    expect(countMoments(motionIndex - 1, restIndex + 1), caption).toBeGreaterThan(1);
    expect(countMoments(restIndex, endIndex), caption).toBe(1);
    // The last rest has no end.
    const restMs = i === steps.length - 1 ? Infinity : (endIndex - restIndex) * STILL_MS;
    expect(restMs, caption).toBeGreaterThan(1000);
  }
});

test.each(sampleRows(RUNS, 3))('free play opens in the state of a caption of $name', async (section) => {
  const recording = await recordSection(section);
  const { stills, trace } = recording;
  const captionStills = stills.filter(({ caption }, i) => caption !== stills[i - 1]?.caption);
  const still = at(captionStills, Math.floor(captionStills.length / 2));
  const player = await openPlayer(defined(createStillFragment(recording, still), 'fragment'));
  expect(player.view).toMatchObject({ notice: '', isPlaying: false, scene: { kind: 'free', badge: section.badge } });
  expect(pickState(getFrame(player))).toEqual(pickState(at(trace, still.frameIndex)));

  const id = Math.min(3, section.nodes);
  await player.runCommand(`crash n${id}`);
  expect(at(getFrame(player).servers, id - 1).status).toBe('crashed');
});

test.each(RUNS)('no still of $name links to a moment at which the next event has happened', async (section) => {
  const { stills, trace } = await recordSection(section);
  const lateStills = stills.filter(({ frameIndex, nowMs }) => {
    const next = trace[frameIndex + 1];
    // A link counts commands, so it can end before one. It cannot separate other events that share their time.
    if (next === undefined || next.events.some(({ kind }) => kind === 'command')) return false;
    return next.atMs > at(trace, frameIndex).atMs && nowMs >= next.atMs;
  });
  expect(lateStills).toEqual([]);
});

test('a violation is new if the student causes it or a link shares it, but not if it comes with a figure', async () => {
  const recording = await recordSection(
    defined(
      RUNS.find(({ name }) => name === 'stale-read'),
      'run',
    ),
  );
  const openStill = (index: number): Promise<Player> =>
    openPlayer(defined(createStillFragment(recording, at(recording.stills, index)), 'fragment'));
  const late = await openStill(recording.stills.length - 1);
  expect(late.view).toMatchObject({ violation: { property: 'Linearizability' }, isViolationNew: false });
  await late.runCommand('crash n3');
  expect(late.view).toMatchObject({ isPlaying: true, isViolationNew: false });

  const early = await openStill(0);
  await early.runCommand('get x via n1');
  await playUntilPaused(early);
  for (const { view } of [early, await openPlayer(defined(await early.share(), 'link'))]) {
    expect(view).toMatchObject({ violation: { property: 'Linearizability' }, isViolationNew: true });
  }
});

test('a run that was taken over can be shared', async () => {
  const recording = await recordSection(
    defined(
      SECTIONS.find(({ name }) => name === 'leader-crash'),
      'section',
    ),
  );
  const player = await openPlayer(defined(createStillFragment(recording, at(recording.stills, 20)), 'fragment'));
  await player.runCommand('crash n3');
  const copy = await openPlayer(defined(await player.share(), 'link'));
  expect(pickState(getFrame(copy))).toEqual(pickState(getFrame(player)));
});

test.each(['x', '1-NaN', '1-99999999', '99-400', '1-0'])('a link with the moment "%s" is refused', async (moment) => {
  const { fragment } = await recordSection(at(SECTIONS, 0));
  const { view } = await openPlayer(`${fragment}&${moment}`);
  expect(view.notice).toBe(`This run has no moment "${moment}"`);
});

test('the cluster of the figure with switches works exactly while a majority runs', async () => {
  const section = SECTIONS.find(({ hasSwitches }) => hasSwitches);
  const recording = await recordSection(defined(section, 'a section with switches'));
  const run = new CrashRun(defined(createStillFragment(recording, at(recording.stills, 0)), 'fragment'));
  onTestFinished(() => run.close());
  const crashedIds = new Set<number>();
  for (const id of [5, 4, 3, 3, 1, 2, 3, 1, 5, 4, 2, 3, 1, 2, 1, 2, 3, 4, 5, 5]) {
    if (crashedIds.has(id)) crashedIds.delete(id);
    else crashedIds.add(id);
    await run.toggle(id);
    const caption = describeAvailability((await run.settle()).frame);
    expect(caption).toContain(`${5 - crashedIds.size} of 5`);
    expect(caption).toContain(crashedIds.size < 3 ? 'the cluster works' : 'The cluster has stopped');
  }
});

test.each(sampleRows(RUNS, 3))(
  'every "Timeout" that is offered at the start of $name begins an election',
  async (section) => {
    const recording = await recordSection(section);
    const fragment = defined(createStillFragment(recording, at(recording.stills, 0)), 'fragment');
    const player = await openPlayer(fragment);
    const commands = listOfferedCommands(player.view).filter((command) => command.startsWith('timeout'));

    for (const command of commands) {
      await player.runCommand(command);
      expect([player.view.notice, player.view.moveCount], command).toEqual(['', 1]);
      await player.undo();
    }
  },
);

test('a reader who makes n3 time out first in the section on timeouts sees it win', async () => {
  const player = await openPlayer('election-timeout');
  player.setPlaying(false);
  await player.runCommand('timeout n3');
  player.setPlaying(true);
  while (getFrame(player).servers.every(({ role }) => role !== 'leader')) await player.tick(100);
  expect(at(getFrame(player).servers, 2)).toMatchObject({ role: 'leader', currentTerm: 1 });
});

test('a level that begins at time 0 refuses "Timeout" with advice that the page can follow', async () => {
  const lines = ['# Elect n2', '# cluster: 3 nodes', '# tools: timeout', '# text: Elect n2.', '# goal: leader n2'];
  lines.push('# hint: Make n2 time out.', '# why: n2 asked first.');
  const player = await openPlayer(await createLevelFragment([...lines, '# solution', 'timeout n2'].join('\n')));
  await player.runCommand('timeout n2');
  expect(player.view.notice).toMatch(/have not greeted each other.* Let time run for a moment first\.$/);

  player.setPlaying(true);
  while (player.view.nowMs < 20) await player.tick(100);
  await player.runCommand('timeout n2');
  await playUntilPaused(player);
  expect(player.view.isSolved).toBe(true);
});
