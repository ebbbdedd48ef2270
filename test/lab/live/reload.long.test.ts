/** Tests `:reload`, which starts the saved code in the same dashboard, and repeats the student's moves. */

import { mkdirSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { drawScreen } from '../../dashboard/support.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { requireLinux } from '../../support/requirements.ts';
import { until } from '../../support/until.ts';
import { ADAPTED_LANGUAGES, NEEDS_LANGUAGES, writeNode } from '../adapters/nodes.ts';
import { type Edit, readSource } from '../fixtures.ts';
import { writeFiles } from '../student-files.ts';
import { openLab } from './reloadable-lab.ts';

const SMALL = { width: 80, height: 24 };
const LONG_RUN = 'run until term 999 within 100000s';
const WRITE = ['timeout n1', 'run until leader', 'set x 1', 'step', 'step'];
const ON_COMMAND = 'onCommand(command: string) {';
const NEVER_WINS: Edit = ['if (!this.isMajority(this.votes.size)) return;', 'return;'];

describe('unchanged code shows the same scene', () => {
  const COMMANDS = `step; step; run until leader; set x 1; step; step; step; freeze n2; thaw n2; thaw n2; crash leader;
    set y 1; timeout n2; timeout n3; step; restart all; run until leader; lossy n1>n2 50%; slow n3>n4 40ms; set z 3;
    run until term 999 within 300ms; snapshot leader; get x; crash all; restart all; step; step; run until leader;
    partition n1 n2 | n3 n4 n5; step; heal; step; step; step; step; step; step; step`.split(/;\s*/);

  async function expectSameScene(path: string): Promise<void> {
    const lab = await openLab(path);
    await lab.type(...COMMANDS);
    const scene = lab.readScene();
    expect(scene.rows.length).toBeGreaterThan(20);
    for (let i = 0; i < 2; i++) {
      expect(await lab.reload()).toMatch(/^Reloaded, and repeated 3\d moves\.$/);
      expect(lab.readScene()).toEqual(scene);
    }
    expect(lab.source.read().summary.hint).toBeUndefined();
  }

  test('in TypeScript', () => expectSameScene(writeNode('typescript')));
  test.for(ADAPTED_LANGUAGES)('in %s', NEEDS_LANGUAGES, (language) => expectSameScene(writeNode(language)));
  // All nodes tick at the same times, so the order in which their threads have started would matter.
  test('if nodes count ticks', () => expectSameScene(writeFiles(readSource({ name: '', file: 'ticking.ts' }))));

  test('after a run that Space has stopped', async () => {
    const lab = await openLab();
    const run = lab.type(LONG_RUN);
    await until('the run has begun', () => lab.source.read().atMs > 500);
    lab.press(' ');
    await run;
    await lab.type('crash leader', 'step');
    const scene = lab.readScene();
    expect(await lab.reload()).toBe('Reloaded, and repeated 4 moves.');
    expect(lab.readScene()).toEqual(scene);
  });

  test('after an idle step that a slow node has made give up', async () => {
    const lab = await openLab(writeFiles(readSource({ name: '', edits: [["'heartbeat', 50", "'heartbeat', 0.1"]] })));
    await lab.type(...WRITE, 'run until term 999 within 50ms', 'step', 'step');
    const scene = lab.readScene();
    await lab.reload();
    expect(lab.readScene()).toEqual(scene);
  });

  test('after keys that were pressed faster than the screen follows', async () => {
    const lab = await openLab();
    await lab.type('run until leader');
    lab.press('cc');
    await lab.type('run until leader');
    const scene = lab.readScene();
    expect(await lab.reload()).toBe('Reloaded, and repeated 3 moves.');
    expect(lab.readScene()).toEqual(scene);
  });
});

test('a node draws other timeouts after each restart', async () => {
  const lab = await openLab();
  const timeouts = new Set();
  for (let i = 0; i < 3; i++) {
    timeouts.add(lab.source.read().nodes[0]?.namedTimer?.remainingMs);
    await lab.type('restart n1');
  }
  expect(timeouts.size).toBe(3);
});

test('a save only shows a hint, and the reload keeps the panel and the history', async () => {
  const lab = await openLab();
  await lab.type(...WRITE);
  lab.press('i:heal\r');
  await lab.type('step');
  const scene = lab.readScene();
  const draw = () => drawScreen(lab.session.getState(), SMALL);

  lab.save([ON_COMMAND, `${ON_COMMAND} console.log('new code');`]);
  await expect.poll(draw).toContain('raft.ts has changed. Type :reload to run the new code.');
  expect(lab.readScene()).toEqual(scene);

  expect(await lab.reload()).toBe('Reloaded, and repeated 7 moves.');
  expect(JSON.stringify(lab.readScene().rows)).toContain('new code');
  expect(lab.session.getState().uiState).toMatchObject({ showsMessages: true, history: ['heal'] });
  expect(draw()).toMatch(/PAUSED/);
  expect(draw()).not.toContain('has changed');
  lab.press('?');
  expect(draw()).toMatch(/reload +new code, same moves[^]*reset +new code, no moves/);
});

test('the hint names an imported file, and goes when the edit is undone', async () => {
  const path = writeFiles({ 'raft.ts': `import './log.ts';\n${readSource({ name: '' })}`, 'log.ts': '' });
  const { source } = await openLab(path);
  writeFileSync(join(dirname(path), 'log.ts'), '// edited');
  await expect.poll(() => source.read().summary.hint).toMatch(/^log\.ts has changed/);
  writeFileSync(join(dirname(path), 'log.ts'), '');
  await expect.poll(() => source.read().summary.hint).toBeUndefined();
});

test.for<[string, Edit, RegExp]>([
  ['does not compile', [ON_COMMAND, `${ON_COMMAND} const = ;`], /raft\.ts:\d+: Unexpected token.*const = ;/],
  ['throws at its start', ['Object.assign(this, saved);', 'throw Error("no");'], /raft\.ts:\d+: .*Error: no/],
  ['ends its run in a move', [ON_COMMAND, `${ON_COMMAND} for (;;) {}`], /raft\.ts:\d+: .*loop.*for \(;;\)/],
])('code that %s costs neither the scene nor the moves', async ([, edit, error]) => {
  const lab = await openLab();
  await lab.type(...WRITE);
  const scene = lab.readScene();
  lab.save(edit);
  const text = await lab.reload();
  expect(text).toMatch(/^Not reloaded, so the old code still runs/);
  expect(text).toMatch(error);
  expect(lab.readScene()).toEqual(scene);

  await lab.type('step');
  lab.save();
  expect(await lab.reload()).toBe('Reloaded, and repeated 6 moves.');
});

test.for<[string, Edit, RegExp]>([
  ['an exception', [ON_COMMAND, `${ON_COMMAND} throw Error();`], /repeated 3 of 5 moves\. Stopped at the exception\./],
  [
    'a violation',
    [ON_COMMAND, `${ON_COMMAND} this.io.apply('other');`],
    /repeated [34] of 5 moves\. Stopped at the violation\./,
  ],
  ['a run that fails', NEVER_WINS, /repeated 1 of 5 moves\. Stopped because run until leader failed: /],
])('the repetition stops at %s, and keeps the other moves', async ([, edit, expected]) => {
  const lab = await openLab();
  await lab.type(...WRITE);
  const scene = lab.readScene();
  lab.save(edit);
  for (let i = 0; i < 2; i++) expect(await lab.reload()).toMatch(expected);

  lab.save();
  expect(await lab.reload()).toBe('Reloaded, and repeated 5 moves.');
  expect(lab.readScene()).toEqual(scene);
});

test('each alarm opens the messages, also one that the old code has had too', async () => {
  const lab = await openLab(
    writeFiles(readSource({ name: '', edits: [[ON_COMMAND, `${ON_COMMAND} throw Error();`]] })),
  );
  await lab.type(...WRITE.slice(0, 3));
  lab.press('i');
  expect(lab.session.getState().uiState.showsMessages).toBe(false);
  await lab.reload();
  expect(lab.session.getState().uiState.showsMessages).toBe(true);
});

test('a new move drops the moves that the new code could not take', async () => {
  const lab = await openLab();
  await lab.type('timeout n1', 'step', 'step', 'set x 1', 'step');
  lab.save(NEVER_WINS);
  expect(await lab.reload()).toMatch(/repeated 3 of 5 moves\. Stopped because set x 1 failed: only a leader/);
  await lab.type('crash n5');
  lab.save();
  expect(await lab.reload()).toBe('Reloaded, and repeated 4 moves.');
  expect(lab.source.read().nodes).toMatchObject([{ role: 'leader', lastIndex: 0 }, {}, {}, {}, { state: 'crashed' }]);
});

test('a move during a run is repeated at its moment', async () => {
  const lab = await openLab();
  await lab.type('partition n1 | n2 | n3 | n4 | n5');
  const run = lab.type('run until leader within 100000s');
  await until('the run has begun', () => lab.source.read().atMs > 500);
  lab.press('h');
  await run;
  const scene = lab.readScene();
  expect(await lab.reload()).toBe('Reloaded, and repeated 3 moves.');
  expect(lab.readScene()).toEqual(scene);
});

test('a reload ends the run of the old cluster, instead of waiting for it', async () => {
  const lab = await openLab();
  void lab.session.run(LONG_RUN);
  expect(await lab.reload()).toBe('Reloaded, and repeated 2 moves.');
});

test('a repair is not taken down by the restart that followed its exception', async () => {
  const lab = await openLab(undefined, false);
  lab.save([ON_COMMAND, `${ON_COMMAND} throw Error();`]);
  await lab.type('reset', 'run until leader', 'resume', 'load 20');
  await until('the leader throws', () => lab.source.read().summary.pause === 'paused');
  const { lastThrownId } = lab.source.current.cluster.view;
  expect(lab.source.read().summary.alert).toContain(':reload');
  // The second key comes while the screen still shows the node as down.
  lab.press('rr');
  await lab.type('step');
  const scene = lab.readScene();
  expect(await lab.reload()).toBe('Reloaded, and repeated 6 moves.');
  expect(lab.readScene()).toEqual(scene);

  lab.save([ON_COMMAND, `${ON_COMMAND} throw Error('still');`]);
  expect(await lab.reload()).toMatch(/^Reloaded, and repeated 4 of 6 moves\. Stopped at the exception\./);
  lab.save();
  expect(await lab.reload()).toBe('Reloaded, and repeated 6 moves.');
  expect(lab.source.read().summary).toMatchObject({ leader: lastThrownId, pause: 'paused', loadRate: 20 });
});

test('a folder that was replaced is loaded anew', async () => {
  const path = writeFiles(readSource({ name: '' }));
  const oldFolder = process.cwd();
  process.chdir(dirname(path));
  onTestFinished(() => process.chdir(oldFolder));
  const lab = await openLab('raft.ts');
  await lab.type(...WRITE);
  rmSync(dirname(path), { recursive: true });
  expect(await lab.reload()).toMatch(/^Not reloaded, so the old code still runs\. .*raft\.ts/);
  await lab.type('restart n2');

  mkdirSync(dirname(path));
  writeFileSync(path, readSource({ name: '' }));
  expect(await lab.reload()).toBe('Reloaded, and repeated 6 moves.');
});

test('a temporary folder that is gone costs no scene', async () => {
  const lab = await openLab();
  vi.stubEnv('TMPDIR', join(temporaryDirectory(), 'gone'));
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(await lab.reload()).toMatch(/^Not reloaded, so the old code still runs\. ENOENT/);
});

describe('a cluster that still runs', () => {
  test('comes to the same rest, and goes on at the next move', async () => {
    const lab = await openLab(undefined, false);
    await lab.type('crash n1');
    await until('the clock rests', () => lab.source.current.cluster.view.isResting);
    await expect.poll(() => drawScreen(lab.session.getState(), SMALL)).toMatch(/DEGRADED .* time rests/);
    const scene = lab.readScene();
    expect(await lab.reload()).toMatch(
      /^Reloaded, and repeated 1 move\. The \d\.\d s since the last move were repeated too/,
    );
    await until('the clock rests again', () => lab.source.current.cluster.view.isResting);
    expect(lab.readScene()).toEqual(scene);

    await lab.type('restart n1');
    await expect.poll(() => lab.source.read().summary).toMatchObject({ health: 'HEALTHY', pause: undefined });
  });

  test('has only ten seconds after its last move repeated, and :reset drops the moves', async () => {
    const lab = await openLab(undefined, false);
    await lab.type('crash n4', 'crash n5', 'load 2');
    // This spares the test the real time.
    await lab.source.current.cluster.control({ kind: 'advance', span: { fromMs: 0, toMs: 15_000, eventCount: 0 } });
    expect(await lab.reload()).toMatch(/3 moves\. Of the \d\d\.\d s since the last move, only the first 10 s were/);
    const { atMs, summary } = lab.source.read();
    expect(summary).toMatchObject({ pause: undefined, loadRate: 2, health: 'DEGRADED' });
    expect(atMs).toBeLessThan(15_000);

    await lab.type('pause', 'reset');
    await expect
      .poll(() => lab.source.read().summary)
      .toMatchObject({ health: 'HEALTHY', pause: undefined, loadRate: 0 });
  });

  test('stands during a reload, and runs on if that fails', async () => {
    const lab = await openLab(undefined, false);
    await lab.type('load 2');
    lab.save([ON_COMMAND, '(']);
    const reload = lab.reload();
    await lab.source.current.cluster.settle();
    const { atMs } = lab.source.read();
    expect(await reload).toMatch(/^Not reloaded/);
    await until('the clock goes on', () => lab.source.read().atMs > atMs);
  });
});

test('Space interrupts the loading, and the repetition', async () => {
  const lab = await openLab();
  await lab.type('timeout n1', 'run until leader within 100000s', 'set x 1');
  const scene = lab.readScene();
  lab.save(NEVER_WINS);
  const first = lab.reload();
  lab.press(' ');
  expect(await first).toBe('The reload was interrupted, so the old code still runs.');
  expect(lab.readScene()).toEqual(scene);

  const second = lab.reload();
  await expect
    .poll(() => lab.source.read().summary.hint)
    .toMatch(/^Repeating move 2 of 3, at [\d.]+ s of [\d.]+ s… Space interrupts\.$/);
  expect(await lab.source.run('crash n1')).toEqual({ failure: expect.stringContaining('a reload is under way') });
  const clock = vi.spyOn(performance, 'now').mockReturnValue(performance.now());
  onTestFinished(() => clock.mockRestore());
  lab.press(' ');
  expect(await second).toMatch(/^Reloaded, and repeated 1 of 3 moves\. Stopped by Space\./);
  // A second Space at once is a slip.
  await lab.type('resume');
  clock.mockRestore();
  expect(lab.source.read().summary.pause).toBe('paused');

  lab.save();
  expect(await lab.reload()).toBe('Reloaded, and repeated 3 moves.');
});

test('reloads leave no process and no directory behind, even one that is under way', requireLinux(), async () => {
  const path = writeFiles(readSource({ name: '' }));
  const folder = temporaryDirectory();
  vi.stubEnv('TMPDIR', folder);
  onTestFinished(() => void vi.unstubAllEnvs());
  const countProcesses = () =>
    readFileSync(`/proc/self/task/${process.pid}/children`, 'utf8')
      .split(' ')
      .filter((pid) => pid !== '' && readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(folder)).length;

  const lab = await openLab(path);
  for (const edits of [[], [[ON_COMMAND, '(']], []] as const) {
    lab.save(...edits);
    await lab.reload();
    expect([countProcesses(), readdirSync(folder).length]).toEqual([1, 1]);
  }
  void lab.reload();
  await lab.source.stop();
  expect([countProcesses(), readdirSync(folder).length]).toEqual([0, 0]);
});
