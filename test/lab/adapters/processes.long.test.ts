/** Tests the processes around a node in Python or Go: their isolation, their exchange, and that none is left behind. */

import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { ChildProgram } from '../../../src/lab/adapters/child-program.ts';
import { compile } from '../../../src/lab/adapters/compile.ts';
import { runLab } from '../../../src/lab/run-lab.ts';
import { readSkeleton } from '../../../src/lab/skeleton.ts';
import { probeMount, requireKernel, requireLinux } from '../../support/requirements.ts';
import { sampleRows } from '../../support/tags.ts';
import { WatchedCluster } from '../live/runs.ts';
import { writeFiles } from '../student-files.ts';
import { findCodeError } from '../verdicts.ts';
import { ADAPTED_LANGUAGES, writeNode } from './nodes.ts';

const ROOT = fileURLToPath(new URL('../../..', import.meta.url));
const WAIT = { timeout: 200_000, interval: 100 };
const START = { kind: 'start', peers: [3], savedState: undefined } as const;

function createFolder(parent: string, name: string): string {
  const folder = join(parent, name);
  mkdirSync(folder);
  return folder;
}

function stubEnv(name: string, value: string): void {
  vi.stubEnv(name, value);
  onTestFinished(() => void vi.unstubAllEnvs());
}

function listProcesses(text: string): readonly string[] {
  const lines = execFileSync('ps', ['-eww', '-o', 'pid,args'], { encoding: 'utf8' }).split('\n');
  return lines.filter((line) => line.includes(text));
}

async function startProgram(path: string): Promise<ChildProgram> {
  const compilation = await compile(path, createFolder(dirname(path), 'build'));
  const build = 'build' in compilation ? compilation.build : expect.unreachable(compilation.error.message);
  return new ChildProgram(build, { onSpawn: (pid) => onTestFinished(() => void process.kill(pid)) });
}

/** Starts the command, whose temporary files go into a folder of their own. */
function startLab(path: string, args: readonly string[], env: NodeJS.ProcessEnv = {}) {
  const temporaryFolder = createFolder(dirname(path), 'temporary');
  const child = spawn(process.execPath, [join(ROOT, 'dist/bin/oxide-kv.js'), 'lab', ...args, path], {
    env: { ...process.env, TMPDIR: temporaryFolder, ...env },
    stdio: 'ignore',
  });
  onTestFinished(() => void child.kill('SIGKILL'));
  return { child, temporaryFolder };
}

describe('a node behind an adapter', { ...requireLinux('python3', 'go', 'gofmt', 'ps'), timeout: 300_000 }, () => {
  test.for([
    ['class Counter:\n    count = 0', 'Counter.count += 1; count = Counter.count'],
    ['items = {"a": []}', 'items["a"].append(0); count = len(items["a"])'],
    ['def add(items=[]):\n    items.append(0)\n    return len(items)', 'count = add()'],
    ['import util', 'util.count += 1; count = util.count'],
    ['from parts import util', 'util.count += 1; count = util.count'],
    ['', 'import util; util.count += 1; count = util.count'],
    ['def add():\n    add.count += 1\nadd.count = 0', 'add(); count = add.count'],
    ['import itertools\nIDS = itertools.count(1)', 'count = next(IDS)'],
    ['next_id = iter(range(1, 9)).__next__', 'count = next_id()'],
    ['from array import array\ndata = array("i")', 'data.append(0); count = len(data)'],
    ['data = bytearray()', 'data.append(0); count = len(data)'],
  ])('shares no variables in Python, and loses them in a crash: %j', async ([declaration, statement]) => {
    const source = `${declaration}
class Raft:
    role, voted_for, log, commit_index = "follower", None, (), 0
    def __init__(self, io, saved):
        ${statement}
        self.current_term, self.log = count, []`;
    const path = writeFiles({ 'raft.py': source, 'util.py': 'count = 0', 'parts/util.py': 'count = 0' });
    const program = await startProgram(path);
    for (const node of [1, 2, 1]) {
      expect(program.handle(node, START, 0)).toMatchObject({ state: { currentTerm: 1 } });
    }
  });

  test('does not load a module in Python again whose variables are unchanged, although one is a stream', async () => {
    const top = 'from sys import stderr\nprint("loads", file=stderr)';
    const program = await startProgram(writeNode('python', [['import random', `import random\n${top}`]]));
    const countPrints = (): number => program.handle(1, START, 0).effects.filter(({ kind }) => kind === 'print').length;
    expect([countPrints(), countPrints()]).toEqual([1, 0]);
  });

  test('closes the log file of a module in Python that it loads again', async () => {
    const top = [
      'import logging, os, random',
      'logging.basicConfig(filename=os.devnull)',
      'assert len(os.listdir("/proc/self/fd")) < 40',
      'log, starts = logging.getLogger("a"), []',
    ].join('\n');
    const path = writeNode('python', [
      ['import random', top],
      ['self.io = io', 'self.io = io; starts.append(1)'],
    ]);
    expect((await runLab(path, { seed: 1, lastStage: 1 })).outcome).toEqual({ kind: 'passed' });
  });

  test('reads the fields in Go behind an embedded pointer, which may be nil and may be replaced', async () => {
    const body = 'r.leaderState = nil; if name != "resign" { r.leaderState = &leaderState{map[int]int{3: len(name)}} }';
    const source = readSkeleton('go')
      .replace('type Raft struct {', 'type leaderState struct{ matchIndex map[int]int }\n$&\n*leaderState')
      .replaceAll(/^\s*matchIndex\b.*/gm, '')
      .replace(/func \(r \*Raft\) OnTimer.*/, `$& ${body}`);
    const program = await startProgram(writeFiles({ 'raft.go': source }));
    const events = [START, ...['a', 'ab', 'resign'].map((name) => ({ kind: 'timer', name }) as const)];
    const results = events.map((event) => program.handle(1, event, 0));
    expect(results.map((result) => (result.kind === 'ok' ? result.state.matchIndex : result.error))).toEqual([
      undefined,
      { 3: 1 },
      { 3: 2 },
      undefined,
    ]);
  });

  test('names TMPDIR if that folder forbids programs', requireKernel(['mount', 'umount'], probeMount), async () => {
    const path = writeNode('go');
    const folder = createFolder(dirname(path), 'temporary');
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'noexec', 'tmpfs', folder]);
    onTestFinished(() => void execFileSync('umount', [folder]));
    stubEnv('TMPDIR', folder);
    const error = findCodeError(await runLab(path, { seed: 1 }));
    expect(error).toMatchObject({ kind: 'lab', remedy: expect.stringContaining('TMPDIR') });
  });

  test.for(sampleRows(ADAPTED_LANGUAGES, 2))(
    'gets the same report through the relay thread in %s',
    async (language) => {
      const path = writeNode(language, [language === 'go' ? ['r.votedFor == 0 ||', 'true ||'] : ['and is_free', '']]);
      const expected = await runLab(path, { seed: 1 });
      expect(expected.outcome.kind).toBe('failed');

      const programs = createFolder(dirname(path), 'programs');
      writeFileSync(join(programs, 'mkfifo'), '#!/bin/sh\n: > "$0.called"\nexit 1\n');
      chmodSync(join(programs, 'mkfifo'), 0o755);
      stubEnv('PATH', `${programs}${delimiter}${process.env['PATH']}`);
      expect(await runLab(path, { seed: 1 })).toEqual(expected);
      expect(readdirSync(programs)).toContain('mkfifo.called');
    },
  );

  test.for(ADAPTED_LANGUAGES)('says what to install if %s is missing', async (language) => {
    const path = writeNode(language);
    stubEnv('PATH', dirname(path));
    const error = findCodeError(await runLab(path, { seed: 1 }));
    expect(error).toMatchObject({ kind: 'lab', message: expect.stringMatching(/^Install (?:Python 3\.10|Go 1\.19) /) });
  });

  test('shows the message of an installed Go that fails', async () => {
    const path = writeNode('go');
    stubEnv('GOROOT', join(dirname(path), 'nowhere'));
    const error = findCodeError(await runLab(path, { seed: 1 }));
    expect(error).toMatchObject({ kind: 'lab', message: expect.stringMatching(/^go env has failed: .*GOROOT/) });
  });

  test.for([['GOOS=windows'], ['GOARCH=s390x'], ['GOAMD64=v4', 'GOARM64=v9.5']])(
    'builds for this machine if Go has stored %s',
    async (settings) => {
      const path = writeNode('go');
      stubEnv('GOENV', join(dirname(path), 'settings'));
      writeFileSync(join(dirname(path), 'settings'), `${settings.join('\n')}\n`);

      const compilation = await compile(path, createFolder(dirname(path), 'build'));
      const build = 'build' in compilation ? compilation.build : expect.unreachable(compilation.error.message);
      const buildSettings = execFileSync('go', ['version', '-m', build.command], { encoding: 'utf8' });
      expect(buildSettings).toContain('GOOS=linux');
      for (const setting of settings) expect(buildSettings).not.toContain(setting);
    },
  );

  test.for(ADAPTED_LANGUAGES)('runs live in %s, and restarts from the first version of its file', async (language) => {
    const path = writeNode(language);
    const temporaryFolder = createFolder(dirname(path), 'temporary');
    stubEnv('TMPDIR', temporaryFolder);
    const cluster = new WatchedCluster(path);
    onTestFinished(() => cluster.close());
    await cluster.started;
    rmSync(path);

    await cluster.recover();
    for (const id of [1, 2, 3, 4, 5]) cluster.make(`snapshot n${id}`);
    await cluster.waitUntil(({ nodes }) => nodes.every(({ snapshot }) => snapshot !== undefined));
    cluster.act('crash', 1);
    await cluster.waitUntil(({ nodes }) => nodes[0]?.status === 'crashed');
    await expect
      .poll(() => listProcesses(temporaryFolder).filter((line) => /adapter/.test(line)), WAIT)
      .toHaveLength(4);
    await cluster.recover();

    await cluster.close();
    await expect.poll(() => listProcesses(temporaryFolder), WAIT).toEqual([]);
    expect(readdirSync(temporaryFolder)).toEqual([]);
  });

  test('ends a suspended adapter with its live cluster', async () => {
    const path = writeNode('python');
    const cluster = new WatchedCluster(path);
    onTestFinished(() => cluster.close());
    await cluster.started;
    const adapters = listProcesses(path).filter((line) => line.includes('adapter.py'));
    process.kill(Number.parseInt(adapters.at(-1) ?? ''), 'SIGSTOP');

    await cluster.close();
    await expect.poll(() => listProcesses(path), WAIT).toEqual([]);
  });

  describe.for(['SIGINT', 'SIGKILL'] as const)('after %s', (signal) => {
    test.for(ADAPTED_LANGUAGES)('leaves no process of a check in %s', async (language) => {
      const { child, temporaryFolder } = startLab(writeNode(language), ['--once']);
      const isChecking = (): boolean =>
        listProcesses(temporaryFolder).some((line) => /adapter\./.test(line) && !line.includes(' -o '));
      await expect.poll(isChecking, WAIT).toBe(true);
      child.kill(signal);
      await once(child, 'close');
      if (signal === 'SIGINT') expect(readdirSync(temporaryFolder)).toEqual([]);
      await expect.poll(() => listProcesses(temporaryFolder), WAIT).toEqual([]);
    });

    test.for([['--once'], ['run']])(
      'leaves neither a compiler that never ends nor its files (lab %s)',
      async (args) => {
        const path = writeNode('go');
        const programs = createFolder(dirname(path), 'programs');
        symlinkSync(execFileSync('sh', ['-c', 'command -v tail'], { encoding: 'utf8' }).trim(), join(programs, 'tool'));
        writeFileSync(join(programs, 'go'), `#!/bin/sh\n"${programs}/tool" -f /dev/null &\nwait\n`, { mode: 0o755 });
        const { child, temporaryFolder } = startLab(path, args, { PATH: programs });
        await expect.poll(() => listProcesses(`${programs}/tool`), WAIT).toHaveLength(1);

        child.kill(signal);
        await expect.poll(() => listProcesses(dirname(path)), WAIT).toEqual([]);
        expect(readdirSync(temporaryFolder)).toEqual([]);
      },
    );
  });

  test('has Go sources that pass gofmt and go vet', () => {
    const options = { cwd: join(ROOT, 'src/lab/adapters/go'), encoding: 'utf8' } as const;
    expect(execFileSync('gofmt', ['-l', '.'], options)).toBe('');
    execFileSync('go', ['vet', './...'], options);
  });
});
