/**
 * Prepares a clone for `npm start` and `npm test`: installs the dependencies unless they are installed, and with `--build`
 * also builds unless the build is current. This file is plain JavaScript, because it runs before there is a compiler.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** The build writes this file last, so an interrupted build does not count as current. */
const LAST_OUTPUT = 'dist/oxide-kv.html';
const SOURCE_FOLDERS = ['src', 'workers', 'bin'];
const BUILD_SETTINGS = ['package.json', 'package-lock.json', 'tsconfig.json', 'rolldown.config.mjs'];

function readManifest(folder) {
  const path = join(folder, 'package.json');
  return existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : {};
}

/** npm writes its hidden lock file when an installation is complete. All versions in package.json are exact. */
function isInstalled() {
  const { dependencies, devDependencies } = readManifest('.');
  return (
    existsSync('node_modules/.package-lock.json') &&
    Object.entries({ ...dependencies, ...devDependencies }).every(
      ([name, version]) => readManifest(join('node_modules', name)).version === version,
    )
  );
}

function isBuilt() {
  if (!existsSync(LAST_OUTPUT)) return false;
  const builtMs = statSync(LAST_OUTPUT).mtimeMs;
  const sources = SOURCE_FOLDERS.flatMap((folder) =>
    readdirSync(folder, { recursive: true, encoding: 'utf8' }).map((name) => join(folder, name)),
  );
  // Some editors leave dangling symbolic links as lock files.
  return [...sources, ...BUILD_SETTINGS].every(
    (path) => (statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0) <= builtMs,
  );
}

/** Runs a command, and exits if it fails. Standard input and output are left to the program that follows. */
function run(activity, command) {
  process.stderr.write(`${activity}...\n`);
  // On Windows npm is a batch file, which only a shell can start.
  const { status } = spawnSync(command, { shell: true, stdio: ['ignore', 2, 2] });
  if (status === 0) return;
  process.stderr.write(`${activity} failed. To try again, run: ${command}\n`);
  process.exit(status ?? 1);
}

process.chdir(fileURLToPath(new URL('..', import.meta.url)));
// No dependency needs its install script, and our own `prepare` would build a second time.
if (!isInstalled()) run('Installing', 'npm ci --include=dev --ignore-scripts --no-audit --no-fund');
if (process.argv.includes('--build') && !isBuilt()) run('Building', 'npm run --silent build');
