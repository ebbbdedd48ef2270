/**
 * Checks that the demo works as users get it, on Linux, macOS and Windows: packs the built package, installs it in an empty
 * directory, starts the demo, waits for a leader, writes a key from another process, and quits. Run `npm run build` first.
 */
import assert from 'node:assert/strict';
import { execFileSync, execSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

const TIMEOUT_MS = 60_000;
const BIN = join('node_modules', 'oxide-kv', 'bin', 'oxide-kv.mjs');

/**
 * CI runners have no terminal, and Node.js cannot create one. This script makes the demo treat its pipes as a terminal, so that
 * it loads Ink.
 */
const PRETEND_TERMINAL = `
  const { stdin, stdout } = process;
  Object.assign(stdout, { isTTY: true, columns: 120, rows: 40 });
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

function install(folder) {
  const root = fileURLToPath(new URL('..', import.meta.url));
  runNpm(`pack --ignore-scripts --pack-destination "${folder}"`, root);
  const [tarball] = readdirSync(folder);
  writeFileSync(join(folder, 'package.json'), '{ "private": true }');
  runNpm(`install ./${tarball} --prefer-offline --no-audit --no-fund`, folder);
}

async function findFreePort() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address();
  await once(server.close(), 'close');
  return port;
}

async function checkDemo(folder) {
  const data = join(folder, 'temporary');
  mkdirSync(data);
  writeFileSync(
    join(folder, 'terminal.cjs'),
    `if (require('node:worker_threads').isMainThread) {${PRETEND_TERMINAL}}`,
  );
  const words = ['--require', './terminal.cjs', BIN, 'demo', '--client-port', String(await findFreePort())];
  const demo = spawn(process.execPath, words, {
    cwd: folder,
    env: { ...process.env, TERM: 'xterm', NO_COLOR: '1', TMPDIR: data, TEMP: data, TMP: data },
    stdio: ['pipe', 'pipe', 'inherit'],
    // If this script runs in the background of a terminal, a demo in the same session would print plain lines.
    detached: process.platform !== 'win32',
    timeout: 3 * TIMEOUT_MS,
    killSignal: 'SIGKILL',
  });
  const closed = once(demo, 'close');
  let output = '';
  demo.stdout.setEncoding('utf8').on('data', (text) => (output += text));
  const waitFor = async (pattern) => {
    const deadlineMs = Date.now() + TIMEOUT_MS;
    while (!pattern.test(output)) {
      assert(demo.exitCode === null && Date.now() < deadlineMs, `No ${pattern} in:\n${output.slice(-8000)}`);
      await sleep(100);
    }
    return pattern.exec(output);
  };
  try {
    await waitFor(/★ LEADER/);
    // The demo takes other ports if one of ours is in use.
    const [endpoint] = await waitFor(/127\.0\.0\.1:\d+/);
    execFileSync(process.execPath, [BIN, 'set', 'airport', 'lisbon', '-e', endpoint], { cwd: folder });
    await waitFor(/airport.*lisbon/);
    assert.equal(readdirSync(data).length, 1, 'The demo has a temporary directory');
    demo.stdin.write('q');
    assert.deepEqual(await closed, [0, null]);
    assert.deepEqual(readdirSync(data), [], 'The demo has removed its data');
  } finally {
    demo.kill('SIGKILL');
    await closed;
  }
}

const folder = mkdtempSync(join(tmpdir(), 'oxide-kv-smoke-'));
try {
  install(folder);
  await checkDemo(folder);
  process.stdout.write(`The packed demo works on ${process.platform}\n`);
} finally {
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
}
