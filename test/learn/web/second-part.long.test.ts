/** Checks, without a browser, what the figures of the second part draw besides servers and logs. */

import { expect, test } from 'vitest';
import { listCaptions, SECOND_PART } from '../../../src/learn/lessons/parts.ts';
import { findLecturePart, formatSlideFragment, listSlides } from '../../../src/learn/lessons/slides.ts';
import { findConfigurations, listTallies } from '../../../src/learn/web/essay/configurations.tsx';
import { listIntervals } from '../../../src/learn/web/essay/history.tsx';
import { createStillFragment, recordSection, selectRun } from '../../../src/learn/web/essay/recording.ts';
import { findSnapshotState } from '../../../src/learn/web/pictures/log-columns.ts';
import { at, defined } from '../../../src/lib/assert.ts';

/** Returns what the figure of a section shows at the rest of each step. */
async function listRests(name: string) {
  const section = SECOND_PART.sections.find((each) => each.name === name);
  const recording = await recordSection(defined(section, name));
  return recording.steps.map(({ restIndex }) => {
    const still = at(recording.stills, restIndex);
    const { trace } = selectRun(recording, still);
    return { still, trace, frame: at(trace, still.frameIndex), fragment: createStillFragment(recording, still) };
  });
}

test('the addresses of all slides open the second part', () => {
  const parts = listSlides(true, SECOND_PART).map((slide) => findLecturePart(formatSlideFragment(slide)));
  expect(new Set(parts)).toEqual(new Set([SECOND_PART]));
});

test.each(SECOND_PART.sections)(
  'each step of $name rests at its caption, and links to its own run',
  async (section) => {
    const rests = await listRests(section.name);
    expect(rests.map(({ still }) => still.caption)).toEqual(listCaptions(section));
    const firstRunCount = section.script.filter((line) => line.includes(' => ')).length;
    expect(rests.map(({ fragment }) => fragment?.split('&')[0])).toEqual(
      rests.map((_, i) => (i < firstRunCount ? section.name : `${section.name}-rule-on`)),
    );
  },
);

test.each([
  ['linearizability', 0, ['x=1: ok', 'x=2 …', 'get x: 1 overlaps']],
  ['linearizability', 2, ['x=1: ok', 'x=2: ok', 'get x: 1 overlaps', 'get x: 2']],
  ['stale-read', 0, ['x=1: ok', 'x=2: ok', 'get x: 1']],
  ['stale-read', 2, ['x=1: ok', 'x=2: ok', 'get x …']],
  ['no-op', 2, ['x=1: ok', 'x=2: ok', 'get x: 2']],
])('the history of %s after step %i overlaps only where its operations do', async (name, step, expected) => {
  const { trace, still } = at(await listRests(name), step);
  const labels = listIntervals(trace, still).map(({ label, start }, i, all) =>
    all.slice(0, i).some(({ end }) => end >= start) ? `${label} overlaps` : label,
  );
  expect(labels).toEqual(expected);
});

test('a snapshot keeps the state that it was taken of, on the leader and on the follower that installs it', async () => {
  const { trace, frame } = at(await listRests('snapshots'), 3);
  expect(frame.servers.map((server) => findSnapshotState(trace, server))).toEqual(['x=3 y=2', undefined, 'x=3 y=2']);
  expect(at(frame.servers, 0).stateMachine).toBe('x=3 y=4');
});

test.each([
  ['disjoint-majorities', 1, ['Votes for n1: 2 of 3 in C-old', 'Votes for n4: 2 of 3 in C-new']],
  ['disjoint-majorities', 2, ['Votes for n1: 2 of 3 in C-old', 'Votes for n4: 1 of 3 in C-old, 2 of 3 in C-new']],
  ['membership-change', 0, ['Copies of entry 3: 1 of 3 in C-old, 2 of 3 in C-new']],
  ['membership-change', 1, ['Copies of entry 3: 2 of 3 in C-old, 3 of 3 in C-new']],
  ['membership-change', 3, ['Copies of entry 4: 2 of 3 in C-new']],
])('%s counts after step %i in the configurations that each server uses', async (name, step, expected) => {
  const { trace, frame } = at(await listRests(name), step);
  const configurations = findConfigurations(trace);
  expect(configurations.map(({ voters }) => voters.join(''))).toEqual(['123', '234']);
  expect(listTallies({ configurations, frame, countsVotes: name === 'disjoint-majorities' })).toEqual(expected);
});
