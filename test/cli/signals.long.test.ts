/**
 * One request to stop counts once, however many signals it causes, while a later one ends a shutdown that is stuck.
 * These tests signal the real command, and some of them go through the real npx.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeEach, expect, onTestFinished, test } from 'vitest';
import { defined } from '../../src/lib/assert.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { findFreePorts } from '../support/ports.ts';
import { requirePrograms } from '../support/requirements.ts';
import { until } from '../support/until.ts';
import { BIN } from './processes.ts';

/**
 * This script is preloaded into the command. While the file `hold` exists, no thread can be terminated, so a shutdown
 * is stuck. Nor can the output be flushed, which is the last thing that a command does. The file `log` lists what
 * happens.
 *
 * From the first signal on, only the file `elapsed` moves the clock, so that a busy machine cannot stretch half a
 * second.
 */
const PRELOAD_SCRIPT = `
  const { appendFileSync, existsSync, readFileSync, writeFileSync } = require('node:fs');
  const { isMainThread, Worker } = require('node:worker_threads');
  const log = (line) => appendFileSync('log', line + '\\n');
  const hold = async () => {
    log('held');
    while (existsSync('hold')) await new Promise((resolve) => setTimeout(resolve, 10));
  };

  if (isMainThread) {
    writeFileSync('pid', String(process.pid));
    process.on('exit', (code) => log('exit ' + code));

    const { terminate } = Worker.prototype;
    Worker.prototype.terminate = function () { return hold().then(() => terminate.call(this)); };
    const write = process.stdout.write.bind(process.stdout);
    process.stdout.write = (text, done) => (text === '' ? hold().then(done) : write(text, done));

    // A listener for the signals would itself keep them from killing the process.
    const emit = process.emit.bind(process);
    let firstSignalMs;
    process.emit = (name, ...args) => {
      if (!name.startsWith('SIG')) return emit(name, ...args);
      firstSignalMs ??= performance.now();
      performance.now = () => firstSignalMs + Number(readFileSync('elapsed', 'utf8'));
      emit(name, ...args);
      log(name);
    };

    // The command clears its timer when it has noticed the end of its parent.
    const { ppid } = process;
    const { clearInterval } = globalThis;
    globalThis.clearInterval = (timer) => {
      if (process.ppid !== ppid) queueMicrotask(() => log('orphaned'));
      clearInterval(timer);
    };
  }`;

/** The folder `data` is also the temporary folder, in which npx keeps files, so a store needs its own folder there. */
const COMMANDS = {
  serve: (port: number) => `serve --nodes 1 --data data/store --client-port ${port}`,
  node: (port: number) => `node --data data/store --addr 127.0.0.1:${port} --client-addr 127.0.0.1:${port + 1}`,
  demo: (port: number) => `demo --plain --nodes 1 --client-port ${port}`,
  // This command has no thread, so it is held only after its shutdown.
  learn: (port: number) => `learn --port ${port}`,
};
type CommandName = keyof typeof COMMANDS;

let folder = '';

beforeEach(() => {
  folder = temporaryDirectory();
  mkdirSync(join(folder, 'data'));
  writeFileSync(join(folder, 'preload.cjs'), PRELOAD_SCRIPT);
  for (const name of ['hold', 'log', 'elapsed']) writeFileSync(join(folder, name), '');
});

function readLog(): readonly string[] {
  return readFileSync(join(folder, 'log'), 'utf8').split('\n');
}

function readExitLine(): string | undefined {
  return readLog().find((line) => line.startsWith('exit'));
}

/** Starts a command, and returns its launcher once it is ready. `toArgv` says how the command line is run. */
async function start(name: CommandName, toArgv = (line: string) => ['sh', '-c', `exec ${line}`]) {
  const line = `node -r ./preload.cjs '${BIN}' ${COMMANDS[name](await findFreePorts(2))}`;
  const [program = '', ...args] = toArgv(line);
  const env = { ...process.env, npm_command: undefined, TMPDIR: join(folder, 'data') };
  const launcher = spawn(program, args, { cwd: folder, env, stdio: ['ignore', 'pipe', 'ignore'] });
  const closed = once(launcher, 'close');
  onTestFinished(async () => {
    if (existsSync(join(folder, 'pid')) && readExitLine() === undefined) signalCommand('SIGKILL');
    await closed;
  });

  let output = '';
  launcher.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
  const readyPattern = name === 'demo' ? /leader in term/ : /Ready|for nodes|stop the server/;
  await until(`${name} is ready`, () => readyPattern.test(output));
  return launcher;
}

function signalCommand(signal: NodeJS.Signals): void {
  process.kill(Number(readFileSync(join(folder, 'pid'), 'utf8')), signal);
}

/** Sets the time since the first signal, calls `act`, and waits until the log has one more `line`. */
async function expectLine(elapsedMs: number, line: string, act: () => unknown): Promise<void> {
  const countLines = (): number => readLog().filter((each) => each === line).length;
  const oldCount = countLines();
  writeFileSync(join(folder, 'elapsed'), `${elapsedMs}`);
  act();
  await until(`the log has "${line}"`, () => countLines() > oldCount || readExitLine() !== undefined);
  expect(readExitLine()).toBe(line.startsWith('exit') ? line : undefined);
}

/** Sends a signal at a time, and expects the command to outlast it. */
async function sendAt(elapsedMs: number, signal: NodeJS.Signals): Promise<void> {
  await expectLine(elapsedMs, signal, () => signalCommand(signal));
  await until('the command is held', () => readLog().includes('held'));
}

async function expectOrderlyEnd(): Promise<void> {
  rmSync(join(folder, 'hold'));
  await expect.poll(readExitLine).toBe('exit 0');
  const names = readdirSync(join(folder, 'data'), { recursive: true, encoding: 'utf8' });
  expect(names.filter((name) => name.includes('LOCK'))).toEqual([]);
}

test.each(['serve', 'node', 'demo', 'learn'] as const)('%s ignores a repetition within half a second', async (name) => {
  await start(name);
  await sendAt(0, 'SIGINT');
  await sendAt(5, 'SIGINT');
  await sendAt(490, 'SIGTERM');
  await expectOrderlyEnd();
});

test.each(['SIGINT', 'SIGTERM'] as const)('a later %s ends a stuck demo, and its data is removed', async (signal) => {
  await start('demo');
  await sendAt(0, 'SIGINT');
  // A repetition does not begin the half second anew.
  await sendAt(400, 'SIGINT');
  expect(readdirSync(join(folder, 'data'))).toHaveLength(1);

  await expectLine(510, 'exit 130', () => signalCommand(signal));
  await expect.poll(() => readdirSync(join(folder, 'data'))).toEqual([]);
});

test('SIGHUP neither counts nor starts the half second', requirePrograms('script'), async () => {
  // A command without a terminal assumes that it runs under `nohup`, and ignores SIGHUP.
  await start('serve', (line) => ['script', '--quiet', '--command', `exec ${line}`, '/dev/null']);
  await sendAt(0, 'SIGHUP');
  await sendAt(1000, 'SIGHUP');
  await sendAt(2000, 'SIGINT');
  await sendAt(2400, 'SIGINT');
  await sendAt(3000, 'SIGHUP');
  await expectOrderlyEnd();
});

// A signal to the whole group reaches the command and npx. These tests send the two in turn, so that they cannot merge.
test('under npx and bash, the Ctrl-C that npm passes on does not count', requirePrograms('bash'), async () => {
  const npx = await start('serve', (line) => ['npx', '--script-shell=bash', '--call', line]);
  await sendAt(0, 'SIGINT');
  await expectLine(5, 'SIGINT', () => npx.kill('SIGINT'));
  await expectOrderlyEnd();
});

/** The trailing `exit` makes every shell stay the parent of the command, as dash does. */
function startBelowShell(): ReturnType<typeof start> {
  return start('serve', (line) => ['npx', '--call', `${line}; exit`]);
}

test('under npx, the end of the parent does not count, however late it is noticed', async () => {
  const npx = await startBelowShell();
  await sendAt(0, 'SIGTERM');
  await expectLine(1000, 'orphaned', () => npx.kill('SIGTERM'));
  await expectOrderlyEnd();
});

test('under npx, the first signal after the end of the parent is no second request', async () => {
  const npx = await startBelowShell();
  await expectLine(0, 'orphaned', () => npx.kill('SIGTERM'));
  await sendAt(1000, 'SIGTERM');
  await expectOrderlyEnd();
});

/** Expects that the command has not begun to shut down, although its parent has been gone for several polls. */
async function expectToOutlive(npx: ChildProcess): Promise<void> {
  await until('npx has ended', () => npx.exitCode !== null || npx.signalCode !== null);
  await sleep(1000);
  expect(readLog()).not.toContain('held');
  await sendAt(0, 'SIGTERM');
  await expectOrderlyEnd();
}

test('under nohup and npx, a store outlives the SIGHUP that ends its parent', requirePrograms('setsid'), async () => {
  const npx = await start('serve', (line) => ['setsid', 'nohup', 'npx', '--call', `${line}; exit`]);
  // A shell sends SIGHUP to the process group of each job when its terminal is closed.
  process.kill(-defined(npx.pid, 'the id of npx'), 'SIGHUP');
  await expectToOutlive(npx);
});

test('a store outlives the script that has started it under npx', async () => {
  const npx = await start('serve', (line) => {
    writeFileSync(join(folder, 'setup.sh'), `${line} &\nuntil [ -e done ]; do sleep 0.1; done\n`);
    return ['npx', '--call', 'sh setup.sh'];
  });
  writeFileSync(join(folder, 'done'), '');
  await expectToOutlive(npx);
});
