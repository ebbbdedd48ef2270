/** Grades small classes with the built command. It demands only stage 1, to save time. */

import { existsSync, mkdirSync, readFileSync, readdirSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { readSkeleton } from '../../../src/lab/skeleton.ts';
import { at } from '../../../src/lib/assert.ts';
import { sanitize } from '../../../src/lib/text.ts';
import { readSource } from '../../lab/fixtures.ts';
import { createNodeSource, writeFiles } from '../../lab/student-files.ts';
import { findCodeBlocks } from '../../support/readme.ts';
import { requirePrograms } from '../../support/requirements.ts';
import { runInProcess } from '../fake-context.ts';
import { CliProcess } from '../processes.ts';

const CORRECT_NODE = readSource({ name: '' });
const WRONG_NODE = createNodeSource("this.role = 'leader';");
/** The lab cannot count the iterations within a built-in function, so only its clock ends this node. */
const HANGING_NODE = createNodeSource("/(a+)+$/.test('a'.repeat(60) + 'b');");
const ONE_CHECK = ['--stage', '1', '--seed', '5'];

/** Returns a folder that has these files in `submissions`. */
function writeClass(files: Readonly<Record<string, string>>): string {
  const submissions = Object.entries(files).map(([path, text]) => [`submissions/${path}`, text]);
  return dirname(writeFiles({ 'package.json': '{}', ...Object.fromEntries(submissions) }));
}

function start(cwd: string, args: readonly string[], env: Record<string, string> = {}): CliProcess {
  const cli = new CliProcess(args, { cwd, env });
  onTestFinished(async () => void (await cli.stop()));
  return cli;
}

/** Returns the result and the cause of each student. */
async function grade(cwd: string, args: readonly string[], env?: Record<string, string>): Promise<unknown> {
  const { exitStatus, out } = await start(cwd, ['lab', 'grade', ...args, ...ONE_CHECK, '--json'], env).finished;
  expect(exitStatus, out).toBe(0);
  const students: { student: string; result: string; cause: string }[] = JSON.parse(out).students;
  return Object.fromEntries(students.map(({ student, result, cause }) => [student, `${result}: ${cause}`]));
}

const listFiles = (folder: string): readonly string[] => readdirSync(folder, { recursive: true, encoding: 'utf8' });

/** Returns the arguments of one of the guide's commands, without the redirection of its output. */
function readRecipe(position: number): readonly string[] {
  return at(findCodeBlocks('grade'), position).replace(/ >.*/, '').trim().split(' ').slice(2);
}

test("the guide's command prints a row and writes a report for each student, with three new seeds", async () => {
  const cwd = writeClass({
    'Anna Berg/lab 1/Raft.TS': CORRECT_NODE,
    'ben/raft.ts': WRONG_NODE,
    'chen/raft.ts': "import './journal.ts';",
    'dana/notes.txt': '',
    'emil.zip': '',
  });
  const filesBefore = listFiles(join(cwd, 'submissions'));
  const { exitStatus, out, err } = await start(cwd, [...readRecipe(0), '--stage', '1']).finished;
  expect(exitStatus).toBe(0);
  expect(out.split('\n')).toEqual([
    'student    result         stages  cause',
    'Anna Berg  passed         1 of 1',
    expect.stringMatching(/^ben {8}failed {9}0 of 1 {2}stage 1: violates "/),
    "chen       does not load  0 of 1  raft.ts:1: There is no file './journal.ts'.",
    'dana       not checked    0 of 1  no raft.ts, .js, .py or .go, only notes.txt',
    '',
  ]);
  expect(err).toMatch(/^Grading 4 students with --stage 1( --seed \d+){3}\n.*emil\.zip\n.*dana.*notes\.txt\n/);
  expect(listFiles(join(cwd, 'submissions'))).toEqual(filesBefore);
  expect(readFileSync(join(cwd, 'reports/Anna Berg.txt'), 'utf8').match(/^✓ Stage 1/gm)).toHaveLength(3);

  const report = readFileSync(join(cwd, 'reports/ben.txt'), 'utf8');
  const [, command = '', failure = ''] = /^ {2}oxide-kv (.*)\n\n(✗[^]*)/m.exec(report) ?? [];
  const repeated = await start(cwd, command.split(' ')).finished;
  expect(repeated.exitStatus).toBe(1);
  expect(repeated.out.slice(0, failure.length)).toBe(failure);
});

test("the guide's CSV demands four stages, and keeps all that students write as text", async () => {
  const thrower = createNodeSource("console.log('\\x1b[2J'); throw new Error('\\x1b]0;a\\x07\\n');");
  const cwd = writeClass({ '=1+1/raft.ts': thrower, 'a\n\u001b[2J\u202e/\u001b[1m': '', 'A\r\u001b[2J\u202e/b': '' });
  const { out, err } = await start(cwd, readRecipe(1)).finished;
  expect(out).toMatch(/^\ufeffstudent,result,stages,cause\n'=1\+1,failed,0,/);
  expect(out.trimEnd().split('\n')).toHaveLength(4);
  expect(err).toContain('--stage 4');

  const names = listFiles(join(cwd, 'reports')).toSorted();
  expect(names).toEqual(['=1+1.txt', 'A__[2J_ (2).txt', 'a__[2J_.txt']);
  const reports = names.map((name) => readFileSync(join(cwd, 'reports', name), 'utf8'));
  for (const line of [out.slice(1), err, ...reports].join('').split('\n')) expect(line).toBe(sanitize(line));
});

test("what the lab could not check is no student's failure", async () => {
  const cwd = writeClass({
    'copies/raft.ts': "export { default } from '../wrong/raft.ts';",
    'far/raft.ts': "import '/elsewhere/log.ts';",
    'exits/raft.ts': createNodeSource('process.exit(0);'),
    'hangs/raft.ts': HANGING_NODE,
    'invalid/raft.js': 'export default class {',
    'links/notes.txt': '',
    'package/raft.ts': "import 'colours';",
    'python/raft.py': readSkeleton('python'),
    'unreadable/raft.ts': "import './loop.ts';",
    'wrong/raft.ts': WRONG_NODE,
  });
  symlinkSync('../wrong/raft.ts', join(cwd, 'submissions/links/raft.ts'));
  symlinkSync('loop.ts', join(cwd, 'submissions/unreadable/loop.ts'));
  expect(await grade(cwd, ['submissions'], { PATH: cwd })).toEqual({
    copies: 'not checked: uses a file outside its folder: ../wrong/raft.ts',
    exits: expect.stringMatching(/^failed: .*process/),
    far: expect.stringMatching(/^not checked: uses a file outside its folder: .*elsewhere/),
    hangs: expect.stringMatching(/^failed: .*has not finished one event/),
    invalid: expect.stringMatching(/^does not load: raft\.js:1/),
    links: 'not checked: uses a file outside its folder: ../wrong/raft.ts',
    package: expect.stringMatching(/^does not load: .*colours/),
    python: expect.stringMatching(/^not checked: Install Python/),
    unreadable: expect.stringMatching(/^not checked: .*Cannot read/),
    wrong: expect.stringMatching(/^failed: stage 1/),
  });
});

test('nodes in Python and Go are graded too', requirePrograms('python3', 'go'), async () => {
  const cwd = writeClass({
    'go/Raft.go': readSkeleton('go'),
    'newer go/raft.go': 'package raft\nfunc (',
    'newer go/go.mod': 'module raft\ngo 1.100',
    'python/util.py': '',
    'python/Raft.py': `import util\n${readSkeleton('python')}`,
    'python copies/raft.py': 'import sys; sys.path.append("submissions/python"); from Raft import Raft',
    'python package/raft.py': 'import colours',
  });
  const filesBefore = listFiles(join(cwd, 'submissions'));
  expect(await grade(cwd, ['submissions'])).toEqual({
    go: 'failed: stage 1: violates "A leader is elected"',
    'newer go': expect.stringMatching(/^not checked: go\.mod asks for Go 1\.100/),
    python: 'failed: stage 1: violates "A leader is elected"',
    'python copies': 'not checked: uses a file outside its folder: ../python/Raft.py',
    'python package': 'does not load: raft.py:1: The lab cannot import colours.',
  });
  expect(listFiles(join(cwd, 'submissions'))).toEqual(filesBefore);
});

test('no later run takes a folder of reports for a student', async () => {
  const cwd = join(writeClass({ 'anna/notes.txt': '' }), 'submissions');
  mkdirSync(join(cwd, 'empty'));
  for (const args of [
    ['--reports', 'empty'],
    [],
    [],
    ['--reports', 'out/week 1'],
    ['--reports', 'out/week 2'],
    ['--reports', '..'],
  ]) {
    expect(await grade(cwd, ['.', ...args])).toEqual({ anna: expect.any(String) });
  }
  expect(existsSync(join(cwd, 'out/week 2/anna.txt'))).toBe(true);
});

test.for([
  [['submissions', '--reports', 'submissions/anna/out'], 'student "anna"'],
  [['submissions', '--reports', 'submissions/empty/out'], 'student "empty"'],
  [['submissions', '--reports', 'link'], 'student "anna"'],
  [['submissions', '--reports', 'submissions/reports'], 'student "reports"'],
  [['submissions', '--reports', 'package.json'], 'Cannot write reports'],
  [['submissions', '--csv', '--json'], 'different output'],
  [['submissions/anna'], "no student's folder, only notes.txt"],
  [['package.json'], 'is no folder'],
] as const)('lab grade %j is refused, and writes nothing', async ([args, message]) => {
  const cwd = writeClass({ 'anna/notes.txt': '', 'reports/raft.ts': '' });
  mkdirSync(join(cwd, 'submissions/empty'));
  symlinkSync('submissions/anna', join(cwd, 'link'));
  const filesBefore = listFiles(cwd);
  const { exitStatus, out, err } = await start(cwd, ['lab', 'grade', ...args]).finished;
  expect({ exitStatus, text: out + err }).toEqual({ exitStatus: 64, text: expect.stringContaining(message) });
  expect(listFiles(cwd)).toEqual(filesBefore);
});

test('a report that cannot be written costs no row', async () => {
  const cwd = writeClass({ 'anna/notes.txt': '', 'ben/notes.txt': '' });
  mkdirSync(join(cwd, 'reports/anna.txt'), { recursive: true });
  const { exitStatus, out } = await start(cwd, ['lab', 'grade', 'submissions', '--json']).finished;
  expect(exitStatus).toBe(1);
  expect(JSON.parse(out)).toMatchObject({ ok: false, students: [{ report: null }, { report: 'reports/ben.txt' }] });
});

test.for(['--csv', '--json'])('after Ctrl-C, %s has the finished rows', async (option) => {
  const cwd = writeClass({ 'anna/raft.ts': WRONG_NODE, 'ben/raft.ts': HANGING_NODE });
  const cli = start(cwd, ['lab', 'grade', 'submissions', ...ONE_CHECK, option]);
  await expect.poll(() => cli.err).toContain('Student 2 of 2');
  const { exitStatus, out, err } = await cli.stop('SIGINT');
  expect(exitStatus).toBe(130);
  expect(out).toMatch(/anna.*failed/);
  expect(out).not.toContain('ben');
  expect(err).toContain('Stopped after 1 of 2 students');
  expect(listFiles(join(cwd, 'reports'))).toEqual(['anna.txt']);
});

test('a terminal shows the student and the time that is left', async () => {
  const cwd = writeClass({ 'anna/raft.ts': CORRECT_NODE });
  const args = [join(cwd, 'submissions'), '--reports', join(cwd, 'reports'), '--stage', '1'];
  const { err } = await runInProcess(['lab', 'grade', ...args], { isTty: true });
  expect(err).toMatch(/\rStudent 1 of 1, about \d+ \w+ left: anna/);
});
