/**
 * Tests the starter file that `oxide-kv lab` writes, its exit codes, and that it reruns its checks when a file is
 * saved.
 */

import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, readdirSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, onTestFinished, test, vi } from 'vitest';
import { addNpxPrefix } from '../../../src/cli/io/npx-prefix.ts';
import { CliOutput } from '../../../src/cli/io/output.ts';
import { SaveWatcher } from '../../../src/cli/io/save-watcher.ts';
import { run } from '../../../src/cli/main.ts';
import { SKELETON } from '../../../src/lab/skeleton.ts';
import { createOutboxEdits, readSource } from '../../lab/fixtures.ts';
import { READS } from '../../lab/optional-stages.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { type FakeContext, createFakeContext, runInProcess } from '../fake-context.ts';

/**
 * Returns the path of a student's `raft.ts` in a folder that exists until the test ends. Writes the file if `source` is
 * given.
 */
function createStudentFile(source?: string): string {
  const folder = temporaryDirectory();
  const path = join(folder, 'raft.ts');
  if (source !== undefined) writeFileSync(path, source);
  return path;
}

/** Starts the command in a terminal, as npx does. `interrupt` simulates Ctrl-C, and resolves with the exit code. */
function startLab(args: readonly string[]): FakeContext & { interrupt(): Promise<number> } {
  const context = createFakeContext({ isTty: true });
  const controller = new AbortController();
  const stopped = new Promise<void>((resolve) => controller.signal.addEventListener('abort', () => resolve()));
  const watchSignals = () => ({ stopped, isStopped: false, [Symbol.dispose]: () => {} });
  const exitCode = run(['lab', ...args], {
    ...context,
    out: new CliOutput(context.outSink, (text) => addNpxPrefix(text, args)),
    watchSignals,
  });
  const interrupt = (): Promise<number> => {
    controller.abort();
    return exitCode;
  };
  onTestFinished(async () => void (await interrupt()));
  return { ...context, interrupt };
}

test.each([[[]], [['run']]])('lab %j rejects a directory, and suggests the file in it', async (action) => {
  const path = createStudentFile(SKELETON);
  const { code, err } = await runInProcess(['lab', ...action, dirname(path)]);
  expect({ code, err }).toEqual({ code: 64, err: expect.stringContaining(path) });
});

test('init quotes the path in the command that it suggests', async () => {
  const path = join(temporaryDirectory(), 'my raft.ts');
  expect((await runInProcess(['lab', 'init', path])).out).toContain(`run: oxide-kv lab '${path}'\n`);
});

test('init writes the starter file, and never overwrites an existing file', async () => {
  const path = createStudentFile();
  expect(await runInProcess(['lab', path])).toMatchObject({
    code: 64,
    err: expect.stringContaining('lab init'),
  });
  expect(await runInProcess(['lab', 'init', path])).toMatchObject({ code: 0, err: '' });
  expect(readFileSync(path, 'utf8')).toBe(SKELETON);
  writeFileSync(path, 'my work');
  expect(await runInProcess(['lab', 'init', path])).toMatchObject({
    code: 1,
    err: expect.stringContaining('exists'),
  });
  expect(readFileSync(path, 'utf8')).toBe('my work');
});

test('with the files that init writes, TypeScript accepts what the lab runs', async () => {
  const path = createStudentFile();
  const folder = dirname(path);
  expect((await runInProcess(['lab', 'init', path])).out).toContain('tsconfig.json');
  writeFileSync(join(folder, 'config.json'), '\ufeff{ "timeoutMs": 150 }\r\n');
  writeFileSync(join(folder, 'batch.ts'), 'export class Batch implements Disposable { [Symbol.dispose]() {} }');
  const additions = `
    import config from './config.json' with { type: 'json' };
    import { Batch } from './batch.ts';
    import { Batch as Second } from './batch.js';
    import { Batch as Third } from './batch';
    enum Kind { Vote }
    console.log(Buffer.from('vote').toString('hex'));
    using batch = new Batch();
    if (import.meta.main || process.env.DEBUG) console.log(import.meta.url, import.meta.dirname, Second, Third);
    const timeoutMs: number = new Map<Kind, number>().getOrInsert(Kind.Vote, structuredClone(config).timeoutMs);`;
  writeFileSync(path, SKELETON + additions);

  const tsc = fileURLToPath(new URL('../../../node_modules/typescript/bin/tsc', import.meta.url));
  expect(spawnSync(process.execPath, [tsc], { cwd: folder, encoding: 'utf8' })).toMatchObject({
    status: 0,
    stdout: '',
  });
  expect((await runInProcess(['lab', path])).out).toContain('without a running timer');
});

test.each([
  ['raft.ts', ['tsconfig.json']],
  ['raft.py', []],
])('init %s writes nothing for the editor in a folder with %j', async (name, existingNames) => {
  const folder = temporaryDirectory();
  for (const each of existingNames) writeFileSync(join(folder, each), '{}');
  const { out } = await runInProcess(['lab', 'init', join(folder, name), '--json']);
  expect(JSON.parse(out)).toMatchObject({ ok: true, editorFiles: [] });
  expect(readdirSync(folder).toSorted()).toEqual([name, ...existingNames]);
  for (const each of existingNames) expect(readFileSync(join(folder, each), 'utf8')).toBe('{}');
});

test('without a name, the lab takes the only raft.* in a language that it knows', async () => {
  const formerFolder = process.cwd();
  process.chdir(dirname(createStudentFile()));
  onTestFinished(() => process.chdir(formerFolder));
  for (const name of ['raft.py', 'raft.pdf', 'raft.test.ts']) writeFileSync(name, '');
  expect((await runInProcess(['lab', 'conventions'])).out).toContain('on_snapshot');

  writeFileSync('raft.go', '');
  expect(await runInProcess(['lab'])).toMatchObject({ code: 64, err: expect.stringContaining('raft.go, raft.py') });

  // A suggested command must name even the default file.
  expect((await runInProcess(['lab', 'init', 'raft.ts'])).out).toContain('run: oxide-kv lab raft.ts\n');
  for (const action of [[], ['--json'], ['run'], ['conventions']]) {
    const { code, out, err } = await runInProcess(['lab', ...action]);
    expect([code, out + err]).toEqual([64, expect.stringContaining('raft.go, raft.py, raft.ts')]);
  }
});

test('--json runs the checks once with the given seed, and does not watch the file even in a terminal', async () => {
  const { code, out, err } = await runInProcess(['lab', createStudentFile(SKELETON), '--json', '--seed', '7'], {
    isTty: true,
  });
  expect({ code, err }).toEqual({ code: 1, err: '' });
  expect(JSON.parse(out)).toMatchObject({
    ok: false,
    seed: 7,
    attempted: [1, 2, 3, 4],
    outcome: { failure: { stage: 1 } },
  });
});

test('--stage passes a node whose mistake belongs to a later stage, and offers no optional stage', async () => {
  const path = createStudentFile(readSource({ name: '', edits: [['this.log.splice(index, Infinity, entry);', ';']] }));
  const { code, out } = await runInProcess(['lab', path, '--stage', '1']);
  expect(code).toBe(0);
  expect(out.match(/stage \d/gi)).toEqual(['Stage 1']);
});

test('--stage fails a node at the first stage whose method it lacks', async () => {
  const path = createStudentFile(readSource({ name: '', edits: READS }));
  const { code, out } = await runInProcess(['lab', path, '--stage', '6', '--json']);
  expect(code).toBe(1);
  expect(JSON.parse(out)).toMatchObject({
    attempted: [1, 2, 3, 4, 5, 6],
    passed: [1, 2, 3, 4].map((stage) => ({ stage })),
    outcome: {
      error: {
        message: expect.stringContaining('Stage 5 needs the method onSnapshot'),
        remedy: `"oxide-kv lab conventions ${path}" says what to add.`,
      },
    },
  });
});

test('a stage that was not tested exits with 1, but has no line that a script would take for a failure', async () => {
  // The first timeout of this node is so short that the adversary cannot drive it in stage 2.
  const timeout = '150 + 150 * this.io.random()';
  const edits = [...createOutboxEdits(20), [timeout, `(this.currentTerm === 0 ? 0.03 : 1) * (${timeout})`] as const];
  const path = createStudentFile(readSource({ name: '', edits }));
  const { code, out } = await runInProcess(['lab', path, '--stage', '2', '--seed', '5']);
  expect({ code, marks: out.match(/^[✓✗?]/gm) }).toEqual({ code: 1, marks: ['✓', '?'] });
});

test.for(['py', 'go'])('a machine that cannot run raft.%s exits with 69', async (extension) => {
  const path = createStudentFile().replace(/ts$/, extension);
  writeFileSync(path, '');
  vi.stubEnv('PATH', dirname(path));
  onTestFinished(() => void vi.unstubAllEnvs());
  for (const action of [[], ['run']]) {
    expect(await runInProcess(['lab', ...action, path])).toMatchObject({
      code: 69,
      out: expect.stringContaining('Install'),
    });
  }
});

test('NO_COLOR removes the colours, and the report is printed even if the HTML page for the failure cannot be written', async () => {
  const path = createStudentFile(SKELETON.replace('this.io = io;', "io.setTimer('election', 150);"));
  mkdirSync(path.replace(/ts$/, 'failure.html'));
  const { code, out, err } = await runInProcess(['lab', path, '--once'], {
    isTty: true,
    env: { NO_COLOR: '1' },
  });
  expect(code).toBe(1);
  expect(out).toMatch(/^✗ Stage 1/);
  expect(out).not.toContain('\u001b');
  expect(err).toContain('cannot be shown in a browser');
});

test('saving a file cancels the running check, and imported files are watched even if they do not exist yet', async () => {
  const path = createStudentFile('Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);');
  const lab = startLab([path]);
  const waitFor = (text: string): Promise<void> =>
    expect.poll(() => lab.outSink.text + lab.errSink.text).toContain(text);
  await waitFor('Loading');
  writeFileSync(path, "import './state.ts';");
  await waitFor('Ctrl-C');
  expect(lab.outSink.text.match(/✗.*/g)).toEqual([expect.stringContaining('\u001b[0m')]);
  expect(lab.outSink.text).toContain('./state.ts');
  writeFileSync(join(path, '../state.ts'), "throw new Error('from the import');");
  await waitFor('from the import');
  expect(await lab.interrupt()).toBe(0);
});

test('a save checks the stage that failed last before the others, and a pass deletes the failure page', async () => {
  const path = createStudentFile(readSource({ name: '', edits: [['this.log.splice(index, Infinity, entry);', ';']] }));
  const page = path.replace(/ts$/, 'failure.html');
  const lab = startLab([path]);
  const waitFor = (text: string): Promise<void> =>
    expect.poll(() => lab.outSink.text, { timeout: 100_000 }).toContain(text);
  await waitFor('Stage 1 passed. Stage 2 failed. Not run: 3, 4.');
  expect(lab.outSink.text).toContain('watch your election: npx oxide-kv lab run');
  expect(lab.outSink.text).toContain('Not run: 3, 4.\nSave ');
  writeFileSync(path, `${readFileSync(path, 'utf8')}\n`);
  await waitFor('Stage 2 failed. Not run: 1, 3, 4.');
  expect(lab.outSink.text.match(/Stage 1, election/g)).toHaveLength(1);
  expect(existsSync(page)).toBe(true);
  writeFileSync(path, readSource({ name: '' }));
  await waitFor('4 of 4 stages passed.');
  expect(lab.outSink.text).toMatch(/Stage 2, replication: passed[^✗]*Stage 1, election[^✗]*Stage 3/);
  expect(lab.outSink.text.match(/Stage 3, commit and apply/g)).toHaveLength(1);
  expect(lab.outSink.text).toContain('snapshots (stage 5) or reads (stage 6): npx oxide-kv lab conventions');
  expect(existsSync(page)).toBe(false);
});

test('a stage is printed while the next one is still running', async () => {
  const hang = 'Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);';
  // Stage 4 is the first to restart a node.
  const path = createStudentFile(
    readSource({ name: '', edits: [['Object.assign(this, saved);', `if (saved) ${hang}`]] }),
  );
  const lab = startLab([path, '--once']);
  await expect.poll(() => lab.outSink.text, { timeout: 100_000 }).toContain('Stage 1, election: passed');
  expect(await lab.interrupt()).toBe(130);
});

test('conventions prints the names that the optional stages need, and the skeleton has none of them', async () => {
  const { code, out } = await runInProcess(['lab', 'conventions']);
  expect(out).toContain('\nStage 6, reads (§8)\n');
  expect(code).toBe(0);
  for (const name of ['onSnapshot', 'snapshotIndex', 'io.restore', 'onRead', 'io.answer']) {
    expect(out).toContain(name);
    expect(SKELETON).not.toContain(name);
  }
});

test('Ctrl-C during a check with --once exits with 130', async () => {
  const lab = startLab([createStudentFile(SKELETON), '--once']);
  expect(await lab.interrupt()).toBe(130);
  expect(lab.outSink.text).toBe('');
});

test("a Ctrl-C that reaches the worker process before its parent is not reported as a bug in the student's code", async () => {
  const path = createStudentFile(`(() => {}).constructor("process.kill(process.pid, 'SIGINT')")();`);
  expect(await runInProcess(['lab', path])).toMatchObject({ code: 130, out: '' });
});

test('the watcher notices saves that replace the file by a rename, and a save that happened before the path was added', async () => {
  const path = createStudentFile('first');
  const watcher = new SaveWatcher();
  const { signal } = new AbortController();
  await watcher.add([path], 0);
  await watcher.waitForSave(signal);
  for (const text of ['again', 'later']) {
    writeFileSync(`${path}~`, text);
    renameSync(`${path}~`, path);
    await expect(watcher.waitForSave(signal)).resolves.toBeUndefined();
  }
});
