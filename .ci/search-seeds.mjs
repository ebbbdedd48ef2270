/**
 * Implements `npm run test:search`, which runs the long test files that import test/support/seed.ts with a fresh seed,
 * or with the one in `OXIDE_KV_SEED`. Its arguments go to Vitest.
 */
import { spawnSync } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';

function listSeededFiles() {
  return readdirSync('test', { recursive: true })
    .filter((path) => /\.long\.test\.tsx?$/.test(path))
    .map((path) => join('test', path))
    .filter((path) => readFileSync(path, 'utf8').includes("/support/seed.ts'"));
}

const files = listSeededFiles();
if (files.length === 0) throw new Error('No long test file imports test/support/seed.ts');

// The seed comes first, so that it is known even if the run hangs and is killed.
const seed = process.env.OXIDE_KV_SEED || String(randomInt(2 ** 31));
const scaleSetting = process.env.EVERYTHING === '1' ? 'EVERYTHING=1 ' : '';
const advice = `To repeat a failure: ${scaleSetting}OXIDE_KV_SEED=${seed} npm run test:long -- FILE`;
console.log(`Searching with seed ${seed} in ${files.length} files. ${advice}`);

const { status, error } = spawnSync('npm', ['run', '--silent', 'test:long', '--', ...files, ...process.argv.slice(2)], {
  stdio: 'inherit',
  env: { ...process.env, OXIDE_KV_SEED: seed },
});
if (error !== undefined) throw error;

console.log(status === 0 ? `No test failed with seed ${seed}.` : `The run with seed ${seed} failed. ${advice}`);
process.exitCode = status ?? 1;
