/**
 * Tests the output and exit codes of the client commands, against a real server that is backed by a fake in-memory
 * store.
 */

import { once } from 'node:events';
import { createServer } from 'node:net';
import { beforeEach, describe, expect, test } from 'vitest';
import { CliOutput } from '../../../src/cli/io/output.ts';
import { run } from '../../../src/cli/main.ts';
import { type OperationResult, createExpiringPut, createCas } from '../../../src/kv/operation.ts';
import { toLatin1, encodeUtf8 } from '../../../src/lib/bytes.ts';
import { type NodeStatus, type Reply, createErrorReply } from '../../../src/net/protocol.ts';
import { decodeWriteOperation } from '../../../src/net/request-kinds.ts';
import type { NodeServer } from '../../../src/server/node-server.ts';
import { FakeService, STATUS } from '../../server/fake-service.ts';
import { startServer } from '../../server/start-server.ts';
import { ClientTimeouts, LONG_TIMEOUT_ARGS } from '../../support/client-timeouts.ts';
import { type CommandResult, MemorySink, createFakeContext, runInProcess } from '../fake-context.ts';

let service: FakeService;
let server: NodeServer;

beforeEach(async () => {
  service = new FakeService();
  server = await startServer(service);
});

async function runCommand(argv: readonly string[], options: { readonly isTty?: boolean } = {}): Promise<CommandResult> {
  const env = { OXIDE_KV_ENDPOINT: `127.0.0.1:${server.port}` };
  return await runInProcess(argv, { env, ...options });
}

const TEXT_WITH_CONTROL_CHARACTERS = '\u001b]0;owned\u0007\u202e';

describe('get', () => {
  beforeEach(() => {
    service.data.set('k', Buffer.from(TEXT_WITH_CONTROL_CHARACTERS));
  });

  test('writes exactly the value to a pipe', async () => {
    expect(await runCommand(['get', 'k'])).toEqual({ code: 0, out: TEXT_WITH_CONTROL_CHARACTERS, err: '' });
  });

  test('writes a sanitized line to a terminal, and the exact value with --raw', async () => {
    const isTty = true;
    expect(await runCommand(['get', 'k'], { isTty })).toEqual({
      code: 0,
      out: '␛]0;owned␇⟨U+202E⟩\n',
      err: '',
    });
    expect(await runCommand(['get', 'k', '--raw'], { isTty })).toEqual({
      code: 0,
      out: TEXT_WITH_CONTROL_CHARACTERS,
      err: '',
    });
  });

  test('--json is safe for a terminal and parses back to the value', async () => {
    const { out } = await runCommand(['get', 'k', '--json'], { isTty: true });
    expect(out).not.toContain('\u001b');
    expect(out).not.toContain('\u202e');
    expect(JSON.parse(out)).toEqual({ found: true, key: 'k', value: TEXT_WITH_CONTROL_CHARACTERS });
  });

  test('sanitizes the name of a missing key', async () => {
    const { code, out, err } = await runCommand(['get', '\u001b[2J']);
    expect({ code, out, err }).toEqual({ code: 1, out: '', err: 'Key "␛[2J" not found\n' });
  });
});

test('set, del and cas change the store and print the result', async () => {
  expect(await runCommand(['set', 'a', '1'])).toMatchObject({
    code: 0,
    out: expect.stringMatching(/^OK, revision \d+\n$/),
  });
  expect(JSON.parse((await runCommand(['set', 'a', '2', '--json'])).out)).toEqual({
    ok: true,
    revision: expect.any(Number),
  });
  expect(await runCommand(['cas', 'a', '2', '3'])).toMatchObject({ code: 0, out: 'OK\n' });
  expect(await runCommand(['cas', 'a', '4', '--absent'])).toMatchObject({
    code: 1,
    err: 'Not set: key "a" already exists\n',
  });
  expect(await runCommand(['cas', 'b', '', '--absent'])).toMatchObject({ code: 0 });
  expect(new Map([...service.data].map(([key, value]) => [key, String.fromCharCode(...value)]))).toEqual(
    new Map([
      ['a', '3'],
      ['b', ''],
    ]),
  );
  expect(await runCommand(['del', 'a'])).toMatchObject({ code: 0, out: 'Deleted\n' });
  expect(await runCommand(['del', 'a'])).toMatchObject({ code: 1, err: 'Key "a" not found\n' });
});

/** Makes the fake service respond to every write operation with the given result. */
function stubWriteResult(result: OperationResult): void {
  service.intercept = (request) =>
    decodeWriteOperation(request) === undefined ? undefined : { kind: 'done', index: 7, result };
}

test('set --ttl gives the key a time to live', async () => {
  stubWriteResult({ kind: 'put', revision: 2, previous: undefined });
  expect(await runCommand(['set', 'a', '1', '--ttl', '30s'])).toMatchObject({
    code: 0,
    out: 'OK, revision 2\n',
  });
  const sentCommand = service.requests.map(decodeWriteOperation).find((command) => command !== undefined);
  expect(sentCommand).toMatchObject({ operation: createExpiringPut('a', '1', 30_000) });
  for (const ttl of ['0s', '104167d']) {
    for (const argv of [
      ['set', 'a', '1'],
      ['cas', 'a', '1', '2'],
    ]) {
      expect(await runCommand([...argv, '--ttl', ttl])).toMatchObject({
        code: 64,
        err: `oxide-kv: Option '--ttl <TIME>' argument '${ttl}' is invalid. Expected a time from 1ms to 104166d\n`,
      });
    }
  }
});

test.each([true, false])('cas --ttl gives the key a time to live if the swap succeeds: %s', async (succeeded) => {
  const put = { kind: 'put', revision: 2, previous: undefined } as const;
  stubWriteResult(succeeded ? put : { ...put, isConditionUnmet: true });
  const { code } = await runCommand(['cas', 'a', '1', '2', '--ttl', '30s']);
  expect(code).toBe(succeeded ? 0 : 1);
  const sentCommand = service.requests.map(decodeWriteOperation).find((command) => command !== undefined);
  expect(sentCommand).toMatchObject({ operation: createCas('a', '1', '2', 30_000) });
});

describe('scan', () => {
  beforeEach(() => {
    for (const key of ['u/1', 'u/2', 'u/3', 'v']) service.data.set(key, Buffer.from(key.toUpperCase()));
  });

  test('prints keys in order, and reports when --limit has cut off the listing', async () => {
    expect(await runCommand(['scan', 'u/'])).toEqual({
      code: 0,
      out: 'u/1\tU/1\nu/2\tU/2\nu/3\tU/3\n',
      err: '',
    });
    expect(await runCommand(['scan', '--limit', '2', '--keys-only'])).toEqual({
      code: 0,
      out: 'u/1\nu/2\n',
      err: 'Stopped after 2 keys; there are more (--limit, --after)\n',
    });
    expect((await runCommand(['scan', '--limit', '1'])).err).toMatch(/^Stopped after 1 key; /);
    expect((await runCommand(['scan', '--limit', '4'])).err).toBe('');
    expect((await runCommand(['scan', 'u/', '--after', 'u/1', '--keys-only'])).out).toBe('u/2\nu/3\n');
    expect(await runCommand(['scan', '--after', 'u/1', '--watch'])).toMatchObject({ code: 64 });
  });

  test.each([[[]], [['--json']]])('%j stops after 1,000 keys only on a terminal', async (options) => {
    for (let i = 0; i < 1500; i++) service.data.set(`many/${i}`, Buffer.from(''));
    const piped = await runCommand(['scan', 'many/', ...options]);
    expect([piped.out.match(/\n/g)?.length, piped.err]).toEqual([1500, '']);
    const shown = await runCommand(['scan', 'many/', ...options], { isTty: true });
    expect([shown.out.match(/\n/g)?.length, shown.err]).toEqual([1000, expect.stringContaining('there are more')]);
  });

  test.each([[[]], [['--json']]])(
    '%j writes no further key until a slow reader has taken the last',
    async (options) => {
      const sink = new MemorySink();
      const lineCountsAtDrain: number[] = [];
      const slowSink = {
        write: (chunk: string | Uint8Array) => !sink.write(chunk),
        on: () => undefined,
        once: (_event: 'drain', listener: () => void) =>
          setImmediate(() => {
            lineCountsAtDrain.push(sink.text.split('\n').length - 1);
            listener();
          }),
      };
      const context = { ...createFakeContext({}), out: new CliOutput(slowSink) };
      expect(await run(['scan', ...options, '-e', `127.0.0.1:${server.port}`], context)).toBe(0);
      expect(lineCountsAtDrain).toEqual([1, 2, 3, 4]);
    },
  );

  test('--json prints one object per line', async () => {
    service.data.set('\u00ff', Buffer.from([0, 255]));
    const { out } = await runCommand(['scan', '--json', '--base64']);
    const keyValues = out
      .trimEnd()
      .split('\n')
      .map((line): unknown => JSON.parse(line));
    expect(keyValues).toHaveLength(5);
    const metadata = { revision: 2, created: 2, version: 1 };
    expect(keyValues[0]).toEqual({ key: 'u/1', valueBase64: 'VS8x', ...metadata });
    expect(keyValues[4]).toEqual({ keyBase64: '/w==', valueBase64: 'AP8=', ...metadata });
  });

  test('--watch lists the keys, and then prints their changes', async () => {
    const metadata = { createRevision: 2, version: 1, lease: 0n };
    const changes = [
      { key: 'u/2', ...metadata, modRevision: 8, value: encodeUtf8('new') },
      { key: 'u/1', ...metadata, modRevision: 9, version: 0, value: encodeUtf8('') },
      { key: 'u/3', ...metadata, modRevision: 10, value: encodeUtf8('not shown') },
    ];
    service.nextWatchEvent = () => ({ kind: 'changes', revision: 10, changes });
    const { out } = await runCommand(['scan', 'u/', '--watch', '--limit', '5']);
    expect(out).toBe('u/1\tU/1\nu/2\tU/2\nu/3\tU/3\nu/2\tnew\nu/1\n');
    const json = await runCommand(['scan', 'u/', '--watch', '--limit', '5', '--json']);
    expect(json.out).toContain(
      '{"key":"u/2","value":"new","revision":8,"created":2,"version":1}\n{"key":"u/1","value":null,"revision":9,"created":2,"version":0}\n',
    );
  });

  test('--watch fetches no more pages than it prints', async () => {
    for (let i = 0; i < 25_000; i++) service.data.set(`v/${i}`, Buffer.from(''));
    expect(await runCommand(['scan', 'v/', '--watch', '--limit', '1'])).toMatchObject({ code: 0, out: 'v/0\t\n' });
    const queries = service.requests.flatMap((request) => (request.kind === 'query' ? [request.query] : []));
    // The first two queries look for the marker of a shard, and for its lock.
    expect(queries).toMatchObject([{ limit: 1 }, { limit: 1 }, { range: { start: 'v/' }, limit: 2 }]);
  });

  test('control characters in keys and values do not reach a terminal', async () => {
    service.data.set(toLatin1(Buffer.from(TEXT_WITH_CONTROL_CHARACTERS)), Buffer.from(TEXT_WITH_CONTROL_CHARACTERS));
    const { out } = await runCommand(['scan'], { isTty: true });
    // oxlint-disable-next-line no-control-regex -- the test checks that no control characters are printed
    expect(out.replaceAll(/[\t\n]/g, '')).not.toMatch(/[\u0000-\u001f\u007f-\u009f\u202e]/);
  });
});

test('a rejection by the store exits with 1 and reports its code', async () => {
  service.intercept = (request) =>
    decodeWriteOperation(request)?.operation.kind === 'put'
      ? { kind: 'error', code: 'too_large', message: 'Cannot store: disk \u001b full' }
      : undefined;
  expect(await runCommand(['set', 'k', 'v'])).toEqual({
    code: 1,
    out: '',
    err: 'oxide-kv: Cannot store: disk ␛ full\n',
  });
  expect(JSON.parse((await runCommand(['set', 'k', 'v', '--json'])).out)).toEqual({
    ok: false,
    code: 'too_large',
    message: 'Cannot store: disk \u001b full',
  });
});

/** Starts a server that reports the given status, and returns its endpoint. */
async function startServerWithStatus(status: NodeStatus): Promise<string> {
  const node = new FakeService();
  node.intercept = (request) => (request.kind === 'status' ? { kind: 'status', status } : undefined);
  return `127.0.0.1:${(await startServer(node)).port}`;
}

/** The status of a node that does not know the client addresses of the members. */
const BASE_STATUS: NodeStatus = {
  ...STATUS,
  members: STATUS.members.map((each) => ({ ...each, client: '' })),
};

const LEADER_STATUS: NodeStatus = {
  ...BASE_STATUS,
  raft: { ...STATUS.raft, id: 2, role: 'leader', term: 3, leader: 2 },
  leader: undefined,
  walBytes: 3_145_728,
  freeBytes: 5 * 2 ** 30,
  quotaUsedBytes: 2 ** 23,
  scrubAgeMs: 60_000,
  quotaBytes: 2 ** 31,
};

/** Returns the role that `status` shows for a leader whose next heartbeat is due at 1050 ms. */
async function readDisplayedRole(raft: Partial<NodeStatus['raft']>): Promise<string | undefined> {
  const node = await startServerWithStatus({
    ...LEADER_STATUS,
    raft: { ...LEADER_STATUS.raft, deadlineMs: 1050, ...raft },
  });
  return (await runCommand(['status', '-e', node])).out.split('\n')[1]?.split(/ {2,}/)[2];
}

describe('status', () => {
  test('shows every member that a node knows', async () => {
    const leader = await startServerWithStatus(LEADER_STATUS);
    const node = await startServerWithStatus({
      ...BASE_STATUS,
      raft: { ...STATUS.raft, role: 'follower', leader: 2 },
      members: BASE_STATUS.members.map((each) => (each.id === 2 ? { ...each, client: leader } : each)),
    });
    const { code, out, err } = await runCommand(['status', '-e', node]);
    expect({ code, err }).toEqual({ code: 0, err: '' });
    expect(
      out
        .trimEnd()
        .split('\n')
        .map((line) => line.split(/ {2,}/)),
    ).toEqual([
      [
        'NODE',
        'ENDPOINT',
        'ROLE',
        'TERM',
        'LEADER',
        'COMMIT',
        'APPLIED',
        'LAST',
        'WAL',
        'FREE',
        'ENGINE',
        'KEYS',
        'REVISION',
        'VERSION',
      ],
      ['1', node, 'follower', '3', '2', '9', '8', '10', '100 B', '2.0 KiB', 'memory', '4', '7', '0.1.0'],
      ['2', leader, 'leader', '3', '2', '9', '8', '10', '3.0 MiB', '5.0 GiB', 'memory', '4', '7', '0.1.0'],
      ['Cluster test'],
    ]);
    const json: unknown = JSON.parse((await runCommand(['status', '--json', '-e', node])).out);
    expect(json).toMatchObject({
      leader: 2,
      nodes: [{ endpoint: node }, { endpoint: leader, wal_bytes: 3_145_728, free_bytes: 5_368_709_120 }],
    });
  });

  test("lists remote members that accept only local clients, and gets the leader's id from a follower if it cannot query the leader", async () => {
    const client = '127.0.0.1:9001';
    const members = STATUS.members.map((each) => ({ ...each, address: `10.0.0.${each.id}:8001`, client }));
    const followerStatus = {
      ...STATUS,
      members,
      raft: { ...STATUS.raft, role: 'follower', leader: 2 },
    } as const;
    const { code, out, err } = await runCommand(['status', '-e', await startServerWithStatus(followerStatus)]);
    expect({ code, err }).toEqual({ code: 0, err: '' });
    const localOnlyText = 'accepts only local clients, on';
    expect(out).toContain(
      `\n2     ${client}   ${localOnlyText} 10.0.0.2\n3     ${client}   ${localOnlyText} 10.0.0.3\n`,
    );
    const leaderlessStatus = { ...followerStatus, raft: { ...followerStatus.raft, leader: 0 } };
    expect((await runCommand(['status', '-e', await startServerWithStatus(leaderlessStatus)])).code).toBe(1);
  });

  test('shows whether a leader has a read lease or is transferring leadership', async () => {
    expect(await readDisplayedRole({ leaseUntilMs: 1225 })).toBe('leader (lease)');
    // A lease that ends before the next heartbeat is not shown.
    expect(await readDisplayedRole({ leaseUntilMs: 1040 })).toBe('leader');
    expect(await readDisplayedRole({ transferTo: 3 })).toBe('leader (transferring to 3)');
  });

  test('reports the leader with the highest term if two nodes claim to be leader', async () => {
    const staleLeaderStatus = { ...LEADER_STATUS, raft: { ...LEADER_STATUS.raft, id: 3, term: 2 } };
    const endpoints = `${await startServerWithStatus(staleLeaderStatus)},${await startServerWithStatus(LEADER_STATUS)}`;
    expect(JSON.parse((await runCommand(['status', '--json', '-e', endpoints])).out)).toMatchObject({
      leader: 2,
    });
  });

  test('exits with 1 and prints the endpoints if they belong to two clusters', async () => {
    const [blue, green] = [
      await startServerWithStatus(LEADER_STATUS),
      await startServerWithStatus({ ...LEADER_STATUS, cluster: 'green' }),
    ];
    const err = `${blue} and ${green} belong to different clusters: list the endpoints of one cluster, or separate shards with +\n`;
    for (const extraArgs of [[], ['--json'], ['--wait', '1ms']]) {
      expect(await runCommand(['status', '-e', `${blue},${green}`, ...extraArgs])).toMatchObject({
        code: 1,
        err,
      });
    }
    expect(await runCommand(['status', '-e', `${blue}+${green}`])).toMatchObject({ code: 0, err: '' });
    expect(await runCommand(['get', 'a', '-e', `${blue},${green}`])).toMatchObject({
      code: 1,
      err: expect.stringContaining('belong to different clusters'),
    });
  });

  test('exits with 1 if there is no leader', async () => {
    const node = await startServerWithStatus({
      ...BASE_STATUS,
      leader: undefined,
      raft: { ...STATUS.raft, leader: 0 },
    });
    const { code, out, err } = await runCommand(['status', '-e', node]);
    expect({ code, err }).toEqual({ code: 1, err: 'No leader among the nodes that answered\n' });
    expect(out).toContain('pre_candidate');
  });

  test('shows a row for an unreachable node', async () => {
    const leader = await startServerWithStatus(LEADER_STATUS);
    await server.close();
    const deadEndpoint = `127.0.0.1:${server.port}`;
    const { code, out } = await runCommand(['status', '-e', `${deadEndpoint},${leader}`]);
    expect(code).toBe(0);
    expect(out).toMatch(new RegExp(`^\\? +${deadEndpoint} +connection refused$`, 'm'));
  });

  const NOT_READY_REPLY: Reply = { kind: 'error', code: 'unavailable', message: 'It is refused by n2' };

  test('--wait retries until every endpoint is ready or the time is up', async () => {
    const node = new FakeService();
    let readinessChecks = 0;
    node.intercept = (request) => {
      // The leader cannot be reached through this node.
      if (request.kind === 'status') return { kind: 'status', status: BASE_STATUS };
      return ++readinessChecks < 3 ? NOT_READY_REPLY : undefined;
    };
    const endpoint = `127.0.0.1:${(await startServer(node)).port}`;
    expect(await runCommand(['status', '--wait', '10s', '-e', endpoint])).toMatchObject({ code: 0, err: '' });
    expect(readinessChecks).toBe(3);
    // The first node is ready, but the second is rejected by its peers.
    service.intercept = ({ kind }) => (kind === 'ready' ? NOT_READY_REPLY : undefined);
    const endpoints = `${endpoint},127.0.0.1:${server.port}`;
    const err = `127.0.0.1:${server.port} is not ready: It is refused by n2\n`;
    expect(await runCommand(['status', '--wait', '150ms', '-e', endpoints])).toMatchObject({ code: 1, err });
    await server.close();
    expect(await runCommand(['status', '--wait', '150ms'])).toMatchObject({
      code: 69,
      err: expect.stringContaining('is not ready: connection refused'),
    });
  });

  test('--wait reads the status again once the nodes are ready', async () => {
    let isReady = false;
    service.intercept = ({ kind }) => {
      if (kind === 'ready') isReady = true;
      const revision = isReady ? 4711 : 1;
      return kind === 'status' ? { kind: 'status', status: { ...LEADER_STATUS, revision } } : undefined;
    };
    expect((await runCommand(['status', '--wait', '10s'])).out).toMatch(/ 4711 /);
  });

  test('--node checks the readiness of only the given node, and reports a node that does not respond', async () => {
    const otherServer = await startServer(new FakeService());
    const members = BASE_STATUS.members.map((each) => ({ ...each, client: `127.0.0.1:${otherServer.port}` }));
    const node = await startServerWithStatus({ ...BASE_STATUS, members });
    const { code, out } = await runCommand(['status', '--node', '-e', node]);
    expect({ code, lines: out.trimEnd().split('\n').length }).toEqual({ code: 0, lines: 3 });
    service.intercept = ({ kind }) => (kind === 'ready' ? NOT_READY_REPLY : undefined);
    expect(await runCommand(['status', '--node', '--json'])).toMatchObject({
      code: 1,
      err: expect.stringContaining('is not ready: It is refused by n2'),
    });
    const unresponsiveService = new FakeService();
    unresponsiveService.deliver = () => undefined;
    const endpoint = `127.0.0.1:${(await startServer(unresponsiveService)).port}`;
    expect((await runCommand(['status', '--node', '-e', endpoint, '--timeout', '300'])).out).toMatch(/no answer/i);
  });
});

describe('member', () => {
  test('list shows all members and the leader', async () => {
    const { code, out } = await runCommand(['member', 'list']);
    expect(code).toBe(0);
    expect(
      out
        .trimEnd()
        .split('\n')
        .map((line) => line.split(/ {2,}/)),
    ).toEqual([
      ['NODE', 'ROLE', 'ADDRESS', 'CLIENTS'],
      ['1', 'voter', '127.0.0.1:8001', '127.0.0.1:9001'],
      ['2', 'voter', '127.0.0.1:8002', '127.0.0.1:9002', 'leader'],
      ['3', 'voter', '127.0.0.1:8003', '-'],
      ['Cluster test'],
    ]);
    const json: unknown = JSON.parse((await runCommand(['member', 'list', '--json'])).out);
    expect(json).toMatchObject({ cluster: 'test', leader: 2 });
  });

  test.each([
    ['whose newest members are not committed', { raft: { ...STATUS.raft, configIndex: 10 } }, 'not committed yet'],
    ['that is not ready, in a store that was never written', { revision: 1 }, 'It stands in for a lost store'],
  ])('list fails at a node %s', async (_, fields, reason) => {
    service.status = { ...STATUS, members: [], ...fields };
    const notReady = { kind: 'error', code: 'unavailable', message: reason } as const;
    service.intercept = ({ kind }) => (kind === 'ready' && 'revision' in fields ? notReady : undefined);
    const result = await runCommand(['member', 'list', '--timeout', '500']);
    expect(result).toMatchObject({ code: 69, out: '', err: expect.stringContaining(reason) });
  });

  test('add advises to wait at the client address of the new node, if that is known', async () => {
    service.status = {
      ...STATUS,
      members: [{ id: 4, role: 'promoting', address: 'four:8001', client: `127.0.0.1:${server.port}` }],
    };
    expect((await runCommand(['member', 'add', '4', 'four:8001'])).out).toContain(
      `--wait 10m -e 127.0.0.1:${server.port}\``,
    );
  });

  test('add, promote and remove each send one change with a read index, and report the result', async () => {
    expect((await runCommand(['member', 'add', '4', '127.0.0.1:8004'])).out).toBe(
      'Node 4 is a member and becomes a voter once it has caught up. Stop no other node until `oxide-kv status --wait 10m -e ITS_CLIENT_ADDRESS` has succeeded at node 4\n',
    );
    await runCommand(['member', 'add', 'n5', '[::1]:8005', '--learner']);
    await runCommand(['member', 'promote', '5']);
    const removeResult = await runCommand(['member', 'remove', '1', '--json']);
    expect(removeResult).toEqual({ code: 0, out: '{"ok":true,"index":4}\n', err: '' });
    const change = { kind: 'changeMembers', knownIndex: service.status.raft.commit };
    expect(service.requests.filter(({ kind }) => kind === 'changeMembers')).toEqual([
      { ...change, changes: [{ kind: 'add', node: 4, address: '127.0.0.1:8004' }] },
      { ...change, changes: [{ kind: 'addLearner', node: 5, address: '[::1]:8005' }] },
      { ...change, changes: [{ kind: 'promote', node: 5 }] },
      { ...change, changes: [{ kind: 'remove', node: 1 }] },
    ]);
  });

  test('a rejection is reported with a message, a code and exit code 1', async () => {
    service.intercept = ({ kind }) =>
      kind === 'query' ? undefined : { kind: 'error', code: 'already_member', message: 'Node 4 is a member already' };
    const argv = ['member', 'add', '4', '127.0.0.1:8004'];
    expect(await runCommand(argv)).toMatchObject({
      code: 1,
      err: expect.stringContaining('is a member already'),
    });
    expect(JSON.parse((await runCommand([...argv, '--json'])).out)).toMatchObject({ code: 'already_member' });
  });

  test.each([
    [['member'], 'needs ACTION'],
    [['member', 'grow'], 'There is no action "grow"'],
    [['member', 'add'], "Missing required argument 'ID'"],
    [['member', 'add', '0', 'a:1'], '"0" is not a node id'],
    [['member', 'add', '4', 'a'], 'ADDR is "a", expected HOST:PORT'],
    [['member', 'list', '4'], "Too many arguments for 'list'"],
  ])('%j is a usage error', async (argv, message) => {
    const { code, err } = await runCommand(argv);
    expect(code).toBe(64);
    expect(err).toContain(message);
    expect(service.requests.filter(({ kind }) => kind !== 'status')).toEqual([]);
  });
});

test('suggests a cause when the port does not serve clients', async () => {
  const closingServer = createServer((socket) => socket.once('data', () => socket.end()));
  const httpServer = createServer((socket) => socket.end('HTTP/1.1 400 Bad Request\r\n\r\n'));
  const messages: string[] = [];
  for (const unrelatedServer of [closingServer, httpServer]) {
    await once(unrelatedServer.listen(0, '127.0.0.1'), 'listening');
    const address = unrelatedServer.address();
    const port = typeof address === 'object' ? address?.port : undefined;
    const argv = ['get', 'k', '-e', `127.0.0.1:${port}`];
    const { code, err } = await runCommand(argv);
    messages.push(`${code} ${err}`);
    unrelatedServer.close();
  }
  expect(messages).toEqual([
    expect.stringMatching(/^69 .*check that this is the client port, and set "ca" if the node requires TLS$/m),
    expect.stringMatching(/^69 .*another program listens there/),
  ]);
});

test('a command that times out reports that there is no leader, and suggests the status command', async () => {
  const timeouts = new ClientTimeouts();
  service.status = { ...STATUS, leader: undefined };
  service.deliver = (send, request) => (request.kind === 'status' ? send() : undefined);
  const endpoint = `127.0.0.1:${server.port}`;
  const { err } = await timeouts.expireAfterAttempts(1, runCommand(['get', 'k', '-e', endpoint, ...LONG_TIMEOUT_ARGS]));
  expect(err).toBe(
    `oxide-kv: No answer in time: no leader is known. For the state of the nodes, run \`oxide-kv status -e ${endpoint}\`\n`,
  );
});

test.each([
  ['get', 'k'],
  ['set', 'k', 'v'],
])("%s reports the node's last error when it times out", async (...argv) => {
  const timeouts = new ClientTimeouts();
  service.status = { ...STATUS, leader: undefined, members: [] };
  service.intercept = ({ kind }) =>
    kind === 'status' ? undefined : createErrorReply('unavailable', 'This node waits to be added to a cluster');
  // The command begins with two reads at once, which look for the marker of a shard.
  const { err } = await timeouts.expireAfterFailures(
    2,
    runCommand([...argv, '-e', `127.0.0.1:${server.port}`, ...LONG_TIMEOUT_ARGS]),
  );
  expect(err).toMatch(/^oxide-kv: No answer in time: This node waits to be added to a cluster/);
});

test('transfer prints the id of the new leader', async () => {
  expect(await runCommand(['transfer', '2'])).toEqual({ code: 0, out: 'Node 2 is the leader\n', err: '' });
  expect((await runCommand(['transfer', '--json'])).out).toBe('{"ok":true,"leader":3}\n');
  expect((await runCommand(['transfer', 'x'])).code).toBe(64);
});

test('transfer reports an unknown outcome if the target may still become leader', async () => {
  const timeouts = new ClientTimeouts();
  const reason = 'Node 2 did not take over in time; it may still become leader';
  const message = `Outcome unknown: ${reason}. For the state of the nodes, run \`oxide-kv status\``;
  service.intercept = () => ({ kind: 'error', code: 'unknown', message: reason });
  expect(await timeouts.expireAfterAttempts(2, runCommand(['transfer', '2', ...LONG_TIMEOUT_ARGS]))).toEqual({
    code: 75,
    out: '',
    err: `oxide-kv: ${message}\n`,
  });
  expect(
    JSON.parse(
      (await timeouts.expireAfterAttempts(2, runCommand(['transfer', '2', ...LONG_TIMEOUT_ARGS, '--json']))).out,
    ),
  ).toEqual({
    ok: false,
    code: 'unknown',
    message,
  });
});

test('snapshot sends a request to every endpoint', async () => {
  const otherServer = await startServer(new FakeService());
  const endpoints = [`127.0.0.1:${server.port}`, `127.0.0.1:${otherServer.port}`];
  const { code, out } = await runCommand(['snapshot', '-e', endpoints.join(',')]);
  expect(code).toBe(0);
  expect(out).toBe(endpoints.map((each) => `${each} has saved a snapshot up to index 1\n`).join(''));
});

test('snapshot continues with the other endpoints when one is down', async () => {
  const otherServer = await startServer(new FakeService());
  const [deadEndpoint, liveEndpoint] = [`127.0.0.1:${otherServer.port}`, `127.0.0.1:${server.port}`];
  await otherServer.close();
  const err = `${deadEndpoint} has saved no snapshot: connection refused\n`;
  const out = `${liveEndpoint} has saved a snapshot up to index 1\n`;
  expect(await runCommand(['snapshot', '-e', `${deadEndpoint},${liveEndpoint}`])).toEqual({
    code: 1,
    out,
    err,
  });
  expect(await runCommand(['snapshot', '-e', deadEndpoint])).toEqual({ code: 69, out: '', err });
  expect((await runCommand(['snapshot', '--json', '-e', `${deadEndpoint},${liveEndpoint}`])).out).toBe(
    `{"endpoint":"${deadEndpoint}","code":"unavailable","message":"connection refused"}\n{"endpoint":"${liveEndpoint}","index":2}\n`,
  );
});

test('a failed import reports how many keys it set, and why it stopped', async () => {
  const lines = Array.from({ length: 100 }, (_, i) => `{"key":"k${i}","value":"v"}\n`).join('');
  const result = { kind: 'txn', succeeded: true, revision: 2, responses: [] } as const;
  const replies: Reply[] = [{ kind: 'done', index: 7, result }, createErrorReply('too_large', 'That is too much')];
  service.intercept = (request) => (decodeWriteOperation(request) === undefined ? undefined : replies.shift());
  const env = { OXIDE_KV_ENDPOINT: `127.0.0.1:${server.port}` };
  expect(await runInProcess(['import', '-'], { env, stdin: lines })).toEqual({
    code: 1,
    out: '',
    err: 'oxide-kv: The import stopped after 60 keys: That is too much; it is safe to import the file again\n',
  });
});
