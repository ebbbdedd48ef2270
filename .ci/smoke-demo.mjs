/**
 * Checks what a workshop does, on Linux, macOS and Windows: the demo, `learn`, the lab and `serve`. Run `npm run build`
 * first.
 *
 * Usage: node .ci/smoke-demo.mjs [FOLDER]
 *
 * Without FOLDER, it packs this clone and installs the package in an empty directory, as users get it. FOLDER is a
 * built clone or an installed package, which is used as it is.
 */
import assert from 'node:assert/strict';
import { execSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import headless from '@xterm/headless';

const ROOT = fileURLToPath(new URL('..', import.meta.url));
const TIMEOUT_MS = 60_000;
const COLUMNS = 120;
const ROWS = 40;

/**
 * CI runners have no terminal, and Node.js cannot create one. This script makes a command treat its pipes as a
 * terminal, so that it loads Ink.
 */
const PRETEND_TERMINAL = `
  const { stdin, stdout } = process;
  Object.assign(stdout, { isTTY: true, columns: ${COLUMNS}, rows: ${ROWS} });
  Object.assign(stdin, { isTTY: true, setRawMode: (isRaw) => Object.assign(stdin, { isRaw }) });
  require('node:tty').isatty = () => true;
  require('node:module').syncBuiltinESMExports();
`;

/** On Windows npm is a batch file, which only a shell can start. */
function runNpm(words, cwd) {
  return execSync(`npm ${words} --loglevel=error`, {
    cwd,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  });
}

/** Returns the path of the installed launcher. */
function install(folder) {
  runNpm(`pack --ignore-scripts --pack-destination "${folder}"`, ROOT);
  const [tarball] = readdirSync(folder);
  writeFileSync(join(folder, 'package.json'), '{ "private": true }');
  runNpm(`install ./${tarball} --prefer-offline --no-audit --no-fund`, folder);
  return join(folder, 'node_modules/oxide-kv/bin/oxide-kv.mjs');
}

/** The output of a command that writes to a pipe. */
class Transcript {
  text = '';

  write(text) {
    this.text += text;
  }
}

/** What a terminal shows. Ink draws only the changed end of a line, so its output need not contain a whole sentence. */
class Screen {
  text = '';
  // A pipe has no driver that adds a carriage return to each line feed.
  #terminal = new headless.Terminal({ cols: COLUMNS, rows: ROWS, convertEol: true, allowProposedApi: true });

  write(text) {
    this.#terminal.write(text, () => {
      const { buffer: buffers, modes } = this.#terminal;
      // Ink keeps this mode on until its frame is complete.
      if (modes.synchronizedOutputMode) return;
      const readRow = (row) => buffers.active.getLine(buffers.active.baseY + row).translateToString(true);
      this.text = Array.from({ length: ROWS }, (_, row) => readRow(row)).join('\n');
    });
  }
}

/** A running `oxide-kv` command. A wait that fails shows the command's screen, or the end of its output. */
class Command {
  #name;
  #child;
  #closed;
  #isClosed = false;
  #output;

  constructor(name, nodeArgs, options, output) {
    this.#name = name;
    this.#output = output;
    // If this script runs in the background of a terminal, a dashboard in the same session would print plain lines.
    this.#child = spawn(process.execPath, nodeArgs, { ...options, detached: process.platform !== 'win32' });
    this.#closed = once(this.#child, 'close').then(() => (this.#isClosed = true));
    for (const stream of [this.#child.stdout, this.#child.stderr]) {
      stream.setEncoding('utf8').on('data', (text) => output.write(text));
    }
    // A key for a command that has ended is lost, and the next wait says why the command ended.
    this.#child.stdin.on('error', () => undefined);
  }

  press(keys) {
    this.#child.stdin.write(keys);
    return this;
  }

  /** Returns the first match on the screen or in the output. */
  waitFor(pattern) {
    return this.#poll(`show ${pattern}`, () => pattern.exec(this.#output.text));
  }

  async waitForExit(code) {
    await this.#poll(`exit with ${code}`, () => this.#isClosed && this.#child.exitCode === code);
    return this;
  }

  async kill() {
    this.#child.kill('SIGKILL');
    await this.#closed;
  }

  async #poll(expectation, check) {
    const deadlineMs = Date.now() + TIMEOUT_MS;
    for (;;) {
      const result = check();
      if (result) return result;
      if (this.#isClosed || Date.now() > deadlineMs) {
        const state = this.#isClosed ? `ended with ${this.#child.exitCode ?? this.#child.signalCode}` : 'still runs';
        throw new Error(`"${this.#name}" did not ${expectation}, and ${state}:\n${this.#output.text.slice(-8000)}`);
      }
      await sleep(50);
    }
  }
}

/** A student's working directory and temporary directory, and the commands that were started there. */
class Workplace {
  #bin;
  #commands = [];

  constructor(bin, folder) {
    this.#bin = bin;
    // Home directories often have a space or an accent in their names.
    this.directory = join(folder, 'Zoë Smith');
    this.temporaryDirectory = join(this.directory, 'temporary');
    mkdirSync(this.temporaryDirectory, { recursive: true });
    const preload = `if (require('node:worker_threads').isMainThread) {${PRETEND_TERMINAL}}`;
    writeFileSync(join(this.directory, 'terminal.cjs'), preload);
  }

  start(words, { hasTerminal = false } = {}) {
    const temporary = this.temporaryDirectory;
    const env = { ...process.env, TERM: 'xterm', NO_COLOR: '1', TMPDIR: temporary, TEMP: temporary, TMP: temporary };
    const nodeArgs = [...(hasTerminal ? ['--require', './terminal.cjs'] : []), this.#bin, ...words.split(' ')];
    const output = hasTerminal ? new Screen() : new Transcript();
    const command = new Command(`oxide-kv ${words}`, nodeArgs, { cwd: this.directory, env }, output);
    this.#commands.push(command);
    return command;
  }

  run(words, exitCode = 0) {
    return this.start(words).waitForExit(exitCode);
  }

  async killAll() {
    await Promise.all(this.#commands.map((command) => command.kill()));
  }
}

/** Crashes the leader in a dashboard, waits for its successor, and restarts the crashed node. */
async function crashAndRestart(dashboard) {
  await dashboard.press('c').waitFor(/DEGRADED.*Leader n\d crashed\. n\d took over/s);
  await dashboard.press('r').waitFor(/HEALTHY/);
}

/** Steps through a write as far as its replies, and lets the resumed cluster complete it. */
async function pauseAndStep(demo) {
  await demo.press('i ').waitFor(/PAUSED/);
  await demo.press(':set x 1\r').waitFor(/next .*x=1/);
  await demo.press('.').waitFor(/next .*AppendEntries reply/);
  await demo.press(' ').waitFor(/set x 1 → at index/);
}

async function quit(dashboard, { temporaryDirectory }) {
  assert.equal(readdirSync(temporaryDirectory).length, 1, 'The cluster has a temporary directory');
  await dashboard.press('q').waitForExit(0);
  assert.deepEqual(readdirSync(temporaryDirectory), [], 'The cluster has removed its data');
}

async function checkDemo(workplace) {
  const demo = workplace.start('demo --client-port 0', { hasTerminal: true });
  await demo.waitFor(/HEALTHY/);
  const [, endpoint] = await demo.waitFor(/(127\.0\.0\.1:\d+)\D/);
  await workplace.run(`set airport lisbon -e ${endpoint}`);
  await demo.waitFor(/airport.*lisbon/);
  await crashAndRestart(demo);
  await pauseAndStep(demo);
  await quit(demo, workplace);
}

async function checkLearn(workplace) {
  const [, link] = await workplace.start('learn --port 0').waitFor(/^Open (http:\S+)\s/m);
  const response = await fetch(link, { signal: AbortSignal.timeout(TIMEOUT_MS) });
  assert.equal(response.status, 200);
  const page = await response.text();
  assert(page.includes('<title>Raft') && page.includes('<script'), `This is not the page: ${page.slice(0, 200)}`);
}

async function checkLab(workplace) {
  await workplace.run('lab init');
  const check = await workplace.run('lab --once', 1);
  await check.waitFor(/✗ Stage 1, election: .*no leader/);
}

async function checkLabRun(workplace) {
  // Editors on Windows end lines with CRLF.
  const solution = readFileSync(join(ROOT, 'test/lab/solutions/reference.ts'), 'utf8');
  writeFileSync(join(workplace.directory, 'raft.ts'), solution.replaceAll(/\r?\n/g, '\r\n'));
  const lab = workplace.start('lab run', { hasTerminal: true });
  await lab.waitFor(/HEALTHY/);
  await crashAndRestart(lab);
  // The lab does not repeat a command, so a change of the leader may lose one. The load sends new commands until one is
  // applied.
  await lab.press('w').waitFor(/\S( +=){5}/);
  await quit(lab, workplace);
}

async function checkServe(workplace) {
  const serve = async () => {
    const server = workplace.start('serve --client-port 0 --json');
    const [line] = await server.waitFor(/^\{"event":"ready".*\n/m);
    return { server, endpoint: JSON.parse(line).nodes[0].client };
  };
  const first = await serve();
  await workplace.run(`set airport lisbon -e ${first.endpoint}`);
  await first.server.kill();
  const second = await serve();
  const reader = await workplace.run(`get airport -e ${second.endpoint}`);
  await reader.waitFor(/^lisbon$/m);
}

const CHECKS = { demo: checkDemo, learn: checkLearn, lab: checkLab, 'lab run': checkLabRun, serve: checkServe };

const [builtFolder] = process.argv.slice(2);
const folder = mkdtempSync(join(tmpdir(), 'oxide-kv-smoke-'));
try {
  // The launcher of a clone is bypassed, because it would replace dependencies that were installed for another system.
  const bin = builtFolder === undefined ? install(folder) : resolve(builtFolder, 'dist/bin/oxide-kv.js');
  for (const [name, check] of Object.entries(CHECKS)) {
    const workplace = new Workplace(bin, join(folder, name));
    try {
      await check(workplace);
      process.stdout.write(`${name} works on ${process.platform} with Node.js ${process.version}\n`);
    } catch (error) {
      // The other checks still run, so that one run on a system that is not at hand shows all that fails there.
      process.exitCode = 1;
      process.stdout.write(`${name} fails: ${error.stack}\n`);
    } finally {
      await workplace.killAll();
    }
  }
} finally {
  await rm(folder, { recursive: true, force: true, maxRetries: 5 });
}
