/**
 * Plays the worksheet from its own text, on the real demo in a terminal of the size that it asks for. Whatever an
 * answer quotes must be on the screen after its step, whichever node led at first.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { at, unreachable } from '../../src/lib/assert.ts';
import { REQUEST_TIMEOUT_MS } from '../../src/script/executor.ts';
import { BIN } from '../cli/processes.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { findFreePorts } from '../support/ports.ts';
import { openPty, pollScreen, PROMPT, type Pty } from '../support/pty.ts';
import { readPage, ROOT } from '../support/readme.ts';
import { requirePrograms } from '../support/requirements.ts';
import { sampleRows } from '../support/tags.ts';
import { type Action, type Experiment, EXPERIMENTS, PREPARATION, type Step } from './worksheet.ts';

/** A slow student lets every request and every election timer run out before the next key. */
const SLOW_PAUSE_MS = REQUEST_TIMEOUT_MS + 1000;
/** The first leader differs between the experiments of a round, and five rounds give each experiment every leader. */
const ROUNDS = sampleRows([0, 1, 2, 3, 4], 5);
const SLOW_ROUND = 1;
const BUILD_INPUTS = [
  'bin',
  'src',
  'workers',
  'package.json',
  'package-lock.json',
  'tsconfig.json',
  'rolldown.config.mjs',
];

interface Student {
  readonly pty: Pty;
  /** The command that stands for `npx oxide-kv`. */
  readonly program: string;
  /** The position of the first leader among the nodes. It wraps around. */
  readonly leaderPosition: number;
  readonly pauseMs: number;
}

/** An experiment that starts no demo is played after the one before it, in the same cluster. */
const SITTINGS = EXPERIMENTS.flatMap((experiment, i) => {
  const end = EXPERIMENTS.findIndex((each, j) => j > i && startsDemo(each));
  return startsDemo(experiment) ? [EXPERIMENTS.slice(i, end === -1 ? undefined : end)] : [];
});

function startsDemo({ steps }: Experiment): boolean {
  return steps[0]?.actions[0]?.kind === 'start';
}

test('every experiment is played, and every step but the undoing of the edit has an answer that quotes the screen', () => {
  expect(SITTINGS.flat()).toEqual(EXPERIMENTS);
  const steps = EXPERIMENTS.flatMap((experiment) => experiment.steps);
  expect(steps.filter(({ actions }) => actions.length === 0)).toEqual([]);
  expect(steps.filter(({ quotes }) => quotes.length === 0)).toEqual([steps.at(-1)]);
  expect(EXPERIMENTS.at(-1)?.edit).toBeDefined();
});

for (const round of ROUNDS) {
  for (const [i, experiments] of SITTINGS.entries()) {
    const { edit } = at(experiments, 0);
    const titles = experiments.map(({ title }) => title).join(' and ');

    test(`round ${round}: ${titles}`, edit === undefined ? {} : requirePrograms('git'), async () => {
      const folder = temporaryDirectory();
      if (edit !== undefined) createEditedClone(folder, edit);
      const pty = openPty();
      onTestFinished(() => pty.close());
      const student = {
        pty,
        program: `node ${edit === undefined ? BIN : 'bin/oxide-kv.mjs'}`,
        leaderPosition: round + i,
        pauseMs: round === SLOW_ROUND ? SLOW_PAUSE_MS : 0,
      };

      await runInShell(student, `cd ${folder}; export TMPDIR=$PWD`);
      for (const step of experiments.flatMap(({ steps }) => steps)) await playStep(student, step);
      if (pty.flags().isAlternateScreen) await pressKey(student, 'q');

      if (edit !== undefined) expect(readFileSync(join(folder, edit.path), 'utf8')).toBe(readPage(edit.path));
    });
  }
}

/** The clone has no build, so its launcher builds the edited sources, as it does for a student. */
function createEditedClone(folder: string, { path, oldLine, newLine }: NonNullable<Experiment['edit']>): void {
  for (const input of BUILD_INPUTS) cpSync(join(ROOT, input), join(folder, input), { recursive: true });
  symlinkSync(join(ROOT, 'node_modules'), join(folder, 'node_modules'));
  execFileSync('git', ['init', '--quiet'], { cwd: folder });
  execFileSync('git', ['add', path], { cwd: folder });

  const lines = readPage(path).split('\n');
  expect(lines.filter((line) => line === oldLine)).toHaveLength(1);
  writeFileSync(join(folder, path), lines.with(lines.indexOf(oldLine), newLine).join('\n'));
}

async function playStep(student: Student, { name, actions, quotes }: Step): Promise<void> {
  for (const action of actions) {
    await perform(student, action);
    await sleep(student.pauseMs);
  }
  await waitForQuotes(student, `the answer to ${name}`, quotes);
}

async function perform(student: Student, { kind, text }: Action): Promise<void> {
  switch (kind) {
    case 'start':
      return await startDemo(student, text);
    case 'shell':
      return await runInShell(student, text);
    case 'command':
      return await typeCommand(student, text);
    case 'key':
      return await pressKey(student, text);
    case 'wait':
      return await waitForQuotes(student, 'the next action', [text]);
    default:
      return unreachable(kind);
  }
}

async function startDemo(student: Student, command: string): Promise<void> {
  const { pty, program, leaderPosition } = student;
  pty.sendKeys(`${command.replace('npx oxide-kv', program)} --client-port ${await findFreePorts(5)}`, 'Enter');
  await waitForQuotes(student, 'the start', ['HEALTHY']);

  const leader = `n${(leaderPosition % readCards(pty.screen()).length) + 1}`;
  await typeCommand(student, `transfer ${leader}`);
  await waitForQuotes(student, 'the first leader', [`HEALTHY leader ${leader}`]);
  await playStep(student, { name: 'the preparation', actions: PREPARATION, quotes: ['Messages'] });
}

async function runInShell({ pty, program }: Student, command: string): Promise<void> {
  pty.sendKeys('clear', 'Enter');
  await pollScreen(pty, 'an empty screen', (screen) => screen.trim() === PROMPT);
  pty.sendKeys(`${command.replace('npx oxide-kv', program)}; echo "exit code $?"`, 'Enter');
  await pollScreen(pty, `the end of ${command}`, (screen) => /^exit code \d+$/m.test(screen));
  expect(pty.screen()).toMatch(/^exit code 0$/m);
}

async function pressKey({ pty }: Student, key: string): Promise<void> {
  pty.sendKeys(key);
  if (key === 'q') await pollScreen(pty, 'the shell', (screen) => screen.trimEnd().endsWith(PROMPT));
}

async function typeCommand({ pty }: Student, command: string): Promise<void> {
  pty.sendKeys(`:${command}`);
  await pollScreen(pty, `the prompt with ${command}`, (screen) => screen.includes(`: ${command}█`));
  pty.sendKeys('Enter');

  const hasEnded = (screen: string): boolean => !screen.includes('Esc cancel') && !screen.includes(`${command} …`);
  await pollScreen(pty, `the effect of ${command}`, (screen) => hasEnded(screen) && hasSettled(screen));
  expect(pty.screen()).not.toMatch(/ failed: |There is no command|Type it like this|(?<!transfer n\d) changes nothing/);
}

/** Whether each follower knows all that is committed. The response to a write may appear before the cards show it. */
function hasSettled(screen: string): boolean {
  const cards = readCards(screen);
  const writtenIndex = Number(/^ set .* → at index (\d+)/m.exec(screen)?.[1] ?? 0);
  const highestIndex = Math.max(writtenIndex, ...cards.map(({ commitIndex }) => commitIndex));
  const followers = cards.filter(({ role }) => role === 'follower');
  return screen.includes('NO LEADER') || followers.every(({ commitIndex }) => commitIndex === highestIndex);
}

/** A node that is down has no commitIndex, which is returned as 0. */
function readCards(screen: string): readonly { readonly role: string; readonly commitIndex: number }[] {
  const roles = Array.from(screen.matchAll(/[│┃] \S (\S+) +term \d+ +(?=[│┃])/g), ([, role = '']) => role);
  const indexes = Array.from(screen.matchAll(/[│┃] commitIndex +(?:(\d+)|–)/g), ([, index]) => Number(index ?? 0));
  return roles.map((role, i) => ({ role, commitIndex: indexes[i] ?? 0 }));
}

/** Waits until one screen has all the quotations. In them, … stands for any text within a line. */
async function waitForQuotes({ pty }: Student, purpose: string, quotes: readonly string[]): Promise<void> {
  const patterns = quotes.map((quote) => {
    const escaped = quote.replaceAll(/[$()*+.?[\\\]^{|}]/g, String.raw`\$&`);
    return new RegExp(escaped.replaceAll(' ', ' +').replaceAll('…', '.+'));
  });
  await pollScreen(pty, `${quotes.join(', ')}, for ${purpose}`, (screen) => {
    const text = removeEarlierMessages(screen);
    return patterns.every((pattern) => pattern.test(text));
  });
}

/** Removes the messages above the last action (›), so that no quotation is satisfied by an earlier step. */
function removeEarlierMessages(screen: string): string {
  return screen.replace(/(?<=╭─ Messages ).*│ +› /s, '');
}
