/** Finds the nodes in folders as students hand them in. */

import { mkdirSync, symlinkSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { expect, test } from 'vitest';
import { findSubmissions } from '../../../src/lab/grade/submissions.ts';
import { requireLinux } from '../../support/requirements.ts';
import { writeFiles } from '../student-files.ts';

function writeClass(paths: readonly string[]): string {
  return dirname(writeFiles(Object.fromEntries(['.DS_Store', ...paths].map((path) => [path, '']))));
}

/** Returns the node's file or the problem of each student. */
function listNodes(folder: string): readonly string[] {
  return findSubmissions(folder).submissions.map((each) =>
    'path' in each ? relative(each.folder, each.path) : each.problem,
  );
}

test.for<[readonly string[], string]>([
  [['raft.py', 'old/raft.py', 'a/raft.ts'], 'raft.py'],
  [['lab 1/Raft.TS', 'lab 1/lab 1/Raft.TS', '__MACOSX/raft.ts', 'lab 1/._Raft.TS'], 'lab 1/Raft.TS'],
  [['a/b/raft.go', 'vendor/raft.go', 'node_modules/raft.js', '.history/raft.go', 'venv/raft.py'], 'a/b/raft.go'],
  [['raft.ts', 'raft.ts~', 'raft.ts.bak', '#raft.ts#', 'raft.d.ts', 'raft.failure.html', 'raft.zip'], 'raft.ts'],
  [['raft.js/raft.mjs'], 'raft.js/raft.mjs'],
  [['raft.ts', 'raft.go', 'old/raft.py'], 'several nodes: raft.go, raft.ts'],
  [['a/raft.ts', 'b/raft.ts'], 'several nodes: a/raft.ts, b/raft.ts'],
  [['lab.zip', 'lab/node.ts', '.git/HEAD'], 'no raft.ts, .js, .py or .go, only lab.zip, lab/node.ts'],
  [['1', '2', '3', '4', '5', '6', '10'], 'no raft.ts, .js, .py or .go, only 1, 2, 3, 4, 5 and 2 more'],
  [['.DS_Store'], 'no files'],
])('%j has the node or the problem: %s', ([paths, expected]) => {
  expect(listNodes(writeClass(paths.map((path) => `anna/${path}`)))).toEqual([expected]);
});

test('only folders are students, in the order of a class list', () => {
  const folder = writeClass(['s10/a', 's9/a', 'Ben/a', 'Änna/a', 'chen.zip', '__MACOSX/Ben/a', '.git/HEAD']);
  const { submissions, looseFiles } = findSubmissions(folder);
  expect(submissions.map(({ student }) => student)).toEqual(['Änna', 'Ben', 's9', 's10']);
  expect(looseFiles).toEqual(['chen.zip']);
});

test("a student's folder may be a link, but no link within it is followed", () => {
  const folder = writeClass(['anna/raft.ts', 'ben/notes.txt']);
  symlinkSync('anna', join(folder, 'chen'));
  symlinkSync('../anna', join(folder, 'ben/lab'));
  symlinkSync('raft.ts', join(folder, 'ben/raft.ts'));
  symlinkSync('..', join(folder, 'up'));
  const problem = 'no raft.ts, .js, .py or .go, only lab (a link), notes.txt, raft.ts (a link)';
  expect(listNodes(folder)).toEqual(['raft.ts', problem, 'raft.ts']);
  expect(findSubmissions(folder).looseFiles).toEqual(['up']);
});

test('a name from an archive that is not in UTF-8 is named as the problem', requireLinux(), () => {
  const folder = writeClass([]);
  mkdirSync(Buffer.concat([Buffer.from(`${folder}/`), Buffer.from('Müller', 'latin1')]));
  expect(listNodes(folder)).toEqual([expect.stringContaining('not in UTF-8')]);
});
