/**
 * Tests undo, and actions that the user takes while viewing the past. In both cases, the cluster replays the run up to
 * an earlier moment and continues from there.
 */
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
class User {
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
  static async start(options: Partial<VirtualClusterOptions> = {}): Promise<User> {
    const user = new User(await VirtualCluster.start({ nodes: 3, seed: 5, ...options }));
    await user.run('run until leader');
    return user;
  }

  run(command: string): Promise<ActionResult> {
    const parsed = parseCommand(command);
    if (parsed.kind === 'error') throw new Error(parsed.message);
    return this.executor.perform(parsed.action);
  }

  async runAll(...commands: readonly string[]): Promise<void> {
    for (const command of commands) await this.run(command);
  }
}

describe('TimeTravel', () => {
  test('a restarted run is the same as that of a new cluster with the same setup', async () => {
    const user = await User.start({ clientPorts: true });
    const pendingWrite = user.run('set color red').catch((error: unknown) => error);
    await user.runAll('run 2ms', 'crash n1');
    const setup = { nodes: 4, seed: 7, timeoutOrder: [2] };
    await user.cluster.time.restart(setup);
    expect(user.cluster.view()).toMatchObject({
      atMs: 0,
      leader: 0,
      time: { isRunning: false, isPast: false },
    });
    expect(user.cluster.nodes.filter(({ state, client }) => state === 'running' && client !== '')).toHaveLength(4);
    expect(await pendingWrite).toMatchObject({ code: 'unknown' });
    await user.run('run until leader n2');
    const { cluster } = await User.start({ ...setup });
    expect(cluster.hash).toBe(user.cluster.hash);
    // The text from `share` contains the new setup, too.
    const { text } = await user.run('share');
    expect(await decodeRun(text)).toMatchObject(setup);
    // Stepping back never shows the previous run.
    for (let i = 0; i < 9; i++) user.cluster.time.control('previousEvent');
    expect(user.cluster.view()).toMatchObject({ atMs: 0, nodes: { length: 4 } });
  });

  test('a pending write is recorded at once, so that sharing and rewinding include it', async () => {
    const user = await User.start();
    const pendingWrite = user.run('set color red via n1').catch((error: unknown) => error);
    // Real commands arrive in separate iterations of the event loop.
    await new Promise((resolve) => setImmediate(resolve));
    const { text } = await user.run('share');
    expect((await decodeRun(text)).actions.map(({ action }) => action.kind)).toContain('request');
    await user.runAll('crash n1', 'undo');
    expect(await pendingWrite).toMatchObject({ code: 'unknown' });
    await user.run('run until color = red within 3s');
  });

  test('undo goes back to just before the last action', async () => {
    const user = await User.start();
    const { cluster } = user;
    const { atMs, leader } = cluster.view();
    const { hash } = cluster;
    await user.runAll(`crash n${leader}`, 'run 700ms');
    expect(cluster.view().leader).not.toBe(leader);
    expect(await user.run('undo')).toMatchObject({ text: `Undone: crash n${leader}` });
    expect(cluster.view()).toMatchObject({ atMs, leader, time: { isRunning: false, isPast: false } });
    expect(cluster.hash).toBe(hash);
    expect(user.events.at(-1)).toMatchObject({ kind: 'undo', atMs, text: `undoes: crash n${leader}` });
    await expect(user.run('undo')).rejects.toThrow('there is no earlier command');
  });

  test('undo restores the last known status of nodes that are down or frozen', async () => {
    const user = await User.start();
    const { cluster } = user;
    const [frozenId = 0, crashedId = 0] = [1, 2, 3].filter((id) => id !== cluster.view().leader);
    await user.runAll('run 100ms', `freeze n${frozenId}`, 'run 100ms', `crash n${crashedId}`, 'run 10ms');
    const { nodes } = cluster.view();
    expect(nodes.every(({ status }) => status !== undefined && status.raft.last.index > 0)).toBe(true);
    await user.runAll('heal', 'run 1s', 'undo');
    expect(cluster.view().nodes).toEqual(nodes);
    const restarting = expect(user.run(`restart n${crashedId}`)).rejects.toThrow('branches off');
    const nodesDuringRestart = cluster.view().nodes;
    await user.runAll('heal', 'undo');
    await restarting;
    expect(cluster.view().nodes).toEqual(nodesDuringRestart);
  });

  test('an action in the past continues the run from there, and discards what came later', async () => {
    const user = await User.start();
    const { cluster } = user;
    const firstLeader = cluster.view().leader;
    await user.runAll('run 100ms', `crash n${firstLeader}`, 'next');
    const { atMs } = cluster.view();
    await user.runAll('run until leader', 'run 300ms');
    const secondLeader = cluster.view().leader;
    cluster.time.control('previousEvent');
    for (let steps = 0; steps < 100 && cluster.view().atMs > atMs; steps++) cluster.time.control('previousTurn');
    expect(cluster.view()).toMatchObject({ atMs, leader: 0, time: { isPast: true } });
    // The ids 1, 2 and 3 add up to 6.
    const thirdNode = 6 - firstLeader - secondLeader;
    await user.run(`isolate n${thirdNode}`);
    expect(cluster.view()).toMatchObject({ atMs, leader: 0, time: { isPast: false } });
    expect(cluster.time.commands().map(({ text }) => text)).toEqual([`crash n${firstLeader}`, `isolate n${thirdNode}`]);
    await user.run('run 1s');
    do {
      expect(cluster.view().leader).toBe(0);
      cluster.time.control('previousTurn');
    } while (cluster.view().atMs > atMs);
    expect(cluster.view().atMs).toBe(atMs);
  });

  test('stepping back stops exactly at each event, and an action there continues from the state shown', async () => {
    const user = await User.start();
    const { cluster } = user;
    await user.runAll(`crash n${cluster.view().leader}`, 'run 1s');
    const visitedTimes: number[] = [];
    const electionEvent = user.events.filter(({ text }) => text.includes('⇒ leader')).at(-1);
    for (let steps = 0; steps < 20 && cluster.view().atMs !== electionEvent?.atMs; steps++) {
      cluster.time.control('previousEvent');
      visitedTimes.push(cluster.view().atMs);
    }
    expect(visitedTimes.at(-1)).toBe(electionEvent?.atMs);
    const { nodes, leader } = cluster.view();
    expect(leader).toBe(electionEvent?.node);
    await user.run('lossy n1>n2 50%');
    expect(cluster.view().nodes).toEqual(nodes);
  });

  test('the command "next" resolves only when its step is complete, even if a slow machine must yield to the event loop many times', async () => {
    const user = await User.start();
    let nowMs = performance.now();
    const clock = vi.spyOn(performance, 'now').mockImplementation(() => (nowMs += 100));
    try {
      const { atMs } = user.cluster.view();
      await user.run('next');
      expect(user.cluster.view().time?.isRunning).toBe(false);
      expect(user.cluster.view().atMs).toBeGreaterThan(atMs);
    } finally {
      clock.mockRestore();
    }
  });

  test('undo fails pending requests with an error that explains why, and keeps client connections open', async () => {
    const user = await User.start({ clientPorts: true });
    const { cluster } = user;
    const address = cluster.node(1).client;
    const socket = connect(Number(address.split(':')[1]), '127.0.0.1');
    await once(socket, 'connect');
    const writing = user.run('set color red');
    const rejection = expect(writing).rejects.toThrow(/^The run branches off at \d\.\d{3} s$/);
    await user.run('undo');
    await rejection;
    expect(cluster.node(1).client).toBe(address);
    socket.write('{"Set":{"key":"color","value":"blue"}}\n');
    const dataEvent = once(socket, 'data');
    for (let i = 0; i < 5; i++) cluster.time.control('faster');
    cluster.time.control('run');
    const [response]: unknown[] = await dataEvent;
    expect(String(response)).toContain('"ok"');
    socket.destroy();
    expect(await user.run('get color')).toEqual({ text: 'blue', confirmedBy: 'index' });
  });

  test('undo restores the workload rate, the set of nodes and the client history', async () => {
    const user = await User.start();
    const { cluster, executor } = user;
    await user.runAll('load on', 'run 500ms');
    const addRejection = expect(user.run('add')).rejects.toThrow('branches off');
    await user.runAll('run 20ms', 'load off', 'undo');
    await addRejection;
    expect(executor.workload.rate).toBeGreaterThan(0);
    expect(cluster.nodes).toHaveLength(4);
    await user.run('undo');
    expect(cluster.nodes).toHaveLength(3);
    await user.run('undo');
    expect(executor.workload.rate).toBe(0);
    expect(cluster.time.commands()).toEqual([]);
    const secondAdd = user.run('add');
    await user.run('run 2s');
    await secondAdd;
    expect(cluster.nodes).toHaveLength(4);
    expect(executor.history.status.violation).toBeUndefined();
  });
});
