/** Tests `oxide-kv lab run` in a real terminal. */

import { writeFileSync } from 'node:fs';
import { expect, onTestFinished, test } from 'vitest';
import { BIN } from '../../cli/processes.ts';
import { openPty, pollScreen } from '../../support/pty.ts';
import { requirePrograms } from '../../support/requirements.ts';
import { type Edit, readSource } from '../fixtures.ts';
import { writeFiles } from '../student-files.ts';

const OPTIONS = requirePrograms('tmux');
const RESTORED = { isAlternateScreen: false, isCursorShown: true, isWrapping: true };

/** Types the command for the reference solution with these edits, without pressing Enter. */
function openLab(edits: readonly Edit[], pipe = '') {
  const pty = openPty();
  onTestFinished(() => pty.close());
  const path = writeFiles(readSource({ name: 'live', edits }));
  pty.sendKeys(`node ${BIN} lab run '${path}' ${pipe}; echo "exit $?"`);
  const pressAndExpect = async (keys: string, effect: RegExp): Promise<void> => {
    pty.sendKeys(keys);
    await pollScreen(pty, `${effect} after ${keys}`, (screen) => effect.test(screen));
  };
  return { path, pty, pressAndExpect };
}

test('the hotkeys act on the nodes, and each column shows only what its node has applied', OPTIONS, async () => {
  const { pty, pressAndExpect } = openLab([]);
  await pressAndExpect('Enter', /HEALTHY.*your raft\.ts.*\n.*no violation seen.*q says how to search/);
  expect(pty.screen()).not.toMatch(/menu|tour|matchIndex|nextIndex/);
  await pressAndExpect('2c', /DEGRADED +leader n[^2][^]*n2 ━+ crashed/);
  await pressAndExpect(':set greeting hello\r', / 1 command applied[^]*greeting +hello += +– += += +=/);
  await pressAndExpect('r', /HEALTHY[^]*greeting +hello( +=){5}/);
  await pressAndExpect(':thaw n1\r', /n1 is not frozen/);
  await pressAndExpect(':del greeting\r', /the lab has no such command/);
  await pressAndExpect('Space', /PAUSED/);
  await pressAndExpect('.', /step → nothing happened between the nodes/);
  await pressAndExpect(':run until leader\r', /run until leader → no step was needed/);
  await pressAndExpect('Space', /your raft\.ts/);
  await pressAndExpect('q', /No violation was seen.*\n(.*\n)?exit 0/);
  expect(pty.flags()).toEqual(RESTORED);
});

test(
  'a node whose onCommand throws holds elections, and pauses at its line once it gets a command',
  OPTIONS,
  async () => {
    const { pty, pressAndExpect } = openLab([
      ['onCommand(command: string) {', "onCommand() { throw Error('not yet');"],
    ]);
    await pressAndExpect('Enter', /HEALTHY/);
    await pressAndExpect('c', /DEGRADED +leader (n\d)[^]*Leader n\d crashed\. \1 took over in .*\d s\./);
    await pressAndExpect('w', /PAUSED[^]*n\d command load\S+[^]*throws Error: not yet[^]*at raft\.ts:\d+/);
    await pressAndExpect('q', /threw an exception[^]*not yet[^]*raft\.ts:\d+[^]*It happened on n\d[^]*exit 1/);
    expect(pty.flags()).toEqual(RESTORED);
  },
);

test(':reload repeats the moves on the repaired code, which alone is judged at the end', OPTIONS, async () => {
  const edit = ['onCommand(command: string) {', "onCommand() { throw Error('not yet');"] as const;
  const { path, pty, pressAndExpect } = openLab([edit], '--paused');
  await pressAndExpect('Enter', /PAUSED/);
  await pressAndExpect(':run until leader\r', /now a server is the leader/);
  await pressAndExpect(':set x 1\r', /throws Error: not yet/);
  writeFileSync(path, readSource({ name: 'live' }));
  await pollScreen(pty, 'the hint', (screen) => screen.includes('Type :reload'));
  await pressAndExpect(':reload\r', /no violation seen[^]*AppendEntries[^]*Reloaded, and repeated 2 moves/);
  await pressAndExpect('q', /No violation was seen.*\n(.*\n)?exit 0/);
});

test('a node that ignores commands and does not persist is told which stages it lacks', OPTIONS, async () => {
  const { pressAndExpect } = openLab([
    ['onCommand(command: string) {', 'onCommand(command: string) { return;'],
    ['Object.assign(this, saved);', ''],
  ]);
  await pressAndExpect('Enter', /HEALTHY/);
  await pressAndExpect('w', /n\d got a command, but its log[^]*stage 2/);
  await pressAndExpect(':crash all\r', /r restart all/);
  await pressAndExpect('r', /n\d forgot term \d+[^]*stage 4/);
});

test('a leader whose followers have crashed has NO MAJORITY', OPTIONS, async () => {
  const { pty, pressAndExpect } = openLab([]);
  await pressAndExpect('Enter', /HEALTHY/);
  // The dashboard erases its screen once after the start, so a single look may find no header.
  let leader = 0;
  await pollScreen(pty, 'a leader', (screen) => (leader = Number(/leader n(\d)/.exec(screen)?.[1])) > 0);
  const crashKeys = [1, 2, 3, 4, 5].filter((id) => id !== leader).map((id) => `${id}c`);
  await pressAndExpect(crashKeys.slice(0, 3).join(''), /NO MAJORITY +leader n\d .* 2\/5/);
  await pressAndExpect('r', /DEGRADED +leader n\d .* 3\/5/);
});

test('a cluster in term 0 is not sent to stage 1 while a timer is running', OPTIONS, async () => {
  const slow = openLab([['150 + 150 * this.io.random()', '1e9']]);
  await slow.pressAndExpect('Enter', /NO LEADER/);
  // The event shows that several seconds have passed.
  await expect
    .poll(() => (slow.pty.sendKeys('h'), slow.pty.screen()), { interval: 500, timeout: 60_000 })
    .toMatch(/\b([4-9]|\d\d)\.\d › +every link/);
  expect(slow.pty.screen()).not.toMatch(/stage 1/);
});

test('a cluster without timers is sent to stage 1', OPTIONS, async () => {
  const idle = openLab([["this.io.setTimer('election', 150 + 150 * this.io.random());", '']]);
  await idle.pressAndExpect('Enter', /No node has a running timer.*stage 1/);
});

const WINS_ALONE: Edit = [
  'const lastLogIndex = this.lastIndex;',
  "this.role = 'leader'; return; const lastLogIndex = 0;",
];

test('the header names the first violation, which is printed again after Ctrl-C', OPTIONS, async () => {
  const { pty, pressAndExpect } = openLab([WINS_ALONE]);
  await pressAndExpect('Enter', /PAUSED.*\n.*× violates "Election Safety"[^]*Messages/);
  await pressAndExpect('C-c', /violated "Election Safety"[^]*exit 1/);
  expect(pty.flags()).toEqual(RESTORED);
});

test('events are printed as lines into a pipe, and neither --paused nor a violation stops them', OPTIONS, async () => {
  const { pressAndExpect } = openLab([WINS_ALONE], '--paused | head -6');
  await pressAndExpect('Enter', /ignoring --paused(\n\d+\.\d{3} (n\d wins term 1|- Election Safety.*)){6}/);
});
