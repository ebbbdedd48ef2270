/**
 * Prepares a clone for the launchers and for npm's scripts: installs the dependencies unless they are installed, and builds unless
 * the build is current or `--install-only` is given. This file is plain JavaScript, because it runs before there is a compiler.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('..', import.meta.url));
/** This folder has an empty file for each process that installs or builds, named by its id. */
const LOCKS = join(ROOT, 'dist/.setup');
/** The build writes this file last, so an interrupted build does not count as current. */
const LAST_OUTPUT = join(ROOT, 'dist/oxide-kv.html');
const SOURCE_FOLDERS = ['src', 'workers', 'bin'];
const BUILD_SETTINGS = ['package.json', 'package-lock.json', 'tsconfig.json', 'rolldown.config.mjs'];

function readManifest(folder) {
  const path = join(ROOT, folder, 'package.json');
  return existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : {};
}

/** npm writes its hidden lock file when an installation is complete. All versions in package.json are exact. */
function isInstalled() {
  const { dependencies, devDependencies } = readManifest('.');
  return (
    existsSync(join(ROOT, 'node_modules/.package-lock.json')) &&
    Object.entries({ ...dependencies, ...devDependencies }).every(
      ([name, version]) => readManifest(join('node_modules', name)).version === version,
    )
  );
}

function isBuilt() {
  if (!existsSync(LAST_OUTPUT)) return false;
  const builtMs = statSync(LAST_OUTPUT).mtimeMs;
  const sources = SOURCE_FOLDERS.flatMap((folder) =>
    readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' }).map((name) => join(folder, name)),
  );
  // Some editors leave dangling symbolic links as lock files.
  return [...sources, ...BUILD_SETTINGS].every(
    (path) => (statSync(join(ROOT, path), { throwIfNoEntry: false })?.mtimeMs ?? 0) <= builtMs,
  );
}

function isRunning(pid) {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}

/** Waits until no other process sets up this clone. Each adds its file before it looks for others, so two never both proceed. */
async function acquireLock() {
  for (let attempt = 0; ; attempt++) {
    mkdirSync(LOCKS, { recursive: true });
    writeFileSync(join(LOCKS, `${process.pid}`), '');
    const owner = readdirSync(LOCKS).find((name) => name !== `${process.pid}` && isRunning(Number(name)));
    if (owner === undefined) return;
    rmSync(join(LOCKS, `${process.pid}`), { force: true });
    if (attempt === 2) process.stderr.write(`Waiting for process ${owner}. If it is not a setup, delete ${LOCKS}\n`);
    await sleep(100 + 200 * Math.random());
  }
}

/** Runs a command, and exits if it fails. Standard input and output are left to the program that follows. */
async function run(activity, command) {
  process.stderr.write(`${activity}...\n`);
  // On Windows npm is a batch file, which only a shell can start.
  const child = spawn(command, { cwd: ROOT, shell: true, stdio: ['ignore', 2, 2] });
  // The command shares the lock, because it goes on if only this process is killed.
  writeFileSync(join(LOCKS, `${child.pid}`), '');
  const [status] = await once(child, 'exit');
  if (status === 0) return;
  process.stderr.write(
    `${activity} failed on Node.js ${process.version}. To try again, run this in ${ROOT}: ${command}\n`,
  );
  process.exit(status ?? 1);
}

const needsBuild = () => !process.argv.includes('--install-only') && !isBuilt();
if (!isInstalled() || needsBuild()) {
  await acquireLock();
  // No dependency needs its install script. The last two options undo those of an outer `npm install -g` or `npm pack --dry-run`.
  const options = '--include=dev --ignore-scripts --no-audit --no-fund --no-global --no-dry-run';
  if (!isInstalled()) await run('Installing the dependencies of Oxide-KV', `npm ci ${options}`);
  if (needsBuild()) await run('Building Oxide-KV', 'npm run --silent build');
  for (const name of readdirSync(LOCKS))
    if (name === `${process.pid}` || !isRunning(Number(name))) rmSync(join(LOCKS, name), { force: true });
}
