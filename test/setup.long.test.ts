/** Tests how the launchers prepare a clone. A small script stands in for npm; .ci/first-command.mjs uses the real one. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';

/** Logs its first argument, and waits while the file `hold` exists. The program that it builds prints its directory. */
const FAKE_NPM = `#!/bin/sh
echo "$1" >> log
while [ -e hold ]; do sleep 0.05; done
[ ! -e offline ] || exit 3
echo "npm's output"
if [ "$1" = ci ]; then mkdir -p node_modules; touch node_modules/.package-lock.json; exit; fi
mkdir -p dist/bin
echo 'console.log(process.cwd())' | tee dist/bin/oxide-kv.js > dist/bin/oxide-etcd.js
touch dist/oxide-kv.html
`;

let clone = '';

beforeEach(() => {
  clone = mkdtempSync(join(tmpdir(), 'oxide-kv setup-'));
  cpSync(new URL('../bin', import.meta.url), join(clone, 'bin'), { recursive: true });
  for (const folder of ['src', 'workers', 'tools']) mkdirSync(join(clone, folder));
  writeFileSync(join(clone, 'tools/npm'), FAKE_NPM, { mode: 0o755 });
  writeFileSync(join(clone, 'package.json'), '{ "type": "module" }');
});

afterEach(() => rmSync(clone, { recursive: true, force: true }));

function launch(name = 'oxide-kv') {
  const env = { ...process.env, PATH: `${join(clone, 'tools')}:${process.env['PATH']}` };
  const child = spawn(join(clone, `bin/${name}.mjs`), { cwd: join(clone, 'src'), env, detached: true });
  const output = { stdout: '', stderr: '' };
  child.stdout.setEncoding('utf8').on('data', (text: string) => (output.stdout += text));
  child.stderr.setEncoding('utf8').on('data', (text: string) => (output.stderr += text));
  const result = once(child, 'close').then(() => ({ code: child.exitCode, ...output }));
  return { pid: Number(child.pid), output, result };
}

function readNpmCalls(): readonly string[] {
  return readFileSync(join(clone, 'log'), 'utf8').trim().split('\n');
}

/** Starts a launcher, and returns once its installation has begun. The installation lasts until `hold` is removed. */
async function launchAndHold() {
  writeFileSync(join(clone, 'hold'), '');
  const launcher = launch();
  await expect.poll(() => existsSync(join(clone, 'log'))).toBe(true);
  return launcher;
}

test.each(['oxide-kv', 'oxide-etcd'])('%s installs and builds once, and keeps its directory', async (name) => {
  const expected = { code: 0, stdout: expect.stringMatching(/^[^\n]*\/src\n$/) };
  expect(await launch(name).result).toEqual({ ...expected, stderr: expect.stringMatching(/^Installing.*Building/s) });
  expect(await launch(name).result).toEqual({ ...expected, stderr: '' });
  expect(readNpmCalls()).toEqual(['ci', 'run']);
});

test('launchers that start together install and build once', async () => {
  writeFileSync(join(clone, 'hold'), '');
  const launchers = [launch(), launch('oxide-etcd'), launch()];
  await expect.poll(() => launchers.filter(({ output }) => /Waiting|Installing/.test(output.stderr))).toHaveLength(3);
  rmSync(join(clone, 'hold'));
  for (const { result } of launchers) expect(await result).toMatchObject({ code: 0 });
  expect(readNpmCalls()).toEqual(['ci', 'run']);
});

test.each(['SIGINT', 'SIGKILL'])('an installation that %s has interrupted is repeated', async (signal) => {
  const first = await launchAndHold();
  process.kill(-first.pid, signal);
  await first.result;
  rmSync(join(clone, 'hold'));
  expect(await launch().result).toMatchObject({ code: 0 });
  expect(readNpmCalls()).toEqual(['ci', 'ci', 'run']);
});

test('an installation that outlives its launcher is awaited', async () => {
  const first = await launchAndHold();
  // The launcher can add the installation to the lock only after starting it, because it needs the process id.
  await expect.poll(() => readdirSync(join(clone, 'dist/.setup'))).toHaveLength(2);
  process.kill(first.pid, 'SIGKILL');
  const second = launch();
  await expect.poll(() => second.output.stderr).toContain('Waiting');
  rmSync(join(clone, 'hold'));
  expect(await second.result).toMatchObject({ code: 0 });
  expect(readNpmCalls()).toEqual(['ci', 'run']);
});

test('a failed installation says how to repeat it, and does not start the program', async () => {
  writeFileSync(join(clone, 'offline'), '');
  expect(await launch().result).toEqual({ code: 3, stdout: '', stderr: expect.stringMatching(/failed.*npm ci/) });
});
