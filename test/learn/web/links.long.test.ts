/**
 * Guards the promise in CHANGELOG.md that a shared link opens, whole, in every later version. A new form of link gets a
 * new fixture, and the fixtures of a released form never change.
 */

import { readFileSync } from 'node:fs';
import { afterEach, expect, test } from 'vitest';
import { findFrameIndex } from '../../../src/learn/web/play/playback-speed.ts';
import type { PlayerView } from '../../../src/learn/web/play/player.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import type { Frame } from '../../../src/sim/trace/trace.ts';
import { closePlayers, openPlayer, reloadPlayer } from './players.ts';

afterEach(closePlayers);

interface LinkFixture {
  readonly name: string;
  readonly fragment: string;
  readonly shows: unknown;
}

function readFixtures(name: string): readonly LinkFixture[] {
  return JSON.parse(readFileSync(new URL(`../../fixtures/data/${name}.json`, import.meta.url), 'utf8'));
}

function describeFrame({ servers }: Frame): readonly string[] {
  return servers.map(({ id, status, role, currentTerm, log, commitIndex }) => {
    const entries = log.map(({ command, term }) => `${command}@${term}`).join(' ');
    return `n${id} ${status} ${role} in term ${currentTerm}, commit ${commitIndex}: ${entries}`;
  });
}

function describeView({ trace, nowMs, endMs, moveCount, notice, violation }: PlayerView): unknown {
  return {
    notice,
    times: `${nowMs.toFixed(2)} of ${endMs.toFixed(2)} ms`,
    moveCount,
    violation: violation?.property ?? 'none',
    now: describeFrame(at(trace, findFrameIndex(trace, nowMs))),
    end: describeFrame(at(trace, trace.length - 1)),
  };
}

const REWOUND_LINKS = readFixtures('links-2-rewound');
const LINKS = [...readFixtures('links-2'), ...readFixtures('links-2-reset'), ...REWOUND_LINKS];

test.each(LINKS)('a link to $name opens as recorded', async (fixture) => {
  const { view } = await openPlayer(fixture.fragment);
  expect(describeView(view)).toEqual(fixture.shows);
});

test('a link from a rewound run shows that moment, keeps the rest, and does so after a reload', async () => {
  const player = await openPlayer('free');
  player.setPlaying(false);
  for (const move of ['set x 1', 'crash n2', 'set y 2', 'crash n3']) await player.runCommand(move);
  expect(defined(await player.share(), 'link').split('&')).toHaveLength(2);

  const crashMs = at(defined(player.saveRun(), 'run').playthrough.commands, 1).atMs;
  for (const atMs of [0, 1e-7, crashMs - 1e-9, crashMs]) {
    player.seek(atMs);
    const link = defined(await player.share(), 'link');
    const copy = await openPlayer(`${link}).`);
    expect(copy.view).toMatchObject({ nowMs: player.view.nowMs, isPlaying: false, isOwnRun: false });
    expect(describeView(copy.view)).toEqual(describeView(player.view));
    expect(describeView((await reloadPlayer(copy, link)).view)).toEqual(describeView(player.view));
  }
});

test.each(['at-', 'at--1', 'at-NaN', 'at-Infinity', 'at-1e9', 'at-0x10', 'at-99999999', 'at-1-2', 'at-<b>1'])(
  'a link that is rewound to "%s" is refused',
  async (moment) => {
    const { view } = await openPlayer(at(REWOUND_LINKS, 0).fragment.replace(/at-[\d.]+$/, moment));
    expect(view).toMatchObject({ scene: undefined, notice: `This run has no moment "${moment}"` });
  },
);
