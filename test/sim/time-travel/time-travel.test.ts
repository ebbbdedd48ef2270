/** Tests undo and actions in the past, for which the run is replayed up to that moment and branches off. */
import { connect } from 'node:net';
import { once } from 'node:events';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { VirtualCluster, type VirtualClusterOptions } from '../../../src/sim/time-travel/virtual-cluster.ts';
import { decodeRun } from '../../../src/sim/time-travel/run-text.ts';
import type { ClusterEvent } from '../../../src/cluster/view.ts';
import { parseCommand } from '../../../src/sim/script/commands.ts';
import { Executor } from '../../../src/sim/script/executor.ts';
import type { ActionResult } from '../../../src/sim/script/action.ts';

const executors: Executor[] = [];

afterEach(async () => {
  for (const executor of executors.splice(0)) {
    await executor.close();
    await executor.cluster.stop();
  }
});

/** A user who types commands. */
class Teacher {
  readonly executor: Executor;
  readonly cluster: VirtualCluster;
  readonly events: ClusterEvent[] = [];

  private constructor(cluster: VirtualCluster) {
    this.cluster = cluster;
    this.executor = new Executor(cluster);
    executors.push(this.executor);
    cluster.onEvent((event) => this.events.push(event));
  }

  /** Starts a cluster and waits for its first leader. */
  static async enter(options: Partial<VirtualClusterOptions> = {}): Promise<Teacher> {
    const teacher = new Teacher(await VirtualCluster.start({ nodes: 3, seed: 5, ...options }));
    await teacher.say('run until leader');
    return teacher;
  }

  say(command: string): Promise<ActionResult> {
    const parsed = parseCommand(command);
    if (parsed.kind === 'error') throw new Error(parsed.why);
    return this.executor.perform(parsed.action);
  }

  async sayAll(...commands: readonly string[]): Promise<void> {
    for (const command of commands) await this.say(command);
  }
}

describe('TimeTravel', () => {
  test('a restarted run is the same as that of a new cluster with the same setup', async () => {
    const teacher = await Teacher.enter({ clientPorts: true });
    const written = teacher.say('set color red').catch((error: unknown) => error);
    await teacher.sayAll('run 2ms', 'crash n1');
    const beginning = { nodes: 4, seed: 7, eager: [2] };
    await teacher.cluster.time.restart(beginning);
    expect(teacher.cluster.view()).toMatchObject({
      atMs: 0,
      leader: 0,
      time: { isRunning: false, isPast: false },
    });
    expect(
      teacher.cluster.nodes.filter(({ state, client }) => state === 'running' && client !== ''),
    ).toHaveLength(4);
    expect(await written).toMatchObject({ code: 'unknown' });
    await teacher.say('run until leader n2');
    const { cluster } = await Teacher.enter({ ...beginning });
    expect(cluster.hash).toBe(teacher.cluster.hash);
    // The shared text is the same, too.
    const { text } = await teacher.say('share');
    expect(await decodeRun(text)).toMatchObject(beginning);
    // Stepping back never shows the previous run.
    for (let i = 0; i < 9; i++) teacher.cluster.time.steer('eventBack');
    expect(teacher.cluster.view()).toMatchObject({ atMs: 0, nodes: { length: 4 } });
  });

  test('a pending write is recorded at once, so that sharing and rewinding include it', async () => {
    const teacher = await Teacher.enter();
    const written = teacher.say('set color red via n1').catch((error: unknown) => error);
    // Real commands arrive in separate iterations of the event loop.
    await new Promise((resolve) => setImmediate(resolve));
    const { text } = await teacher.say('share');
    expect((await decodeRun(text)).acts.map(({ act }) => act.kind)).toContain('request');
    await teacher.sayAll('crash n1', 'undo');
    expect(await written).toMatchObject({ code: 'unknown' });
    await teacher.say('run until color = red within 3s');
  });

  test('undo goes back to just before the last action', async () => {
    const teacher = await Teacher.enter();
    const { cluster } = teacher;
    const { atMs, leader } = cluster.view();
    const { hash } = cluster;
    await teacher.sayAll(`crash n${leader}`, 'run 700ms');
    expect(cluster.view().leader).not.toBe(leader);
    expect(await teacher.say('undo')).toMatchObject({ text: `Undone: crash n${leader}` });
    expect(cluster.view()).toMatchObject({ atMs, leader, time: { isRunning: false, isPast: false } });
    expect(cluster.hash).toBe(hash);
    expect(teacher.events.at(-1)).toMatchObject({ kind: 'undo', atMs, text: `undoes: crash n${leader}` });
    await expect(teacher.say('undo')).rejects.toThrow('there is no earlier command');
  });

  test('undo restores the last known status of nodes that are down or frozen', async () => {
    const teacher = await Teacher.enter();
    const { cluster } = teacher;
    const [first = 0, second = 0] = [1, 2, 3].filter((id) => id !== cluster.view().leader);
    await teacher.sayAll('run 100ms', `freeze n${first}`, 'run 100ms', `crash n${second}`, 'run 10ms');
    const { nodes } = cluster.view();
    expect(nodes.every(({ status }) => status !== undefined && status.raft.last.index > 0)).toBe(true);
    await teacher.sayAll('heal', 'run 1s', 'undo');
    expect(cluster.view().nodes).toEqual(nodes);
    const restarting = expect(teacher.say(`restart n${second}`)).rejects.toThrow('branches off');
    const starting = cluster.view().nodes;
    await teacher.sayAll('heal', 'undo');
    await restarting;
    expect(cluster.view().nodes).toEqual(starting);
  });

  test('an action in the past continues the run from there, and discards what came later', async () => {
    const teacher = await Teacher.enter();
    const { cluster } = teacher;
    const first = cluster.view().leader;
    await teacher.sayAll('run 100ms', `crash n${first}`, 'next');
    const { atMs } = cluster.view();
    await teacher.sayAll('run until leader', 'run 300ms');
    const second = cluster.view().leader;
    cluster.time.steer('eventBack');
    for (let steps = 0; steps < 100 && cluster.view().atMs > atMs; steps++) cluster.time.steer('turnBack');
    expect(cluster.view()).toMatchObject({ atMs, leader: 0, time: { isPast: true } });
    const other = 6 - first - second;
    await teacher.say(`isolate n${other}`);
    expect(cluster.view()).toMatchObject({ atMs, leader: 0, time: { isPast: false } });
    expect(cluster.time.commands().map(({ text }) => text)).toEqual([`crash n${first}`, `isolate n${other}`]);
    await teacher.say('run 1s');
    do {
      expect(cluster.view().leader).toBe(0);
      cluster.time.steer('turnBack');
    } while (cluster.view().atMs > atMs);
    expect(cluster.view().atMs).toBe(atMs);
  });

  test('stepping back stops exactly at each event, and an action there continues from the state shown', async () => {
    const teacher = await Teacher.enter();
    const { cluster } = teacher;
    await teacher.sayAll(`crash n${cluster.view().leader}`, 'run 1s');
    const seen: number[] = [];
    const won = teacher.events.filter(({ text }) => text.includes('⇒ leader')).at(-1);
    for (let steps = 0; steps < 20 && cluster.view().atMs !== won?.atMs; steps++) {
      cluster.time.steer('eventBack');
      seen.push(cluster.view().atMs);
    }
    expect(seen.at(-1)).toBe(won?.atMs);
    const { nodes, leader } = cluster.view();
    expect(leader).toBe(won?.node);
    await teacher.say('lossy n1>n2 50%');
    expect(cluster.view().nodes).toEqual(nodes);
  });

  test('a step command resolves only when the step is complete, even if it takes many slices on a slow machine', async () => {
    const teacher = await Teacher.enter();
    let nowMs = performance.now();
    const clock = vi.spyOn(performance, 'now').mockImplementation(() => (nowMs += 100));
    try {
      const { atMs } = teacher.cluster.view();
      await teacher.say('next');
      expect(teacher.cluster.view().time?.isRunning).toBe(false);
      expect(teacher.cluster.view().atMs).toBeGreaterThan(atMs);
    } finally {
      clock.mockRestore();
    }
  });

  test('waiting clients get an error with the reason for the rewind, and their ports stay open', async () => {
    const teacher = await Teacher.enter({ clientPorts: true });
    const { cluster } = teacher;
    const address = cluster.node(1).client;
    const socket = connect(Number(address.split(':')[1]), '127.0.0.1');
    await once(socket, 'connect');
    const writing = teacher.say('set color red');
    const refusal = expect(writing).rejects.toThrow(/^The run branches off at \d\.\d{3} s$/);
    await teacher.say('undo');
    await refusal;
    expect(cluster.node(1).client).toBe(address);
    socket.write('{"Set":{"key":"color","value":"blue"}}\n');
    const heard = once(socket, 'data');
    for (let i = 0; i < 5; i++) cluster.time.steer('faster');
    cluster.time.steer('run');
    const [answer]: unknown[] = await heard;
    expect(String(answer)).toContain('"ok"');
    socket.destroy();
    expect(await teacher.say('get color')).toEqual({ text: 'blue' });
  });

  test('a rewind restores the load, added nodes and the client history', async () => {
    const teacher = await Teacher.enter();
    const { cluster, executor } = teacher;
    await teacher.sayAll('load on', 'run 500ms');
    const gaveUp = expect(teacher.say('add')).rejects.toThrow('branches off');
    await teacher.sayAll('run 20ms', 'load off', 'undo');
    await gaveUp;
    expect(executor.workload.rate).toBeGreaterThan(0);
    expect(cluster.nodes).toHaveLength(4);
    await teacher.say('undo');
    expect(cluster.nodes).toHaveLength(3);
    await teacher.say('undo');
    expect(executor.workload.rate).toBe(0);
    expect(cluster.time.commands()).toEqual([]);
    const again = teacher.say('add');
    await teacher.say('run 2s');
    await again;
    expect(cluster.nodes).toHaveLength(4);
    expect(executor.history.verdict.contradiction).toBeUndefined();
  });
});
