/**
 * Implements `npm run test:search`, which runs the test files that have a seed or a full scale (`EVERYTHING=1`). The seed
 * is a fresh one, or the one in `OXIDE_KV_SEED`. The arguments go to Vitest.
 */
import { spawnSync } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';

// At its full scale, student-check takes hours.
const files = readdirSync('test', { recursive: true })
  .filter((path) => /\.test\.tsx?$/.test(path) && !path.includes('student-check'))
  .map((path) => join('test', path))
  .filter((path) => /\/support\/(?:seed|iterations)\.ts'|'EVERYTHING'/.test(readFileSync(path, 'utf8')));
if (files.length === 0) throw new Error('No test file has a seed or a full scale');

// The seed comes first, so that it is known even if the run hangs and is killed.
const seed = process.env.OXIDE_KV_SEED || String(randomInt(2 ** 31));
const scaleSetting = process.env.EVERYTHING === '1' ? 'EVERYTHING=1 ' : '';
const advice = `To repeat a failure: ${scaleSetting}OXIDE_KV_SEED=${seed} npx vitest run FILE`;
console.log(`Searching with seed ${seed} in ${files.length} files. ${advice}`);

const { status, error } = spawnSync('npx', ['vitest', 'run', ...files, ...process.argv.slice(2)], {
  stdio: 'inherit',
  env: { ...process.env, OXIDE_KV_SEED: seed },
});
if (error !== undefined) throw error;

console.log(status === 0 ? `No test failed with seed ${seed}.` : `The run with seed ${seed} failed. ${advice}`);
process.exitCode = status ?? 1;
