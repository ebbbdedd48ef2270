/** The built demo in a real terminal: however it ends, the shell gets its terminal back, and no data or process stays behind. */
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { BIN } from '../../cli/processes.ts';
import { findFreePorts } from '../../support/ports.ts';
import { openPty, type Pty, pollScreen } from '../../support/pty.ts';

const WAIT = { timeout: 20_000, interval: 100 };

let pty: Pty;
let folder = '';

/** Reports the process id and the exit code, and throws on request. */
const PROBE = `
  const { writeFileSync } = require('node:fs');
  if (require('node:worker_threads').isMainThread) {
    writeFileSync(__dirname + '/pid', String(process.pid));
    process.on('exit', (code) => writeFileSync(__dirname + '/code', String(code)));
    process.on('SIGUSR2', () => { throw new Error('thrown on request'); });
  }`;

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'oxide-kv-terminal-'));
  mkdirSync(join(folder, 'data'));
  writeFileSync(join(folder, 'probe.cjs'), PROBE);
  pty = openPty();
  pty.keys(`cd ${folder}; export TMPDIR=$PWD/data; clear; echo before`, 'Enter');
  await waitForScreen(/^before\s+ready\$/);
});

afterEach(() => {
  pty.close();
  if (existsSync(join(folder, 'pid')) && !existsSync(join(folder, 'code'))) signalDemo('SIGKILL');
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
});

async function waitForScreen(pattern: RegExp): Promise<void> {
  await pollScreen(pty, String(pattern), (screen) => pattern.test(screen));
}

async function typeDemo(options = '', prefix = ''): Promise<void> {
  const port = await findFreePorts(1);
  pty.keys(`${prefix} node -r ./probe.cjs ${BIN} demo -n 1 --client-port ${port} ${options}`, 'Enter');
}

async function startDashboard(options = '', prefix = ''): Promise<void> {
  await typeDemo(options, prefix);
  await waitForScreen(/★ LEADER/);
  expect(pty.flags()).toMatchObject({ isAlternate: true, isCursorShown: false });
}

function signalDemo(signal: NodeJS.Signals): void {
  process.kill(Number(readFileSync(join(folder, 'pid'), 'utf8')), signal);
}

async function expectEnded(code: number): Promise<void> {
  await expect.poll(() => readFileSync(join(folder, 'code'), 'utf8'), WAIT).toBe(String(code));
  await expect.poll(() => readdirSync(join(folder, 'data')), WAIT).toEqual([]);
}

/** The shell has its screen, its cursor and its echo again. */
async function expectShell(): Promise<void> {
  await waitForScreen(/^before[^]*ready\$\s*$/);
  pty.keys('stty -a', 'Enter');
  await waitForScreen(/stty -a[^]*icanon[^]*ready\$\s*$/);
  expect(pty.screen()).toMatch(/\sicanon\s[^]*\secho\s/);
  expect(pty.flags()).toEqual({ isAlternate: false, isCursorShown: true, isWrapping: true });
  expect(pty.history()).not.toContain('LEADER');
}

test.each([
  ['q', ''],
  ['C-c', ''],
  ['q', '--simulated'],
])('the key %s restores the terminal %s', async (key, options) => {
  // Ink draws nothing while it believes that it runs in continuous integration.
  await startDashboard(options, 'CI=true DEV=true');
  pty.keys(key);
  await expectEnded(0);
  await expectShell();
});

test.each(['SIGTERM', 'SIGINT', 'SIGHUP'] as const)('%s restores the terminal', async (signal) => {
  await startDashboard();
  signalDemo(signal);
  await expectEnded(0);
  await expectShell();
});

test('an uncaught exception is printed on the restored terminal', async () => {
  await startDashboard();
  signalDemo('SIGUSR2');
  await expectEnded(70);
  await expectShell();
  expect(pty.screen()).toContain('Error: thrown on request');
});

test('a failed start is reported on the restored terminal', async () => {
  await typeDemo('--data probe.cjs/below-a-file');
  await expectEnded(1);
  await expectShell();
  expect(pty.screen()).toMatch(/^oxide-kv: /m);
});

test('Ctrl-Z and SIGTSTP hand the terminal to the shell, and fg draws the whole dashboard again', async () => {
  await startDashboard();
  for (const suspend of [(): void => pty.keys('C-z'), (): void => signalDemo('SIGTSTP')]) {
    suspend();
    await waitForScreen(/Stopped[^]*ready\$\s*$/);
    expect(pty.flags()).toMatchObject({ isAlternate: false, isCursorShown: true });
    pty.keys('fg', 'Enter');
    await waitForScreen(/★ LEADER[^]*quit/);
    expect(pty.screen()).not.toContain('Unknown key');
    expect(pty.flags()).toMatchObject({ isAlternate: true, isCursorShown: false });
  }
  pty.keys('q');
  await expectEnded(0);
  await expectShell();
});

test.each([
  ['the dashboard, with SIGHUP', '', '', /★ LEADER/],
  ['the dashboard', 'setsid -w', '', /★ LEADER/],
  ['a simulated cluster', 'setsid -w', '--simulated', /★ LEADER/],
  ['plain lines', 'setsid -w', '--plain', /leader in term/],
  ['the screen reader', 'setsid -w', '--screen-reader', /wins term/],
])('the demo ends when its terminal is closed: %s', async (_name, prefix, options, shown) => {
  await typeDemo(options, prefix);
  await waitForScreen(shown);
  pty.close();
  await expectEnded(0);
});
