/** Tests a cluster in virtual time that is controlled by commands. */
import { execFileSync } from 'node:child_process';
import { afterEach, describe, expect, test } from 'vitest';
import { VirtualCluster } from '../../../src/sim/time-travel/virtual-cluster.ts';
import type { ClusterEvent } from '../../../src/cluster/view.ts';
import { parseAction } from '../../../src/demo/lessons/lesson.ts';
import { Executor } from '../../../src/sim/script/executor.ts';
import { until } from '../../cluster/support.ts';
import { LONG } from '../../support/long.ts';

const NODES = [1, 2, 3, 4, 5];
const students: Student[] = [];

afterEach(async () => {
  for (const student of students.splice(0)) await student.stop();
});

/** A user who types commands, and waits for each step to end before the next one. */
class Student {
  readonly events: ClusterEvent[] = [];
  readonly cluster: VirtualCluster;
  readonly #executor: Executor;
  readonly #completedCommands: Set<string> = new Set();

  private constructor(cluster: VirtualCluster) {
    this.cluster = cluster;
    cluster.onEvent((event) => this.events.push(event));
    this.#executor = new Executor(cluster);
  }

  static async start(seed = 7): Promise<Student> {
    const cluster = await VirtualCluster.start({ nodes: NODES.length, seed });
    const student = new Student(cluster);
    students.push(student);
    await waitForImmediate();
    return student;
  }

  /** Begins each command. A command that needs time completes later, while time runs. */
  async enter(...commands: readonly string[]): Promise<void> {
    for (const command of commands) {
      const { result } = await this.#executor.begin(parseAction(command));
      this.#completedCommands.delete(command);
      result.then(
        () => this.#completedCommands.add(command),
        () => undefined,
      );
      await waitForImmediate();
    }
  }

  /** Steps from event to event until the condition holds. */
  async stepUntil(condition: () => boolean): Promise<void> {
    for (let steps = 0; !condition(); steps++) {
      expect(steps, `${this.events.at(-1)?.text}`).toBeLessThan(200);
      await this.step('event');
    }
  }

  async step(action: 'event' | 'turn'): Promise<void> {
    this.cluster.time.control(action);
    while (this.cluster.view().time?.isRunning === true) await waitForImmediate();
    await waitForImmediate();
  }

  /** Whether a command has succeeded. */
  isDone(command: string): boolean {
    return this.#completedCommands.has(command);
  }

  async stop(): Promise<void> {
    await this.#executor.close();
    await this.cluster.stop();
  }
}

function waitForImmediate(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** Runs an election, a write, a crash of the leader, another write, the old leader's return, and the addition of a node. */
async function runLesson(student: Student): Promise<void> {
  const { cluster } = student;
  await student.stepUntil(() => cluster.view().leader !== 0);
  const firstLeader = cluster.view().leader;
  await student.enter('set color red');
  await student.stepUntil(() => student.isDone('set color red'));
  await student.enter(`crash n${firstLeader}`);
  await student.enter('set color blue');
  await student.stepUntil(() => student.isDone('set color blue'));
  expect(cluster.view().leader).not.toBe(firstLeader);
  await student.enter(`restart n${firstLeader}`);
  await student.enter(`isolate n${firstLeader}`);
  await student.step('turn');
  await student.enter('heal');
  await student.stepUntil(() =>
    cluster.view().nodes.every(({ status }) => status?.local.recentKeys[0]?.value === 'blue'),
  );
  await student.enter('add');
  await student.stepUntil(() => student.isDone('add'));
}

/** Adds, removes and replaces members, while the leader crashes and restarts. */
async function runMemberChanges(student: Student): Promise<void> {
  const { cluster } = student;
  const formatMemberRoles = (): string =>
    cluster
      .view()
      .nodes.map(({ id, memberRole }) => `${id} ${memberRole}`)
      .join(', ');
  await student.stepUntil(() => cluster.view().leader !== 0);
  await student.enter('add');
  expect(cluster.node(6).state).toBe('starting');
  await student.stepUntil(() => student.isDone('add'));
  expect(formatMemberRoles()).toBe('1 voter, 2 voter, 3 voter, 4 voter, 5 voter, 6 voter');
  expect(cluster.view()).toMatchObject({ quorum: 4, runningCount: 6 });
  await student.enter('add learner');
  await student.stepUntil(() => student.isDone('add learner'));
  expect(formatMemberRoles()).toContain('6 voter, 7 learner');
  const firstLeader = cluster.view().leader;
  await student.enter(`crash n${firstLeader}`);
  await student.enter(`restart n${firstLeader}`);
  expect(cluster.node(firstLeader).state).toBe('starting');
  await student.enter('promote n7');
  await student.stepUntil(() => student.isDone('promote n7'));
  await student.enter('remove leader');
  await student.stepUntil(() => student.isDone('remove leader'));
  expect(cluster.nodes).toHaveLength(6);
  await student.enter('replace leader');
  await student.stepUntil(() => student.isDone('replace leader'));
  expect(formatMemberRoles()).toMatch(/^(\d voter, ){5}8 voter$/);
  await student.enter('set color green');
  await student.stepUntil(() => student.isDone('set color green'));
  await student.stepUntil(() =>
    cluster.view().nodes.every(({ status }) => status?.local.recentKeys[0]?.value === 'green'),
  );
}

describe('VirtualCluster', () => {
  test('changes its members', LONG, async () => {
    await runMemberChanges(await Student.start());
  });

  test('rejects a wiped node that tries to rejoin under its old identity', async () => {
    const student = await Student.start();
    const { cluster, events } = student;
    await student.stepUntil(() => cluster.view().leader !== 0);
    await student.enter('set color red');
    await student.stepUntil(() => student.isDone('set color red'));
    const wipedId = cluster.view().leader === 1 ? 2 : 1;
    await cluster.node(wipedId).wipe();
    expect(cluster.view().nodes[wipedId - 1]).toMatchObject({ state: 'crashed', status: undefined });
    void cluster.node(wipedId).restart();
    await student.stepUntil(() => events.filter(({ kind }) => kind === 'rejectPeer').length === 4);
    expect(cluster.view().nodes[wipedId - 1]).toMatchObject({ state: 'running', status: { keys: 0 } });
  });

  test('produces the same run for the same seed and commands', async () => {
    const first = await Student.start();
    const second = await Student.start();
    const other = await Student.start(8);
    await runLesson(first);
    await runLesson(second);
    await runLesson(other);
    expect(first.cluster.view().atMs).toBe(second.cluster.view().atMs);
    expect(first.events).toEqual(second.events);
    expect(first.cluster.hash).toBe(second.cluster.hash);
    expect(other.cluster.hash).not.toBe(second.cluster.hash);
  });

  test('elects another leader while the leader is frozen or isolated, and both old leaders rejoin', async () => {
    const student = await Student.start();
    const { cluster } = student;
    const getLeader = (): number => cluster.view().leader;
    const getState = (id: number): string | undefined => cluster.view().nodes[id - 1]?.state;
    await student.stepUntil(() => getLeader() !== 0);
    const firstLeader = getLeader();
    await student.enter(`freeze n${firstLeader}`);
    expect(getState(firstLeader)).toBe('frozen');
    await student.stepUntil(() => getLeader() !== firstLeader);
    const secondLeader = getLeader();
    await student.enter(`thaw n${firstLeader}`);
    expect(getState(firstLeader)).toBe('running');
    await student.enter(`isolate n${secondLeader}`);
    await student.stepUntil(() => getLeader() !== secondLeader && getLeader() !== 0);
    await student.enter('heal');
    await student.stepUntil(() => {
      const { nodes, term } = cluster.view();
      return nodes.every(({ status }) => status?.raft.term === term && status.raft.leader === getLeader());
    });
    await student.enter('set color red');
    await student.stepUntil(() => student.isDone('set color red'));
  });

  test('finishes starting in a process whose event loop has nothing else to keep it alive', LONG, () => {
    const program = new URL('../../../dist/src/sim/time-travel/virtual-cluster.js', import.meta.url);
    const script = `const { VirtualCluster } = await import('${program.href}');
      const cluster = await VirtualCluster.start({ nodes: 1, seed: 1 });
      console.log(cluster.view().runningCount);
      await cluster.stop();`;
    const output = execFileSync(process.execPath, ['--input-type=module', '-e', script], {
      encoding: 'utf8',
    });
    expect(output).toBe('1\n');
  });

  test('advances time only between the controls `run` and `stop`', async () => {
    const { cluster } = await Student.start();
    await new Promise((resolve) => setTimeout(resolve, 50));
    expect(cluster.view()).toMatchObject({ atMs: 0, leader: 0, time: { isRunning: false } });
    cluster.time.control('run');
    await until('a leader is elected', () => cluster.view().leader !== 0);
    cluster.time.control('stop');
    const { atMs } = cluster.view();
    await new Promise((resolve) => setTimeout(resolve, 50));
    expect(cluster.view().atMs).toBe(atMs);
  });
});

test.each(['cut', 'lossy', 'slow'])('a link can be %s in one direction, and healed', async (fault) => {
  const student = await Student.start();
  const { cluster } = student;
  await student.stepUntil(() => cluster.view().leader !== 0);
  const { leader } = cluster.view();
  const followerId = (leader % NODES.length) + 1;
  const getRole = (id: number): string | undefined =>
    cluster.view().nodes.find((node) => node.id === id)?.status?.raft.role;
  await student.stepUntil(() => getRole(followerId) === 'follower');
  const amount = { cut: '', lossy: ' 100%', slow: ' 5000ms' }[fault] ?? '';
  await student.enter(`${fault} n${leader}>n${followerId}${amount}`);
  expect(cluster.view().links).toMatchObject([{ from: leader, to: followerId, blocked: fault === 'cut' }]);
  // The node receives nothing from its leader, but can reach all other nodes.
  await student.stepUntil(() => getRole(followerId) === 'preCandidate');
  expect(cluster.view().leader).toBe(leader);
  await student.enter(`heal n${leader}>n${followerId}`);
  expect(cluster.view().links).toEqual([]);
  await student.stepUntil(() => getRole(followerId) === 'follower');
});

async function startWithLeader(): Promise<{ student: Student; leader: number }> {
  const student = await Student.start();
  await student.stepUntil(() => student.cluster.view().leader !== 0);
  return { student, leader: student.cluster.view().leader };
}

describe('hardware fault commands', () => {
  test('a leader with a slow clock is replaced', async () => {
    const { student, leader } = await startWithLeader();
    await student.enter(`clock n${leader} slow`);
    await student.stepUntil(() => student.cluster.view().leader !== leader);
    await student.enter(`clock n${leader} normal`);
    expect(student.cluster.view().nodes[leader - 1]?.hardware).toEqual({ disk: 'healthy', clock: 'normal' });
  });

  test('a node with a fast clock times out although heartbeats arrive on time', async () => {
    const { student, leader } = await startWithLeader();
    const fastClockId = (leader % NODES.length) + 1;
    await student.stepUntil(() => student.cluster.view().nodes[fastClockId - 1]?.status?.raft.leader === leader);
    await student.enter(`clock n${fastClockId} fast`);
    await student.stepUntil(() => student.cluster.view().nodes[fastClockId - 1]?.status?.raft.role === 'preCandidate');
    expect(student.cluster.view().leader).toBe(leader);
  });

  test('a failing disk fails the next write only, and the node stops', async () => {
    const { student, leader } = await startWithLeader();
    await student.enter(`disk n${leader} failing`, `set color red via n${leader}`);
    await student.stepUntil(() => student.cluster.view().nodes[leader - 1]?.status?.storage === 'failed');
    await student.enter(`crash n${leader}`, `restart n${leader}`);
    await student.stepUntil(() => student.cluster.view().nodes[leader - 1]?.status?.storage === 'ok');
    expect(student.cluster.view().nodes[leader - 1]?.hardware.disk).toBe('healthy');
  });

  test('a node with a full disk waits, and continues when there is free space again', async () => {
    const { student, leader } = await startWithLeader();
    const fullDiskId = (leader % NODES.length) + 1;
    const getStatus = () => student.cluster.view().nodes[fullDiskId - 1]?.status;
    await student.enter(`disk n${fullDiskId} full`);
    await student.enter('set color red');
    await student.stepUntil(() => student.isDone('set color red') && getStatus()?.storage === 'full');
    expect(getStatus()?.raft.durable).toBeLessThan(
      student.cluster.view().nodes[leader - 1]?.status?.raft.last.index ?? 0,
    );
    await student.enter(`disk n${fullDiskId} healthy`);
    await student.stepUntil(() => getStatus()?.local.recentKeys[0]?.value === 'red');
  });

  test('a slow disk delays a write', async () => {
    const { student, leader } = await startWithLeader();
    const { cluster } = student;
    await student.enter(`disk n${leader} slow`);
    const startedMs = cluster.time.nowMs();
    await student.enter('set color red');
    await student.stepUntil(() => student.isDone('set color red'));
    expect(cluster.time.nowMs() - startedMs).toBeGreaterThan(100);
  });
});
