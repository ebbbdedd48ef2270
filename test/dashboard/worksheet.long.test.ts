/**
 * Plays the worksheet from its own text, on the real demo in a terminal of the size that it asks for. Whatever an
 * answer quotes must be on the screen after its step, whichever node led at first.
 */

import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import type { Size } from '../../src/dashboard/terminal/layout.ts';
import { at, unreachable } from '../../src/lib/assert.ts';
import { REQUEST_TIMEOUT_MS } from '../../src/script/executor.ts';
import { LOAD_KEYS } from '../../src/script/workload.ts';
import { BIN } from '../cli/processes.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { findFreePorts } from '../support/ports.ts';
import { openPty, pollScreen, PROMPT, type Pty } from '../support/pty.ts';
import { readPage, ROOT } from '../support/readme.ts';
import { requirePrograms } from '../support/requirements.ts';
import { DEEP, sampleRows } from '../support/tags.ts';
import {
  type Action,
  type Experiment,
  EXPERIMENTS,
  EXTRA_PREPARATIONS,
  OPENING,
  PREPARATION,
  REQUIRED_SIZE,
  type Step,
  showsQuotes,
} from './worksheet.ts';

/** A slow student lets every request and every election timer run out before the next key. */
const SLOW_PAUSE_MS = REQUEST_TIMEOUT_MS + 1000;
/** The first leader differs between the experiments of a round, and five rounds give each experiment every leader. */
const ROUNDS = sampleRows([0, 1, 2, 3, 4], 5);
const SLOW_ROUND = 1;
/** A slow student needs almost four minutes for the many keys of Figure 8. */
const EXTRA_OPTIONS = { timeout: 600_000 };
/** Of the experiments for those who finish early, the gate plays only these. Figure 8 has tests of its own below. */
const GATE_TITLES = /^1\d\./;
const FIGURE_8 = at(EXPERIMENTS, 8);
const COUNTING_EDIT = {
  path: 'src/raft/rules.ts',
  oldLine: '  canCommitByCounting: (entryTerm: Term, currentTerm: Term): boolean => entryTerm === currentTerm,',
  newLine: '  canCommitByCounting: (_entryTerm: Term, _currentTerm: Term): boolean => true,',
};
const NO_SESSIONS_EDIT = {
  path: 'src/kv/state-machine.ts',
  oldLine: '    if (session === undefined) return this.#executeAndCommit(index, operation, budget);',
  newLine: '    if (session === undefined || index > 0) return this.#executeAndCommit(index, operation, budget);',
};
/** These switch off the rules of experiments 12 to 14: InstallSnapshot, the majority of C-old, and that of a read. */
const STORE_EDITS = [
  {
    path: 'src/raft/leader.ts',
    oldLine: '      return this.#core.requestSnapshot(progress.id);',
    newLine: '      return;',
  },
  {
    path: 'src/raft/rules.ts',
    oldLine:
      '  quorums: ({ voters, outgoing }: Config): Quorums => (outgoing.length === 0 ? [voters] : [outgoing, voters]),',
    newLine: '  quorums: ({ voters }: Config): Quorums => [voters],',
  },
  {
    path: 'src/raft/leader-rounds.ts',
    oldLine: '    this.#completeReads(confirmedRound);',
    newLine: '    this.#completeReads(Infinity);',
  },
];
/** The smallest terminal shows a table of the nodes, and the larger one their cards. */
const SIZES: readonly Size[] = sampleRows([REQUIRED_SIZE, { width: 120, height: 40 }], 2);
/** An election takes up to five steps, and each split vote adds about as many. */
const PRESSES_MAX = 60;
/** A frame may show half of a step. The step has ended if the screen stays the same for several frames. */
const STILL_MS = 800;
/** These keys change the rows of the messages: they make a step, or inject or repair a fault. */
const KEYS_WITH_ROWS = /^(?:\.|(?:\d?[chprxz])+)$/;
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
  /** Whether one step too many would spoil the experiment, so that each must be seen to have ended. */
  readonly isCareful?: boolean;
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
  expect(steps.filter(({ quotes }) => quotes.length === 0)).toEqual([
    EXPERIMENTS.find(({ edit }) => edit !== undefined)?.steps.at(-1),
  ]);
  expect(EXTRA_PREPARATIONS).toEqual([PREPARATION, PREPARATION, PREPARATION]);
});

describe.each(SIZES)('at $width×$height', (size) => {
  for (const round of size === REQUIRED_SIZE ? ROUNDS : ROUNDS.slice(0, 1)) {
    for (const [i, experiments] of sampleRows([...SITTINGS.entries()], 2)) {
      const { edit, isExtra } = at(experiments, 0);
      const titles = experiments.map(({ title }) => title).join(' and ');
      const options = {
        ...(edit !== undefined && requirePrograms('git')),
        ...(isExtra && EXTRA_OPTIONS),
        ...(isExtra && !GATE_TITLES.test(titles) && DEEP),
      };

      test(`round ${round}: ${titles}`, options, async () => {
        const folder = temporaryDirectory();
        if (edit !== undefined) createEditedClone(folder, edit);
        const student = {
          pty: await openTerminal(size, folder),
          program: `node ${edit === undefined ? BIN : 'bin/oxide-kv.mjs'}`,
          leaderPosition: round + i,
          pauseMs: round === SLOW_ROUND ? SLOW_PAUSE_MS : 0,
          isCareful: isExtra,
        };

        for (const step of experiments.flatMap(({ steps }) => steps)) await playStep(student, step);
        if (student.pty.flags().isAlternateScreen) await pressKeys(student, 'q');

        if (edit !== undefined) expect(readFileSync(join(folder, edit.path), 'utf8')).toBe(readPage(edit.path));
      });
    }
  }

  test('the stepped election that opens a first workshop ends with a healthy cluster', async () => {
    const pty = await openTerminal(size, temporaryDirectory());
    const teacher = { pty, program: `node ${BIN}`, leaderPosition: 0, pauseMs: 0 };
    await launchDemo(teacher, at(OPENING, 0).text);
    await playStep(teacher, { name: 'the opening', actions: OPENING.slice(1), quotes: ['paper', 'HEALTHY', 'up 5/5'] });
    await pressKeys(teacher, 'q');
  });
});

describe('at (c) of Figure 8', EXTRA_OPTIONS, () => {
  const lastStep = at(FIGURE_8.steps, 2);

  /** Plays the first two steps, and returns the student. */
  async function beginFigure8(folder: string, program: string): Promise<Student> {
    const pty = await openTerminal(REQUIRED_SIZE, folder);
    const student = { pty, program, leaderPosition: 0, pauseMs: 0, isCareful: true };
    for (const step of FIGURE_8.steps.slice(0, 2)) await playStep(student, step);
    return student;
  }

  test('x is not committed, until two surplus steps commit the no-op too', async () => {
    const student = await beginFigure8(temporaryDirectory(), `node ${BIN}`);
    await playStep(student, lastStep);
    await perform(student, { kind: 'keys', text: '..' });
    await pollScreen(student.pty, 'x and the no-op committed', (screen) => /n1 ★ .* x=1 +\d+ ▌/.test(screen));
    await pressKeys(student, 'q');
  });

  test('a leader that counts the copies of any entry commits x', requirePrograms('git'), async () => {
    const folder = temporaryDirectory();
    createEditedClone(folder, COUNTING_EDIT);
    const student = await beginFigure8(folder, 'node bin/oxide-kv.mjs');
    await playStep(student, { ...lastStep, quotes: ['n1 ★ … x=1 ▌(…)', 'next … entries=[… no-op]'] });
    await pressKeys(student, 'q');
  });
});

test(
  'experiments 12 to 14 go differently without their rules',
  { ...EXTRA_OPTIONS, ...DEEP, ...requirePrograms('git') },
  async () => {
    const folder = temporaryDirectory();
    createEditedClone(folder, ...STORE_EDITS);
    const pty = await openTerminal(REQUIRED_SIZE, folder);
    const student = { pty, program: 'node bin/oxide-kv.mjs', leaderPosition: 0, pauseMs: 0, isCareful: true };
    /** Plays an experiment up to the step in which its rule decides, and expects another answer there. */
    const playUntil = async (
      experiment: number,
      stepNumber: number,
      changes: Partial<Step>,
      earlierCount = stepNumber - 1,
    ): Promise<void> => {
      const { steps } = at(EXPERIMENTS, experiment - 1);
      for (const step of steps.slice(0, earlierCount)) await playStep(student, step);
      await playStep(student, { ...at(steps, stepNumber - 1), ...changes });
      await pressKeys(student, 'q');
    };

    const restart = at(at(EXPERIMENTS, 11).steps, 1).actions.slice(0, -1);
    const actions = [...restart, { kind: 'keys', text: '.', until: 'nothing happened' } as const];
    await playUntil(12, 2, { actions, quotes: ['n3 ○ … · ·'] });
    await playUntil(13, 4, { quotes: ['n4 replaces n2'] });
    // Steps 2 and 3 are left out, because this leader would not even send the heartbeats that their answers quote.
    await playUntil(14, 4, { quotes: ['get x via n1 → 2'] }, 1);
  },
);

test(
  'without sessions, the retry of experiment 15 is told that its write has failed',
  { ...EXTRA_OPTIONS, ...requirePrograms('git') },
  async () => {
    const folder = temporaryDirectory();
    createEditedClone(folder, NO_SESSIONS_EDIT);
    const pty = await openTerminal(REQUIRED_SIZE, folder);
    const student = { pty, program: 'node bin/oxide-kv.mjs', leaderPosition: 0, pauseMs: 0 };
    const { steps } = at(EXPERIMENTS, 14);
    for (const step of steps.slice(0, 3)) await playStep(student, step);
    await playStep(student, { ...at(steps, 3), quotes: ['session cas x 1 2 → unchanged'] });
    expect(pty.screen()).not.toMatch(/↻|skips entry/);
    await pressKeys(student, 'q');
  },
);

async function openTerminal({ width, height }: Size, folder: string): Promise<Pty> {
  const pty = openPty();
  onTestFinished(() => pty.close());
  await pollScreen(pty, 'the shell', (screen) => screen.includes(PROMPT));
  pty.resize(width, height);
  await runInShell(pty, `cd ${folder}; export TMPDIR=$PWD`);
  return pty;
}

/** The clone has no build, so its launcher builds the edited sources, as it does for a student. */
function createEditedClone(folder: string, ...edits: readonly NonNullable<Experiment['edit']>[]): void {
  for (const input of BUILD_INPUTS) cpSync(join(ROOT, input), join(folder, input), { recursive: true });
  symlinkSync(join(ROOT, 'node_modules'), join(folder, 'node_modules'));
  execFileSync('git', ['init', '--quiet'], { cwd: folder });

  for (const { path, oldLine, newLine } of edits) {
    execFileSync('git', ['add', path], { cwd: folder });
    const lines = readPage(path).split('\n');
    expect(lines.filter((line) => line === oldLine)).toHaveLength(1);
    writeFileSync(join(folder, path), lines.with(lines.indexOf(oldLine), newLine).join('\n'));
  }
}

async function playStep(student: Student, { name, actions, quotes }: Step): Promise<void> {
  for (const [i, action] of actions.entries()) {
    // A student would go on while a breakpoint still runs, if the words to wait for were anywhere on the screen.
    const next = actions[i + 1];
    if (action.text.startsWith('run until') && next?.kind === 'wait') {
      expect(student.pty.screen()).not.toContain(next.text);
    }
    await perform(student, action);
    await sleep(student.pauseMs);
  }
  await waitForQuotes(student, `the answer to ${name}`, quotes);
}

async function perform(student: Student, { kind, text, until }: Action): Promise<void> {
  switch (kind) {
    case 'start':
      return await startDemo(student, text);
    case 'shell':
      return await runInShell(student.pty, text.replace('npx oxide-kv', student.program));
    case 'command':
      return await typeCommand(student, text);
    case 'keys':
      if (until !== undefined) return await pressUntil(student, text, until);
      for (const keys of text.split(/(?<=\.)/)) await pressKeys(student, keys);
      return;
    case 'wait':
      return await waitForQuotes(student, 'the next action', [text]);
    default:
      return unreachable(kind);
  }
}

async function launchDemo(student: Student, command: string): Promise<void> {
  const { pty, program } = student;
  pty.sendKeys(`${command.replace('npx oxide-kv', program)} --client-port ${await findFreePorts(5)}`, 'Enter');
  await waitForQuotes(student, 'the start', ['HEALTHY']);
}

async function startDemo(student: Student, command: string): Promise<void> {
  await launchDemo(student, command);
  const leader = `n${(student.leaderPosition % readNodes(student.pty.screen()).length) + 1}`;
  await typeCommand(student, `transfer ${leader}`);
  await waitForQuotes(student, 'the first leader', [`HEALTHY leader ${leader}`]);
  await playStep(student, { name: 'the preparation', actions: PREPARATION, quotes: ['Messages'] });
  await drainLoad(student);
}

/**
 * Waits until every node knows that the last write of the load is committed. A pause could otherwise hold that write,
 * which no student is fast enough for. The logs alone do not tell, because a busy dashboard may still show a frame from
 * before `ww`. So one more write follows those of the load, and its response names the index to wait for.
 */
async function drainLoad(student: Student): Promise<void> {
  // The experiment must go as it does for a student. The logs do not name a key of the load, `via` opens no session,
  // and no experiment uses the client of n2.
  const command = `set ${at(LOAD_KEYS, 0)} 0 via n2`;
  await typeCommand(student, command);

  const isDrained = (screen: string): boolean =>
    screen.includes(`\n ${command} → at index`) && hasSettled(screen) && !/^│ .n\d .*\(\d+\)/m.test(screen);
  await pollScreen(student.pty, 'logs without uncommitted entries', isDrained);
}

async function runInShell(pty: Pty, command: string): Promise<void> {
  pty.sendKeys('clear', 'Enter');
  await pollScreen(pty, 'an empty screen', (screen) => screen.trim() === PROMPT);
  pty.sendKeys(`${command}; echo "exit code $?"`, 'Enter');
  await pollScreen(pty, `the end of ${command}`, (screen) => /^exit code \d+$/m.test(screen));
  expect(pty.screen()).toMatch(/^exit code 0$/m);
}

/** Presses hotkeys, and waits for the effect of the last one if the next action could otherwise overtake it. */
async function pressKeys({ pty, isCareful }: Student, keys: string): Promise<void> {
  const before = pty.screen();
  // A step can take two frames, so a hasty student may have queued one more, and Space would only interrupt that.
  if (keys === 'Space' && isPaused(before) && isCareful !== true) pty.sendKeys(':', 'resume', 'Enter');
  else pty.sendKeys(keys === '↑' ? 'Up' : keys);

  if (keys === 'q') {
    await pollScreen(pty, 'the shell', (screen) => screen.trimEnd().endsWith(PROMPT));
  } else if (keys === 'Space') {
    await pollScreen(pty, 'the effect of Space', (screen) => isPaused(screen) !== isPaused(before));
  } else if (keys === '↑') {
    await pollScreen(pty, 'the effect of ↑', (screen) => readHeldPosition(screen) !== readHeldPosition(before));
  } else if (KEYS_WITH_ROWS.test(keys)) {
    const hasChanged = (screen: string): boolean =>
      readRows(screen) !== readRows(before) || (keys === '.' && screen.includes('nothing happened'));
    await pollScreen(pty, `the effect of ${keys}`, (screen) => hasChanged(screen) && hasSettled(screen));
    if (isCareful === true && keys === '.') await waitUntilStill(pty);
  }
}

async function waitUntilStill(pty: Pty): Promise<void> {
  let last = { screen: '', sinceMs: 0 };
  await pollScreen(pty, 'the end of the step', (screen) => {
    if (screen !== last.screen) last = { screen, sinceMs: performance.now() };
    return hasSettled(screen) && performance.now() - last.sinceMs > STILL_MS;
  });
}

async function pressUntil(student: Student, key: string, quote: string): Promise<void> {
  // New messages push a row out of sight until ↑ holds the panel, so press it even if the quotation is in sight.
  if (key === '↑') await pressKeys(student, key);

  for (let count = 0; !showsQuotes(student.pty.screen(), [quote]); count++) {
    expect(count, `the presses of ${key} until ${quote}\n${student.pty.screen()}`).toBeLessThan(PRESSES_MAX);
    await pressKeys(student, key);
  }
}

async function typeCommand({ pty }: Student, command: string): Promise<void> {
  pty.sendKeys(`:${command}`);
  await pollScreen(pty, `the prompt with ${command}`, (screen) => screen.includes(`: ${command}█`));
  pty.sendKeys('Enter');

  // In a pause, a write or a change of members goes no further than the leader's log, and its AppendEntries wait.
  const hasEnded = (screen: string): boolean =>
    !screen.includes('Esc cancel') &&
    (isPaused(screen) && /^(?:set|session|replace) /.test(command)
      ? showsQuotes(screen, ['next … entries='])
      : !screen.includes(`${command} …`));
  await pollScreen(pty, `the effect of ${command}`, (screen) => hasEnded(screen) && hasSettled(screen));
  expect(pty.screen()).not.toMatch(/ failed: |There is no command|Type it like this|(?<!transfer n\d) changes nothing/);
}

/**
 * Whether each follower knows all that is committed, or in a pause, whether the step has ended. The response to a write
 * may appear before the nodes show it.
 */
function hasSettled(screen: string): boolean {
  if (isPaused(screen)) return !screen.includes('stepping');
  // The followers of a deposed leader never learn what its successor commits.
  if (screen.includes('NO LEADER') || /★ LEADER.*★ LEADER/s.test(screen)) return true;
  const nodes = readNodes(screen);
  const writtenIndex = Number(/^ set .* → at index (\d+)/m.exec(screen)?.[1] ?? 0);
  const highestIndex = Math.max(writtenIndex, ...nodes.map(({ commitIndex }) => commitIndex));
  return nodes.every(({ role, commitIndex }) => role !== 'follower' || commitIndex === highestIndex);
}

function isPaused(screen: string): boolean {
  return screen.includes('PAUSED');
}

/** Returns the position to which the messages are scrolled, or undefined while they follow the newest row. */
function readHeldPosition(screen: string): string | undefined {
  return /held at \d+/.exec(screen)?.[0];
}

/** Reads the cards, or else the table. A node that is down has no commitIndex, which is returned as 0. */
function readNodes(screen: string): readonly { readonly role: string; readonly commitIndex: number }[] {
  const tableRows = Array.from(screen.matchAll(/^│ [ ▸]n\d \S (\S+) +\d+ +(?:(\d+)|–) /gm));
  if (screen.includes('Nodes and logs')) {
    return tableRows.map(([, role = '', index]) => ({ role, commitIndex: Number(index ?? 0) }));
  }

  const roles = Array.from(screen.matchAll(/[│┃] \S (\S+) +term \d+ +(?=[│┃])/g), ([, role = '']) => role);
  const indexes = Array.from(screen.matchAll(/[│┃] commitIndex +(?:(\d+)|–)/g), ([, index]) => Number(index ?? 0));
  return roles.map((role, i) => ({ role, commitIndex: indexes[i] ?? 0 }));
}

/** Returns the first line of each row of the messages, without the counts that rise while a node keeps asking. */
function readRows(screen: string): string {
  const lines = screen.match(/^│ +(?:\d+\.\d\d|next) .*/gm) ?? [];
  return lines.join('\n').replaceAll(/×\d+| /g, '');
}

async function waitForQuotes({ pty }: Student, purpose: string, quotes: readonly string[]): Promise<void> {
  await pollScreen(pty, `${quotes.join(', ')}, for ${purpose}`, (screen) => showsQuotes(screen, quotes));
}
