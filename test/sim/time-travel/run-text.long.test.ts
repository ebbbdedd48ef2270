/**
 * Tests that a run encoded as text replays identically elsewhere, and that an invalid text is rejected with a reason.
 */
import { createCas } from '../../../src/kv/operation.ts';
import { describe, expect, onTestFinished, test } from 'vitest';
import { decodeRun, encodeRun, type RecordedRun } from '../../../src/sim/time-travel/run-text.ts';
import { VirtualCluster } from '../../../src/sim/time-travel/virtual-cluster.ts';
import type { ClusterEvent } from '../../../src/cluster/view.ts';
import type { ClusterViewWithTime } from '../../../src/sim/time-travel/view.ts';
import type { VirtualAction } from '../../../src/sim/time-travel/api.ts';
import { parseCommand } from '../../../src/sim/script/commands.ts';
import { mutantRegistry } from '../../../src/sim/mutants/index.ts';
import { Executor } from '../../../src/sim/script/executor.ts';
import { decodeUtf8, encodeUtf8 } from '../../../src/lib/bytes.ts';
import { crc32 } from '../../../src/lib/crc32.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';

/** Executes commands as a user would type them. */
async function runCommands(cluster: VirtualCluster, commands: readonly string[]): Promise<Executor> {
  const executor = new Executor(cluster);
  onTestFinished(async () => {
    await executor.close();
    await cluster.stop();
  });
  for (const command of commands) {
    const parsed = parseCommand(command);
    if (parsed.kind === 'error') throw new Error(parsed.message);
    const completion = executor.perform(parsed.action);
    // Only the commands that let time run are awaited.
    if (parsed.action.kind === 'runFor') await completion;
    else completion.catch(() => undefined);
  }
  return executor;
}

/** Replays a run on a new cluster, with an executor that observes it. */
async function replay(run: RecordedRun): Promise<{ readonly cluster: VirtualCluster; readonly executor: Executor }> {
  const cluster = await VirtualCluster.start({ ...run, mutantRegistry, isForReplay: true });
  const executor = await runCommands(cluster, []);
  await cluster.playRecordedRun(run);
  return { cluster, executor };
}

function createRun(...actions: readonly VirtualAction[]): RecordedRun {
  const position = { step: 0, atMs: 0, hash: '' };
  return {
    version: '0.1.0',
    seed: 1,
    nodes: 3,
    timeoutOrder: [],
    engine: 'memory',
    actions: actions.map((action, actionCount) => ({ position: { ...position, actionCount }, action })),
    position: { ...position, actionCount: actions.length },
  };
}

function listRunningNodes({ nodes }: ClusterViewWithTime): unknown {
  return nodes.filter(({ state }) => state === 'running');
}

/** Returns the error with which `decodeRun()` rejects the text. */
async function getDecodeError(text: string): Promise<string> {
  try {
    await decodeRun(text);
  } catch (error) {
    return String(error);
  }
  return 'not rejected';
}

/** Creates a text with a valid checksum for any body. */
function forgeText(body: string): string {
  return `okv1.${body}.${crc32(encodeUtf8(body)).toString(16).padStart(8, '0')}`;
}

const SCRIPT = [
  'run until leader',
  'load on',
  'run 200ms',
  'set color red',
  'run 50ms',
  'load off',
  'add',
  'run 1s',
  'cut n1>n2',
  'hold votes',
  'clock n2 fast',
  'run 300ms',
  'crash n1',
];

describe('a run that is encoded as text', () => {
  test('replays identically on another cluster, with all its events, and can be continued', async () => {
    const first = await VirtualCluster.start({ nodes: 3, seed: 5, engine: 'lsm' });
    const { history } = await runCommands(first, SCRIPT);
    const text = await first.time.share();
    expect(text.length).toBeLessThan(1000);
    const { cluster, executor } = await replay(await decodeRun(text));
    expect(cluster.hash).toBe(first.hash);
    expect(listRunningNodes(cluster.view())).toEqual(listRunningNodes(first.view()));
    expect(cluster.time.commands()).toEqual(first.time.commands());
    expect(executor.history.status).toEqual(history.status);
    expect(await cluster.time.share()).toBe(text);
    const events: ClusterEvent[] = [];
    cluster.onEvent((event) => events.push(event));
    expect(events.map(({ text: eventText }) => eventText)).toEqual(expect.arrayContaining(['load on', 'crash n1']));
    cluster.time.control('previousEvent');
    expect(cluster.view().atMs).toBeLessThan(first.view().atMs);
    cluster.time.control('nextEvent');
    await executor.perform({ kind: 'undo' });
    expect(cluster.node(1).state).toBe('running');
  });

  test('preserves the mutant, the `oneEntryPerAppend` option and power cuts', async () => {
    const first = await VirtualCluster.start({ nodes: 3, seed: 5, mutantRegistry });
    const setup = {
      nodes: 3,
      seed: 1,
      timeoutOrder: [1],
      mutantName: 'log-without-sync',
      oneEntryPerAppend: true,
    } as const;
    await first.time.restart(setup);
    await runCommands(first, [
      'run until leader',
      'set color red',
      'run until ok',
      'power cut',
      'restart all',
      'run 2s',
    ]);
    const run = await decodeRun(await first.time.share());
    expect(run).toMatchObject(setup);
    const { cluster } = await replay(run);
    expect(cluster.hash).toBe(first.hash);
    // The mutant does not sync its log, so the write was lost in the power cut.
    expect(cluster.view().nodes.filter(({ status }) => status?.keys !== 0)).toEqual([]);
    // The next run has correct nodes again.
    await cluster.time.restart({ nodes: 3, seed: 1, timeoutOrder: [1] });
    expect(await decodeRun(await cluster.time.share())).not.toHaveProperty('mutantName');
  });

  test('is rejected if it names an unknown mutant', async () => {
    const run = await decodeRun(await encodeRun({ ...createRun(), mutantName: 'no-such-rule' }));
    const options = { ...run, mutantRegistry, isForReplay: true };
    await expect(VirtualCluster.start(options)).rejects.toThrow('There is no broken rule "no-such-rule"');
  });

  test('does not grow while a watch stays open, and replays to the same hash without the watch', async () => {
    const first = await VirtualCluster.start({ nodes: 3, seed: 5, engine: 'lsm' });
    const executor = await runCommands(first, ['run until leader']);
    const client = first.client();
    const [pendingWrite, changes] = [client.set('w/a', '1'), client.watch('w/', { after: 0 })];
    const watchedValues: string[] = [];
    const reading = (async () => {
      for await (const { value } of changes) watchedValues.push(String(decodeUtf8(value ?? new Uint8Array(0))));
    })();
    await executor.perform({ kind: 'runFor', ms: 100 });
    await pendingWrite;
    void client.set('w/a', '2');
    await executor.perform({ kind: 'runFor', ms: 100 });
    expect(watchedValues).toEqual(['1', '2']);
    const actionCount = (await decodeRun(await first.time.share())).actions.length;
    await executor.perform({ kind: 'runFor', ms: 5000 });
    const run = await decodeRun(await first.time.share());
    expect(run.actions).toHaveLength(actionCount);
    expect((await replay(run)).cluster.hash).toBe(first.hash);
    await client.close();
    await reading;
  });

  test('can end at a past moment that the user is viewing', async () => {
    const first = await VirtualCluster.start({ nodes: 3, seed: 5, mutantRegistry });
    await runCommands(first, ['run until leader', 'crash n1', 'run 500ms', 'restart n1', 'run 500ms']);
    const { atMs } = first.view();
    while (first.view().atMs > atMs / 2) first.time.control('previousTurn');
    const { cluster } = await replay(await decodeRun(await first.time.share()));
    expect(cluster.view().atMs).toBe(first.view().atMs);
    expect(cluster.time.commands().map(({ text }) => text)).toEqual(['crash n1']);
  });

  test('preserves every kind of action', async () => {
    const request = createWriteRequest(createCas('a', undefined, 'b'));
    const run = createRun(
      { kind: 'start', node: 1, bootMs: 50 },
      { kind: 'partition', groups: [[1, 2], [3]] },
      { kind: 'isolate', node: 2 },
      { kind: 'heal' },
      { kind: 'cutPower', node: 2 },
      { kind: 'link', from: 1, to: 2, faults: { blocked: false, loss: 0.5, delayMs: 3 } },
      {
        kind: 'message',
        action: 'hold',
        selector: { links: [{ from: 1, to: 0 }], kinds: ['votes'], selection: 'next' },
      },
      { kind: 'disk', node: 1, disk: 'full' },
      { kind: 'clock', node: 3, clock: 'slow' },
      { kind: 'command', text: 'crash n1 ✓' },
      { kind: 'request', node: 1, id: 1, forward: true, request },
    );
    expect(await decodeRun(await encodeRun(run))).toEqual(run);
  });

  test('can be decoded when it is pasted with line breaks, box-drawing characters and the surrounding command', async () => {
    const run = createRun({ kind: 'command', text: 'crash n1' });
    const text = await encodeRun(run);
    const lines = [text.slice(0, 20), text.slice(20, 40), text.slice(40)].map((line) => `│${line}│  `);
    expect(await decodeRun(`$ oxide-kv replay “\n${lines.join('\r\n')}”\n`)).toEqual(run);
  });

  test('is rejected with a reason if it is damaged, truncated, too new or not a run', async () => {
    const text = await encodeRun(createRun({ kind: 'heal' }));
    expect(await getDecodeError('hello')).toContain('does not look like');
    expect(await getDecodeError(text.slice(0, -1))).toContain('does not look like');
    expect(await getDecodeError(text.replace('okv1', 'okv2'))).toContain(
      'format 2, and this version of oxide-kv knows format 1',
    );
    // This offset lies in the body, after the prefix "okv1.".
    const offset = 8;
    const otherCharacter = text[offset] === 'A' ? 'B' : 'A';
    expect(await getDecodeError(text.slice(0, offset) + otherCharacter + text.slice(offset + 1))).toContain('damaged');
    expect(await getDecodeError(forgeText('AAAA'))).toMatch(/unpacked|its contents are invalid/);
    expect(await getDecodeError('x'.repeat(9_000_000))).toContain('characters');
    expect(await getDecodeError(await encodeRun({ ...createRun(), version: 'latest; rm' }))).toContain(
      'its contents are invalid',
    );
  });

  test('fails to replay if it contains an impossible action', async () => {
    const start = { kind: 'start', node: 1, bootMs: 0 } as const;
    const faults = { blocked: true };
    for (const actions of [
      [start, start],
      [{ kind: 'crash', node: 7 }],
      [start, { kind: 'remove', node: 1 }],
      [{ kind: 'thaw', node: 1 }],
      [{ kind: 'partition', groups: [[1, 9]] }],
      [{ kind: 'link', from: 1, to: 8, faults }],
    ] as const) {
      await expect(replay(createRun(...actions))).rejects.toThrow('cannot be done in this run');
    }
  });
});
