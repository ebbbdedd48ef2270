/** Tests what `top` makes of the answers of nodes, without a cluster. */

import { expect, onTestFinished, test, vi } from 'vitest';
import { run } from '../../../src/cli/main.ts';
import type { UiState } from '../../../src/dashboard/state/dashboard-state.ts';
import { measureWidth } from '../../../src/dashboard/terminal/text.ts';
import { EventDetector } from '../../../src/dashboard/top/events.ts';
import { RemoteKeyspace, type Replica } from '../../../src/dashboard/top/keyspace.ts';
import { type Member, updateMembers } from '../../../src/dashboard/top/members.ts';
import type { ProbeState } from '../../../src/dashboard/top/probe.ts';
import { parseStatus } from '../../../src/dashboard/top/status.ts';
import { inspectMember, summarizeMembers, summarizeRemoteCluster } from '../../../src/dashboard/top/summary.ts';
import type { NodeStatus } from '../../../src/net/protocol.ts';
import { toStatusDocument } from '../../../src/server/json-lines/replies.ts';
import { createFakeContext, runInProcess } from '../../cli/fake-context.ts';
import { FakeService, STATUS } from '../../server/fake-service.ts';
import { startServer } from '../../server/start-server.ts';
import { drawScreen, LARGE_TERMINAL, SMALL_TERMINAL } from '../support.ts';

const IDS = [1, 2, 3];
const ESCAPE = '\u001b]0;owned\u0007\n';
const getEndpoint = (id: number): string => `10.0.0.${id}:9001`;

function createStatus(id: number, leader: number, term: number, changes: Partial<NodeStatus> = {}): NodeStatus {
  const peers = IDS.filter((each) => id === leader && each !== id).map((each) => ({
    id: each,
    mode: 'replicate' as const,
    match: 12,
    next: 13,
  }));
  return {
    ...STATUS,
    raft: {
      ...STATUS.raft,
      id,
      leader,
      term,
      peers,
      role: id === leader ? 'leader' : 'follower',
      last: { index: 10, term },
    },
    members: IDS.map((each) => ({
      id: each,
      role: 'voter',
      address: `10.0.0.${each}:8001`,
      client: getEndpoint(each),
    })),
    ...changes,
  };
}

/** Returns the members after a round of requests. A string stands for the failure of the node at that position. */
function observe(previous: readonly Member[], ...answers: readonly (NodeStatus | string)[]): readonly Member[] {
  const probes = answers.map((answer, i): [string, ProbeState] => [
    getEndpoint(i + 1),
    typeof answer === 'string'
      ? { status: undefined, failure: { reason: answer, isPermanent: false } }
      : { status: parseStatus(toStatusDocument(answer)), failure: undefined },
  ]);
  return updateMembers(previous, new Map(probes), STATUS.cluster);
}

function draw(members: readonly Member[], terminal = SMALL_TERMINAL, page?: UiState['page']): string {
  const dashboard = {
    uiState: { filter: '', scrollOffset: 0, page },
    controls: { unavailableKeys: [], commandHint: '', commandNames: [], commandHelp: [] },
    selectedNodeId: 1,
    summary: summarizeRemoteCluster(members),
    nodes: summarizeMembers(members),
    keyspace: new RemoteKeyspace().buildView([]),
    events: [],
    throughput: [],
    inspectedNode: members[0] && inspectMember(members[0]),
    tour: undefined,
  };
  return drawScreen(dashboard, terminal);
}

test('nothing is shown for a node that never answered, and the values of one that no longer does are marked', () => {
  const before = observe([], createStatus(1, 1, 3), createStatus(2, 1, 3), 'silence');
  expect(draw(before)).toMatch(/n3 \? unknown +\? +– +– no answer …\.3 +│/);
  expect(draw(before)).toMatch(/state +host +\d/);
  expect(draw(before)).toMatch(/n1 ★ LEADER +3 +9 +90% running/);
  expect(draw(before, LARGE_TERMINAL)).toContain('─ 10.0.0.3:9001 ─');

  const frame = draw(observe(before, 'silence', 'silence', 'silence'));
  expect(frame).toMatch(/UNKNOWN +leader \? +term 3\? +answering 0\/3/);
  expect(frame).toContain('last seen at revision 7  ? writes/s');
  expect(frame).toMatch(/n1 \? unknown +3\? +– +– no answer .* 1 +\? +│/);
  expect(frame).not.toMatch(/crash|read back|linearizable|▌ /);
});

test.each([
  ['HEALTHY', 1, [createStatus(1, 1, 3), createStatus(2, 1, 3), createStatus(3, 1, 3)]],
  ['DEGRADED', 1, [createStatus(1, 1, 3, { silentPeers: [3] }), createStatus(2, 1, 3), createStatus(3, 1, 3)]],
  ['DEGRADED', 2, [createStatus(1, 1, 3), createStatus(2, 2, 4), createStatus(3, 2, 4)]],
  ['HEALTHY', 1, [createStatus(1, 1, 3), 'silence', 'connection refused']],
  ['DEGRADED', 1, [createStatus(1, 1, 3, { silentPeers: [3] }), 'silence', 'silence']],
  ['UNKNOWN', 1, ['silence', createStatus(2, 1, 3), createStatus(3, 1, 3)]],
  ['UNKNOWN', 0, [createStatus(1, 0, 3), 'silence', 'silence']],
  ['NO LEADER', 0, [createStatus(1, 0, 3), createStatus(2, 0, 3), 'silence']],
])('the health is %s with leader %i (%#)', (health, leader, answers) => {
  expect(summarizeRemoteCluster(observe([], ...answers))).toMatchObject({ health, leader });
});

test('top and status say that a node has stopped because of a conflict, and do not blame its disk', async () => {
  const status = createStatus(1, 0, 3, { storage: 'conflict', members: [] });
  const members = observe([], status, createStatus(2, 2, 3), createStatus(3, 2, 3));
  expect(draw(members)).toMatch(/DEGRADED.*n1 ○ follower .* conflict/s);
  expect(draw(members, LARGE_TERMINAL, 'details')).not.toContain('disk');

  const service = new FakeService();
  service.status = status;
  const { port } = await startServer(service);
  expect((await runInProcess(['status', '-e', `127.0.0.1:${port}`])).out).toContain('stopped, conflict');
});

test('the leader tells which of the members that cannot be asked follow it', () => {
  const members = observe([], createStatus(1, 1, 3, { silentPeers: [3] }), 'silence', 'silence');
  expect(summarizeRemoteCluster(members).outcome?.text).toBe(
    'n1 leads in term 3. It is followed by n2. It gets no replies from n3. No answer here from n2 n3.',
  );
});

test.each([
  ['oxide-kv-0.kv.example', 'oxide-kv-1.kv.example', 'oxide-kv-2.kv.example'],
  ['the-store-of-the-payments-team-in-europe-1', 'the-store-of-the-payments-team-in-europe-10', 'the-store'],
  ['[2001:db8:0:1::a]', '[2001:db8:0:1::b]', '[2001:db8:0:2::a]'],
  [
    'kv-0.oxide-kv.default.svc.cluster.east',
    'kv-0.oxide-kv.default.svc.cluster.west',
    'kv-1.oxide-kv.default.svc.cluster.east',
  ],
])('shortened hosts still differ, in the table and on the cards: %s', (...hosts) => {
  const members = observe([], createStatus(1, 1, 3)).map((member, i) => ({ ...member, address: `${hosts[i]}:9001` }));
  const tableNames = draw(members).match(/(?<=(?:running|no answer) +)\S{1,10}(?= )/g);
  const cardNames = draw(members, LARGE_TERMINAL).match(/(?<=[╰┗][─━] )\S+/g);
  expect(new Set(tableNames).size, draw(members)).toBe(3);
  expect(new Set(cardNames).size, draw(members, LARGE_TERMINAL)).toBe(3);
});

test('a matchIndex is not ahead of the log that is drawn beside it', () => {
  const nodes = summarizeMembers(observe([], createStatus(1, 1, 3), createStatus(2, 1, 3), 'silence'));
  expect(nodes.map(({ progress }) => progress?.matchIndex)).toEqual([undefined, 10, 12]);
});

test('the last answers are forgotten when a node has begun anew', () => {
  const before = observe([], createStatus(1, 1, 3), createStatus(2, 1, 3), 'silence');
  expect(observe(before, createStatus(1, 0, 3), 'silence', 'silence')[1]?.lastStatus).toBeDefined();
  expect(observe(before, createStatus(1, 0, 0), 'silence', 'silence')[1]?.lastStatus).toBeUndefined();

  // A new cluster can reach the term of the old one between two requests.
  const status = createStatus(1, 1, 3);
  const shortLog = { ...status, raft: { ...status.raft, commit: 1, applied: 1, last: { index: 1, term: 3 } } };
  expect(observe(before, shortLog, 'silence', 'silence')[1]?.lastStatus).toBeUndefined();
});

test('an answer does not count for another member, or for another cluster', () => {
  const members = observe(
    [],
    createStatus(1, 1, 3),
    createStatus(1, 1, 3),
    createStatus(3, 3, 9, { cluster: 'other' }),
  );
  expect(members.map(({ failure }) => failure)).toEqual([
    undefined,
    'n1 answers at its address',
    'a node of another cluster answers at its address',
  ]);
});

test('it says when another cluster has taken the addresses', () => {
  const stopped = observe(observe([], createStatus(1, 1, 3)), 'connection refused');
  const replaced = observe(stopped, createStatus(1, 1, 1, { cluster: 'other' }));
  expect(draw(stopped)).toContain('They may be down');
  expect(draw(replaced)).toContain('another cluster does');

  const detector = new EventDetector();
  detector.observe(stopped, 0);
  expect(detector.observe(replaced, 1)).toMatchObject([{ node: 1, text: expect.stringContaining('another cluster') }]);
});

test('each change is one event', () => {
  const detector = new EventDetector();
  let members: readonly Member[] = [];
  const listEvents = (atMs: number, ...answers: readonly (NodeStatus | string)[]): readonly string[] => {
    members = observe(members, ...answers);
    return detector.observe(members, atMs).map(({ node, text }) => `${node} ${text}`);
  };
  const createLeader = (silentPeers: number[], ...problems: string[]): NodeStatus =>
    createStatus(2, 2, 4, { silentPeers, problems });
  const follower = createStatus(3, 2, 4);

  expect(listEvents(0, 'connection refused', createLeader([1, 3]), follower)).toEqual([
    '0 members: n1 n2 n3',
    '1 no answer: connection refused',
    '2 leads in term 4',
    '3 follows n2 in term 4',
  ]);
  expect(listEvents(1000, 'silence', createLeader([1], 'It waits for 1 s'), follower)).toEqual([
    '2 gets no replies from n1',
    '2 reports: It waits for 1 s',
  ]);
  expect(listEvents(2000, 'silence', createLeader([1], 'It waits for 2 s'), follower)).toEqual([]);
  expect(listEvents(3000, createStatus(1, 2, 4), createLeader([]), follower)).toEqual([
    '1 follows n2 in term 4',
    '2 now gets replies from n1',
  ]);
});

test.each([
  [{ raft: null }, 'status.raft is null'],
  [{ revision: -1 }, 'status.revision is -1'],
  [{ storage: ESCAPE }, 'status.storage is "␛'],
  [{ problems: Array.from({ length: 1000 }, () => '') }, 'a list of at most 256'],
  [{ members: [STATUS.members[0], STATUS.members[0]] }, 'status.members is a list'],
  [{ members: Array.from({ length: 33 }, (_, i) => ({ ...STATUS.members[0], id: i + 1 })) }, 'at most 32'],
  [{ term_starts: undefined }, 'status.term_starts is missing'],
])('an invalid status is rejected (%#)', (changes, message) => {
  expect(() => parseStatus({ ...toStatusDocument(STATUS), ...changes })).toThrow(message);
});

test('long texts and a long list of problems are shortened', () => {
  const problems = Array.from({ length: 200 }, () => 'a '.repeat(2000));
  const status = parseStatus(toStatusDocument({ ...STATUS, problems }));
  expect(status.problems).toEqual(Array.from({ length: 64 }, () => `${'a '.repeat(499)}a…`));
});

test('hostile texts and numbers neither reach the terminal nor break the frame', () => {
  const huge = Number.MAX_SAFE_INTEGER;
  const status = createStatus(1, 1, huge, {
    problems: [ESCAPE + 'x'.repeat(10_000)],
    quotaUsedBytes: huge,
    members: [1, 2, huge].map((id) => ({ id, role: 'voter', address: ESCAPE, client: ESCAPE })),
  });
  const members = observe([], { ...status, raft: { ...status.raft, commit: huge, last: { index: huge, term: huge } } });

  for (const terminal of [SMALL_TERMINAL, LARGE_TERMINAL]) {
    for (const page of [undefined, 'details'] as const) {
      const frame = draw(members, terminal, page);
      const lines = frame.split('\n');
      expect(frame).toContain('␛]0;owned␇␊');
      expect(lines.length, frame).toBe(terminal.height - 1);
      expect(Math.max(...lines.map(measureWidth)), frame).toBeLessThan(terminal.width);
    }
  }
  const events = new EventDetector().observe(members, 0);
  expect(events.map(({ text }) => text).join()).toMatch(/^\P{Cc}{1,2000}$/u);
});

test('keys that lag are marked, and a replica that no longer answers is unknown', async () => {
  vi.useFakeTimers({ toFake: ['performance'] });
  onTestFinished(() => void vi.useRealTimers());
  const keyValue = { key: 'big', value: new Uint8Array(2e6), createRevision: 2, modRevision: 2, version: 1, lease: 0n };
  const readPage = vi.fn<NonNullable<Replica['probe']>['readPage']>(async () => ({
    kind: 'page',
    revision: 2,
    keyValues: [keyValue],
    more: false,
  }));
  const keyspace = new RemoteKeyspace();
  const window = { filter: '', offset: 0, count: 5 };
  await keyspace.update(
    [1, 2].map((id) => ({ id, revision: 2, probe: { readPage } })),
    window,
  );

  vi.advanceTimersByTime(2000);
  const replicas = [
    { id: 1, revision: 3, probe: { readPage } },
    { id: 2, revision: 0, probe: undefined },
  ];
  await keyspace.update(replicas, window);
  expect(readPage).toHaveBeenCalledTimes(2);
  expect(keyspace.buildView(replicas)).toMatchObject({ staleRevision: 2, rows: [{ key: 'big', unknownNodeIds: [2] }] });
});

test('without a terminal, the command waits for a member and then prints events', async () => {
  const service = new FakeService();
  service.status = { ...STATUS, members: [] };
  const server = await startServer(service);
  const endpoint = `127.0.0.1:${server.port}`;
  const context = createFakeContext({});
  const exitCode = run(['top', '-e', endpoint], context);

  await expect
    .poll(() => context.errSink.text)
    .toContain(`Waiting for ${endpoint}: it is no member of a cluster yet\n`);
  service.status = createStatus(1, 1, 3, { members: [{ id: 1, role: 'voter', address: '', client: endpoint }] });
  await expect.poll(() => context.outSink.text).toMatch(/^[\d.]+ - members: n1\n[\d.]+ n1 leads in term 3\n$/);
  context.outSink.breakPipe();
  expect(await exitCode).toBe(0);
});

test('an etcd is refused', async () => {
  const { code, err } = await runInProcess(['top', '-e', 'etcd://127.0.0.1:2379']);
  expect(code).toBe(64);
  expect(err).toContain('oxide-kv status -e etcd://127.0.0.1:2379');
});

test('a joint configuration shows both majorities, and which of them the leader lacks', () => {
  const roles = ['voter', 'leaving', 'joining'] as const;
  const answer = (id: number, leader: number): NodeStatus => {
    const status = createStatus(id, leader, 2);
    const members = status.members.map((member, i) => ({ ...member, role: roles[i] ?? 'voter' }));
    return { ...status, raft: { ...status.raft, configIndex: 10 }, members, silentPeers: id === leader ? [3] : [] };
  };

  const screen = draw(observe([], answer(1, 1), answer(2, 1), 'refused'));
  expect(screen).toMatch(/C-old 2\/2 +C-new 1\/2/);
  expect(screen).toMatch(/C-old is n1 n2, C-new is n1 n3\. n1 hears no majority of\s+C-new/);
  expect(screen).toMatch(/n2 ○ .* C-old,new/);
  expect(draw(observe([], answer(1, 0), 'refused', answer(3, 0)))).toMatch(/No majority of C-old\s+answers/);
});
