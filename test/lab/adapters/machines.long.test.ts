/** A node in Python or Go gets the same verdict on every machine, or a report that names what differs. */

import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { runLab } from '../../../src/lab/run-lab.ts';
import { readSkeleton } from '../../../src/lab/skeleton.ts';
import { runInProcess } from '../../cli/fake-context.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { writeFiles } from '../student-files.ts';
import { findCodeError } from '../verdicts.ts';
import { NEEDS_LANGUAGES } from './nodes.ts';

const PYTHON = readSkeleton('python');
const GO = readSkeleton('go');
/** A skeleton that loads gets as far as this. */
const NO_LEADER = { outcome: { failure: { property: 'A leader is elected' } } };

const check = (files: Readonly<Record<string, string>>) => runLab(writeFiles(files), { seed: 1, lastStage: 1 });
const readOutput = (program: string, ...args: string[]): string =>
  execFileSync(program, args, { encoding: 'utf8' }).trim();
const readGoVersion = (): string => readOutput('go', 'env', 'GOVERSION').replace(/go([\d.]+).*/, 'Go $1');
const addGoImport = (path: string): string => GO.replace('package raft', `package raft\nimport _ "${path}"`);

function setEnv(name: string, value: string): void {
  vi.stubEnv(name, value);
  onTestFinished(() => void vi.unstubAllEnvs());
}

describe('a node in Go', NEEDS_LANGUAGES, () => {
  const BROKEN_SOURCES = [
    ['a syntax error', `${GO}\nfunc (`],
    ['a compile error', `${GO}\nfunc f() { missing() }`],
    ['an unknown package of the standard library', addGoImport('future')],
    ['another signature', GO.replace('OnTimer(name string)', 'OnTimer(name int)')],
  ] as const;

  test.for(BROKEN_SOURCES)('with %s is told the version', async ([, source]) => {
    const error = findCodeError(await check({ 'raft.go': source, 'go.mod': 'module raft\n\ngo 1.19.99\n' }));
    expect(error).toMatchObject({ message: expect.stringContaining(readGoVersion()), isLoadFailure: true });
  });

  test.for(BROKEN_SOURCES)('with %s gets no verdict if go.mod asks for a newer version', async ([, source]) => {
    const path = writeFiles({ 'raft/raft.go': source, 'go.mod': 'module raft\r\n\r\ngo 1.100.2\r\n' });
    const { code, out } = await runInProcess(['lab', path]);
    expect(code).toBe(69);
    for (const text of ['Go 1.100', readGoVersion()]) expect(out).toContain(text);
  });

  test('gets its verdict in spite of a newer go.mod, if it compiles or breaks a convention', async () => {
    const goMod = { 'go.mod': 'module raft\ngo 1.100\n' };
    expect(await check({ 'raft.go': GO, ...goMod })).toMatchObject(NO_LEADER);
    expect(findCodeError(await check({ 'raft.go': `${GO}\nvar shared int`, ...goMod }))?.kind).toBe('convention');
  });

  test.for([
    ['raft', 'raft/config'],
    ['example.com/raft', 'example.com/raft/config'],
    ['raft', './config'],
    ['raft', 'example.com/colours'],
  ] as const)('of the module %s that imports %s is told where its files belong', async ([name, path]) => {
    const result = await check({ 'raft.go': addGoImport(path), 'go.mod': `module ${name}\ngo 1.100\n` });
    expect(findCodeError(result)).toMatchObject({
      kind: 'convention',
      message: `The lab cannot import ${path}.`,
      remedy: expect.stringContaining('beside raft.go'),
      isLoadFailure: true,
    });
  });
});

describe('a node in Python', NEEDS_LANGUAGES, () => {
  const REFUSAL = {
    kind: 'convention',
    message: expect.stringContaining('cannot import colours'),
    remedy: expect.stringContaining('no packages'),
    location: { source: 'import colours' },
    isLoadFailure: true,
  };

  test.for([
    'def (',
    'from typing import FromTheFuture',
    'import future',
    'def f(a: Later): pass\nLater',
    'int.future',
  ])('is told the version: %s', async (line) => {
    const error = findCodeError(await check({ 'raft.py': `${line}\n${PYTHON}` }));
    expect(`${error?.message} ${error?.remedy}`).toContain(readOutput('python3', '--version'));
    expect(error?.isLoadFailure).toBe(true);
  });

  test('does not choose its Python by a file in its folder', async () => {
    const python = readOutput('python3', '-c', 'import sys; print(sys.executable)');
    const folder = temporaryDirectory();
    // This is how a manager of versions behaves if the file names one that is not installed.
    const launcher = `#!/bin/sh\n[ -e .python-version ] && exit 1\nexec '${python}' "$@"\n`;
    for (const name of ['python3', 'python']) writeFileSync(join(folder, name), launcher, { mode: 0o755 });
    setEnv('PATH', `${folder}${delimiter}${process.env['PATH']}`);
    expect(await check({ 'raft.py': PYTHON, '.python-version': '3.99' })).toMatchObject(NO_LEADER);
  });

  test('cannot import an installed package', async () => {
    const home = temporaryDirectory();
    readOutput('python3', '-m', 'venv', '--without-pip', home);
    const folder = readOutput(join(home, 'bin/python3'), '-c', 'import site; print(site.getsitepackages()[0])');
    writeFileSync(join(folder, 'colours.py'), '');
    setEnv('PATH', `${join(home, 'bin')}${delimiter}${process.env['PATH']}`);
    expect(findCodeError(await check({ 'raft.py': `import colours\n${PYTHON}` }))).toMatchObject(REFUSAL);
  });

  test('cannot import a package through PYTHONPATH', async () => {
    setEnv('PYTHONPATH', dirname(writeFiles({ 'colours.py': '' })));
    expect(findCodeError(await check({ 'raft.py': `import colours\n${PYTHON}` }))).toMatchObject(REFUSAL);
  });

  test('cannot import a package through sys.path', async () => {
    const path = writeFiles({ 'colours.py': '' });
    const source = `import sys\nsys.path.append(${JSON.stringify(dirname(path))})\nimport colours\n${PYTHON}`;
    expect(findCodeError(await check({ 'raft.py': source }))).toMatchObject({ ...REFUSAL, refusedPath: path });
  });

  test.for([
    ['PYTHONSAFEPATH', 'exit(3)', 'SystemExit: 3'],
    ['PYTHONSAFEPATH', 'quit(3)', 'SystemExit: 3'],
    ['PYTHONOPTIMIZE', 'assert False, "no"', 'AssertionError: no'],
  ] as const)('runs as always with %s: %s', async ([name, line, message]) => {
    setEnv(name, '1');
    const result = await check({ 'raft.py': `import util\n${PYTHON}`, 'util.py': line });
    expect(findCodeError(result)).toMatchObject({ kind: 'exception', message });
  });
});

test.for([
  ['RAFT.PY', `${PYTHON}\nundefined()`],
  ['RAFT.GO', `${GO}\nfunc f() { undefined() }`],
] as const)('the lab takes %s, and names its lines', NEEDS_LANGUAGES, async ([file, source]) => {
  const location = { file, source: expect.stringContaining('undefined()') };
  expect(findCodeError(await check({ [file]: source }))).toMatchObject({ location });
});
