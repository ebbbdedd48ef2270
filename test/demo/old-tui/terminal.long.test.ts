/** The UI in a real terminal: what it does there, and what a shell finds when it is gone. */
import { execFileSync } from 'node:child_process';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { BIN } from '../../cli/processes.ts';
import { freePorts } from '../../support/ports.ts';
import { openPty, PROMPT, type Pty, untilScreen } from '../../support/pty.ts';
import { compileDriver } from './run-driver.ts';

let pty: Pty;
let driver = '';

beforeAll(() => {
  driver = compileDriver();
  pty = openPty();
}, 60_000);

afterAll(() => pty.close());

beforeEach(async () => {
  pty.resize(120, 40);
  pty.keys('clear; echo before', 'Enter');
  await until('a shell', (screen) => /^before\s+ready\$/.test(screen));
});

const until = (what: string, isSo: (screen: string) => boolean): Promise<void> =>
  untilScreen(pty, what, isSo);

const sees = (text: string): Promise<void> =>
  until(`"${text}" on the screen`, (screen) => screen.includes(text));

const isLive = (screen: string): boolean => screen.includes('LIVE') && screen.includes('What has happened');

async function launch(): Promise<void> {
  pty.keys(`node ${driver}`, 'Enter');
  await until('the cluster', isLive);
  pty.keys('v');
  await sees('Client results');
}

/** The shell is back as it was: its text, echo, wrap and cursor, no alternate screen; the last exit code is `code`. */
async function expectShell(code: number, isResized = false): Promise<void> {
  await until('the alternate screen left', () => !pty.flags().isAlternate);
  const number = Math.floor(Math.random() * 1e6);
  pty.keys(`echo exit=$? n=$((${number}+1))`, 'Enter');
  await sees(`exit=${code} n=${number + 1}`);
  const text = pty.screen();
  if (!isResized) expect(text).toContain('before');
  expect(text, 'typing is echoed').toContain(`${PROMPT} echo exit=$? n=$((${number}+1))`);
  expect(pty.flags()).toEqual({ isAlternate: false, isCursorShown: true, isWrapping: true });
  expect(pty.history(), 'nothing of the screen stays behind').not.toContain('Replicated log');
}

/** The process that shows the UI, not the shells around it. */
function driverPid(): number {
  const all = execFileSync('ps', ['-eo', 'pid=,args='], { encoding: 'utf8' });
  const line = all.split('\n').find((row) => row.trim().split(/\s+/)[1] === 'node' && row.includes(driver));
  if (line === undefined) throw new Error('The driver does not run');
  return Number(line.trim().split(/\s+/)[0]);
}

describe('the UI in a terminal', () => {
  /** One life for all that it survives, since each start takes a second. */
  it('shows something before Ink and the cluster are there, obeys keys, and quits on q', async () => {
    const beforeMs = Date.now();
    pty.keys(`node ${driver} --stray`, 'Enter');
    await sees('OXIDE-KV');
    process.stdout.write(`first frame after ${Date.now() - beforeMs} ms\n`);
    await until('the cluster', isLive);
    pty.keys('v');
    await keepsStrayOutputOff();
    pty.keys('3', 'c');
    await sees('user crash n3');
    await sees('crashed by the user');
    pty.keys('w');
    await sees('Enter send');
    pty.keys('k', 'Space', '7', 'Enter');
    await sees('at index');
    expect(pty.flags()).toMatchObject({ isAlternate: true, isCursorShown: false });
    await suspendsAndComesBack();
    await followsTheWindow();
    pty.keys('q');
    await expectShell(0, true);
    expect(pty.screen()).toContain('driver: ended');
  });

  it('quits on Ctrl-C', async () => {
    await launch();
    pty.keys('C-c');
    await expectShell(0);
  });

  it.each([
    ['SIGTERM', 143],
    ['SIGINT', 130],
  ] as const)('gives the terminal back on %s', async (signal, code) => {
    await launch();
    process.kill(driverPid(), signal);
    await expectShell(code);
  });

  it('gives the terminal back on an exception, and shows it where it can be read', async () => {
    await launch();
    process.kill(driverPid(), 'SIGUSR2');
    await expectShell(70);
    expect(pty.screen()).toContain('Error: thrown by the driver');
  });

  it('shows the same cluster beside the first two pages of the tour', async () => {
    pty.keys(`node ${BIN} demo --tour 1 --client-port ${await freePorts(5)}`, 'Enter');
    await until('the first page', (screen) => /n5 ○.*ms[^]*Tour, 1 of/.test(screen));
    const waits = (): readonly string[] => pty.screen().match(/\d+ms/g) ?? [];
    const first = waits();
    pty.keys('Enter');
    await sees('Tour, 2 of');
    expect(waits()).toEqual(first);
    pty.keys('C-c');
    await expectShell(0);
  });
});

async function keepsStrayOutputOff(): Promise<void> {
  pty.keys('f');
  await sees('printed: a stray line');
  const lines = pty.screen().split('\n');
  expect(lines.filter((line) => line.startsWith('a stray line'))).toEqual([]);
}

async function suspendsAndComesBack(): Promise<void> {
  pty.keys('C-z');
  await sees('Stopped');
  expect(pty.flags()).toEqual({ isAlternate: false, isCursorShown: true, isWrapping: true });
  pty.keys('fg', 'Enter');
  await sees('Client results');
  pty.keys('2');
  await sees('c crash n2');
}

/** Down to too small and back. */
async function followsTheWindow(): Promise<void> {
  pty.resize(52, 14);
  await sees('Terminal too small: 52x14');
  pty.keys('c');
  pty.resize(80, 24);
  await sees('Replicated log');
  await until('every line in its place', (screen) => screen.split('\n')[23]?.includes('? help') === true);
  expect(pty.screen()).not.toContain('user crash n2');
}
