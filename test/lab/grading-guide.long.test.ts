/** Runs the guide's script for grading a class from its text. It demands only the first stages, to save time. */

import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, symlinkSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { readSkeleton } from '../../src/lab/skeleton.ts';
import { defined } from '../../src/lib/assert.ts';
import { BIN } from '../cli/processes.ts';
import { findCodeBlocks } from '../support/readme.ts';
import { requirePrograms } from '../support/requirements.ts';
import { type Edit, createOutboxEdits, readSource } from './fixtures.ts';
import { createNodeSource, writeFiles } from './student-files.ts';

const SCRIPT = findCodeBlocks('grade').join('').replace('npx --no -- oxide-kv', `'${process.execPath}' '${BIN}'`);

/** The first timeout of this node is so short that the adversary cannot drive it in stage 2. */
const UNTESTED_EDITS: readonly Edit[] = [
  ...createOutboxEdits(20),
  ['150 + 150 * this.io.random()', '(this.currentTerm === 0 ? 0.03 : 1) * (150 + 150 * this.io.random())'],
];

/** Returns an environment whose PATH has only the programs that the script itself calls. */
function createEnvWithoutPython(folder: string): NodeJS.ProcessEnv {
  const programFolder = join(folder, 'bin');
  mkdirSync(programFolder);
  for (const name of ['sh', 'mkdir', 'basename', 'grep']) {
    const paths = (process.env['PATH'] ?? '').split(delimiter).map((each) => join(each, name));
    symlinkSync(
      defined(
        paths.find((path) => existsSync(path)),
        name,
      ),
      join(programFolder, name),
    );
  }
  return { ...process.env, PATH: programFolder };
}

/** Returns the folder that has the script and these files of students. */
function writeClass(files: Readonly<Record<string, string>>): string {
  const submissions = Object.entries(files).map(([path, text]) => [`submissions/${path}`, text]);
  return dirname(writeFiles({ 'grade.sh': SCRIPT, ...Object.fromEntries(submissions) }));
}

/** Returns the cells of the table that the script prints. */
async function grade(folder: string, args: string, env = process.env): Promise<readonly (readonly string[])[]> {
  const { stdout, stderr } = await promisify(execFile)('sh', ['grade.sh', ...args.split(' ')], { cwd: folder, env });
  expect(stderr).toBe('');
  const lines = stdout.trimEnd().split('\n');
  return lines.map((line) => line.trimEnd().split(/ {2,}/));
}

test('a class gets one table, with a column for each seed', requirePrograms('sh'), async () => {
  // The first failure writes raft.failure.html, which the check with the second seed must not take for a node.
  const folder = writeClass({
    'anna van Berg/raft.ts': readSource({ name: '' }),
    'ben/raft.ts': createNodeSource("this.role = 'leader';"),
  });
  expect(await grade(folder, '1 5 6')).toEqual([
    ['student', 'seed 5', 'seed 6'],
    ['anna van Berg', 'passed', 'passed'],
    ['ben', 'failed (0 of 1)', 'failed (0 of 1)'],
  ]);
  expect(existsSync(join(folder, 'submissions/ben/raft.failure.html'))).toBe(true);
  expect(readFileSync(join(folder, 'reports/anna van Berg-6.txt'), 'utf8')).toContain('Stage 1, election: passed');
});

test('a node that fails differs from one that could not be checked', requirePrograms('sh'), async () => {
  const folder = writeClass({
    'hangs/raft.ts': createNodeSource('while (true);'),
    'invalid/raft.js': 'export default class {',
    'missing/notes.txt': '',
    'python/raft.py': readSkeleton('python'),
    'several/raft.ts': '',
    'several/raft.go': '',
    'untested/raft.ts': readSource({ name: '', edits: UNTESTED_EDITS }),
  });
  expect(await grade(folder, '2 5', createEnvWithoutPython(folder))).toEqual([
    ['student', 'seed 5'],
    ['hangs', 'failed (0 of 2)'],
    ['invalid', 'failed (0 of 2)'],
    ['missing', 'not checked (64)'],
    ['python', 'not checked (69)'],
    ['several', 'not checked (64)'],
    ['untested', 'not checked (1)'],
  ]);
});

test('nodes in Python and Go are graded too', requirePrograms('sh', 'python3', 'go'), async () => {
  const folder = writeClass({ 'in go/raft.go': readSkeleton('go'), 'in python/raft.py': readSkeleton('python') });
  expect((await grade(folder, '1 5')).slice(1)).toEqual([
    ['in go', 'failed (0 of 1)'],
    ['in python', 'failed (0 of 1)'],
  ]);
  for (const name of ['in go', 'in python']) {
    expect(readFileSync(join(folder, `reports/${name}-5.txt`), 'utf8')).toContain('✗ Stage 1');
  }
});
