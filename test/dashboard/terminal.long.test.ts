/**
 * Runs the built demo in a real terminal. No matter how the demo ends, it must restore the terminal and leave no data
 * or process behind.
 */

import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { BIN } from '../cli/processes.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { findFreePorts } from '../support/ports.ts';
import { openPty, type Pty, pollScreen } from '../support/pty.ts';

const POLL_OPTIONS = { timeout: 45_000, interval: 100 };

let pty: Pty;
let folder = '';

/**
 * This script is preloaded into the demo. It writes the process id and the exit code to files, prints on SIGURG, and
 * throws on SIGUSR2. After a suspension, it blocks for a moment, as a busy machine would.
 */
const PRELOAD_SCRIPT = `
  const { writeFileSync } = require('node:fs');
  if (require('node:worker_threads').isMainThread) {
    writeFileSync(__dirname + '/pid', String(process.pid));
    process.on('exit', (code) => writeFileSync(__dirname + '/code', String(code)));
    process.on('SIGURG', () => { console.log('stray line'); process.stderr.write('stray warning\\n'); });
    const { kill } = process;
    process.kill = (pid, signal) => {
      if (signal === 'SIGTSTP') queueMicrotask(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300));
      return kill(pid, signal);
    };
    process.on('SIGUSR2', () => { throw new Error('thrown on request'); });
  }`;

beforeEach(async () => {
  folder = temporaryDirectory();
  mkdirSync(join(folder, 'data'));
  writeFileSync(join(folder, 'probe.cjs'), PRELOAD_SCRIPT);
  pty = openPty();
  pty.sendKeys(`cd ${folder}; export TMPDIR=$PWD/data; clear; echo before`, 'Enter');
  await waitForScreen(/^before\s+ready\$/);
});

afterEach(() => {
  pty.close();
  if (existsSync(join(folder, 'pid')) && !existsSync(join(folder, 'code'))) signalDemo('SIGKILL');
});

async function waitForScreen(pattern: RegExp): Promise<void> {
  await pollScreen(pty, String(pattern), (screen) => pattern.test(screen));
}

async function typeDemoCommand(options = '', prefix = ''): Promise<void> {
  const port = await findFreePorts(1);
  pty.sendKeys(`${prefix} node -r ./probe.cjs ${BIN} demo -n 1 --client-port ${port} ${options}`, 'Enter');
}

async function startDashboard(options = '', prefix = ''): Promise<void> {
  await typeDemoCommand(options, prefix);
  await waitForScreen(/★ LEADER/);
  expect(pty.flags()).toMatchObject({ isAlternateScreen: true, isCursorShown: false });
}

function signalDemo(signal: NodeJS.Signals): void {
  process.kill(Number(readFileSync(join(folder, 'pid'), 'utf8')), signal);
}

async function expectCleanExit(code: number): Promise<void> {
  await expect.poll(() => readFileSync(join(folder, 'code'), 'utf8'), POLL_OPTIONS).toBe(String(code));
  await expect.poll(() => readdirSync(join(folder, 'data')), POLL_OPTIONS).toEqual([]);
}

/** Checks that the shell's screen, the cursor and the echo of typed characters are restored. */
async function expectTerminalRestored(): Promise<void> {
  await waitForScreen(/^before[^]*ready\$\s*$/);
  pty.sendKeys('stty -a', 'Enter');
  await waitForScreen(/stty -a[^]*icanon[^]*ready\$\s*$/);
  expect(pty.screen()).toMatch(/\sicanon\s[^]*\secho\s/);
  expect(pty.flags()).toEqual({ isAlternateScreen: false, isCursorShown: true, isWrapping: true });
  expect(pty.history()).not.toContain('LEADER');
}

test.each(['q', 'C-c'])('quitting with the key %s restores the terminal', async (key) => {
  // By default, Ink draws nothing when `CI` is set. The dashboard must appear nevertheless.
  await startDashboard('', 'CI=true DEV=true');
  pty.sendKeys(key);
  await expectCleanExit(0);
  await expectTerminalRestored();
});

test.each(['SIGTERM', 'SIGINT', 'SIGHUP'] as const)('%s restores the terminal', async (signal) => {
  await startDashboard();
  signalDemo(signal);
  await expectCleanExit(0);
  await expectTerminalRestored();
});

test('an uncaught exception is printed on the restored terminal', async () => {
  await startDashboard();
  signalDemo('SIGUSR2');
  await expectCleanExit(70);
  await expectTerminalRestored();
  expect(pty.screen()).toContain('Error: thrown on request');
});

test('a failed start is reported on the restored terminal', async () => {
  await typeDemoCommand('--data probe.cjs/below-a-file');
  await expectCleanExit(1);
  await expectTerminalRestored();
  expect(pty.screen()).toMatch(/^oxide-kv: /m);
});

test('Ctrl-Z and SIGTSTP hand the terminal to the shell, and fg draws the whole dashboard again', async () => {
  await startDashboard();
  for (const suspend of [(): void => pty.sendKeys('C-z'), (): void => signalDemo('SIGTSTP')]) {
    suspend();
    await waitForScreen(/Stopped[^]*ready\$\s*$/);
    expect(pty.flags()).toMatchObject({ isAlternateScreen: false, isCursorShown: true });
    pty.sendKeys('fg', 'Enter');
    await waitForScreen(/★ LEADER[^]*quit/);
    expect(pty.screen()).not.toContain('Unknown key');
    expect(pty.flags()).toMatchObject({ isAlternateScreen: true, isCursorShown: false });
  }
  pty.sendKeys('q');
  await expectCleanExit(0);
  await expectTerminalRestored();
});

test.each(['kill %1', 'bg; sleep 2; kill %1'])(
  'a suspended dashboard ends after "%s", and leaves the terminal to the shell',
  async (command) => {
    await startDashboard();
    pty.sendKeys('C-z');
    await waitForScreen(/Stopped/);
    pty.sendKeys(command, 'Enter');
    await expectCleanExit(0);
    pty.sendKeys('Enter');
    await expectTerminalRestored();
  },
);

test.each(['', '--screen-reader'])(
  'a background job prints plain lines, and SIGTERM ends it (options: %j)',
  async (options) => {
    await typeDemoCommand(`${options} &`);
    await waitForScreen(/in the background[^]*leader in term/);
    signalDemo('SIGTERM');
    await expectCleanExit(0);
    pty.sendKeys('Enter');
    await expectTerminalRestored();
  },
);

test('resizing redraws the dashboard and keeps the scrollback, and a terminal that is too small ignores hotkeys', async () => {
  await startDashboard('', 'seq 1001 1100;');
  for (const [columns, rows] of [
    [120, 39],
    [100, 25],
    [80, 24],
  ] as const) {
    pty.resize(columns, rows);
    await waitForScreen(new RegExp(`^.*Oxide-KV.*\\n(?:.*\\n){${rows - 3}}.*quit.*\\s*$`, 'i'));
  }
  pty.resize(52, 14);
  await waitForScreen(/^The dashboard needs 80×24[^│]*$/);
  pty.sendKeys('c');
  // The demo reads its input in order, so it has seen the `c` once it has obeyed Ctrl-Z.
  pty.sendKeys('C-z');
  await waitForScreen(/Stopped/);
  pty.resize(120, 40);
  pty.sendKeys('fg', 'Enter');
  await waitForScreen(/★ LEADER[^]*quit/);
  expect(pty.screen()).not.toMatch(/crashe[sd]/);
  pty.sendKeys('q');
  await expectCleanExit(0);
  await expect.poll(() => pty.history()).toContain('1001\n1002');
});

/**
 * Returns the path of the terminal. The dashboard draws all its lines again just after its first frame, which would
 * undo a test's erasing of the screen. That is over once the load has made a few writes.
 */
async function startSettledDashboard(): Promise<string> {
  await startDashboard('', 'tty > tty;');
  await waitForScreen(/ (?:[3-9]|\d\d+) writes acknowledged/);
  return readFileSync(join(folder, 'tty'), 'utf8').trim();
}

test('the signal of a resize draws the screen again, even if the size is the same by then', async () => {
  const ttyPath = await startSettledDashboard();
  writeFileSync(ttyPath, '\u001b[2J');
  await expect.poll(() => pty.screen()).not.toContain('quit');
  execFileSync('pkill', ['-WINCH', '-t', ttyPath.replace('/dev/', '')]);
  await waitForScreen(/oxide-kv[^]*quit/);
});

test('Ctrl-L draws an erased screen again, in every view', async () => {
  const ttyPath = await startSettledDashboard();
  for (const [key, view] of [
    ['1', /HEALTHY[^]*Keyspace[^]*quit/],
    ['?', /HEALTHY[^]*Help.*Ctrl-L redraw/],
    [':', /HEALTHY[^]*: █/],
  ] as const) {
    pty.sendKeys(key);
    await waitForScreen(view);
    writeFileSync(ttyPath, '\u001b[2J');
    await pollScreen(pty, 'an erased screen', (screen) => !view.test(screen));
    pty.sendKeys('C-l');
    await waitForScreen(view);
    expect(pty.screen()).not.toContain('Unknown key');
  }
});

test('a terminal of unknown size gets a dashboard of 80×24', async () => {
  await startDashboard('', 'stty rows 0 cols 0;');
  await waitForScreen(/^(?:.{0,79}\n){22}.*quit.*\s*$/);
  pty.sendKeys('q');
  await expectCleanExit(0);
});

test('pasted text is not taken for hotkeys, and a command can be pasted into the prompt', async () => {
  await startDashboard();
  pty.paste('cq');
  await waitForScreen(/Pasted text is ignored/);
  pty.sendKeys(':');
  pty.paste('set word\nनमस्ते');
  await waitForScreen(/: set word नमस्ते█/);
  pty.sendKeys('Enter');
  await waitForScreen(/│.*word +नमस्ते /);
  expect(pty.screen()).not.toMatch(/crashe[sd]|\ue000/);
  pty.sendKeys('q');
  await expectCleanExit(0);
});

test('stray output stays off the dashboard, and is printed afterwards', async () => {
  await startDashboard();
  signalDemo('SIGURG');
  pty.sendKeys('#');
  await waitForScreen(/Unknown key/);
  expect(pty.screen()).not.toContain('stray');
  pty.sendKeys('q');
  await expectCleanExit(0);
  await expectTerminalRestored();
  expect(pty.screen()).toContain('stray line\nstray warning');
});

// Under `setsid`, the demo receives no SIGHUP, so it has to notice by itself that the terminal is gone.
test.each([
  ['dashboard, with SIGHUP', '', '', /★ LEADER/],
  ['dashboard, without SIGHUP', 'setsid -w', '', /★ LEADER/],
  ['plain output, without SIGHUP', 'setsid -w', '--plain', /leader in term/],
  ['screen reader mode, without SIGHUP', 'setsid -w', '--screen-reader', /wins term/],
])('the demo ends when its terminal is closed: %s', async (_name, prefix, options, readyPattern) => {
  await typeDemoCommand(options, prefix);
  await waitForScreen(readyPattern);
  pty.close();
  await expectCleanExit(0);
});
