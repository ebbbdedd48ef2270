/** Tests `oxide-kv` end to end, with servers in their own processes, real threads and real ports. */
import { execFile } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { NodeServer } from '../../src/server/node-server.ts';
import { parseLevelFragment } from '../../src/learn/lessons/level-link.ts';
import { until } from '../cluster/support.ts';
import { FakeService, isOpenSessionRequest } from '../server/fake-service.ts';
import { ClientTimeouts, LONG_TIMEOUT_ARGS } from '../support/client-timeouts.ts';
import { findFreePorts } from '../support/ports.ts';
import { startServe } from './serve-fixture.ts';
import { runInProcess } from './fake-context.ts';
import { BIN, runCli, CliProcess } from './processes.ts';

let directory = '';

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'oxide-kv-cli-'));
});

afterAll(async () => {
  await rm(directory, { recursive: true, force: true });
});

describe('without a server', () => {
  test('usage errors exit with 64 and one hint', async () => {
    expect(await runCli(['gte', 'k'])).toEqual({
      exitStatus: 64,
      out: '',
      err: 'oxide-kv: Unknown command "gte"\nDid you mean "get"?\n',
    });
  });

  test('a client reports that no server is listening, and how to start one', async () => {
    const endpoint = `127.0.0.1:${await findFreePorts(1)}`;
    const message = `Cannot reach ${endpoint}: connection refused. Start one with \`oxide-kv serve\``;
    const env = { OXIDE_KV_ENDPOINT: endpoint };
    expect(await runInProcess(['get', 'k', '--timeout', '1000'], { env })).toEqual({
      code: 69,
      out: '',
      err: `oxide-kv: ${message}\n`,
    });
    const json = await runInProcess(['set', 'k', 'v', '--timeout', '1000', '--json'], { env });
    expect({ ...json, out: JSON.parse(json.out) }).toEqual({
      code: 69,
      out: { ok: false, code: 'unavailable', message },
      err: '',
    });
    const status = await runInProcess(['status', '--timeout', '1000'], { env });
    expect(status.code).toBe(69);
    expect(status.out).toContain(`${endpoint}  connection refused`);
  });

  test('a write without a response is reported as having an unknown outcome', async () => {
    const timeouts = new ClientTimeouts();
    const service = new FakeService();
    service.deliver = (send, request) => {
      if (request.kind === 'status' || isOpenSessionRequest(request)) send();
    };
    const server = await NodeServer.listen({ host: '127.0.0.1', port: 0, service, forward: true });
    const address = `127.0.0.1:${server.port}`;
    const command = runInProcess(['set', 'k', 'v', '--json', ...LONG_TIMEOUT_ARGS, '-e', address]);
    await until('the node has the write', () => service.writeCount > 0);
    const result = await timeouts.expire(command);
    expect(JSON.parse(result.out)).toMatchObject({
      ok: false,
      code: 'unknown',
      message: expect.stringContaining('may or may not have happened'),
    });
    expect(result.code).toBe(75);
    await server.close();
  });

  test.each(['20.18.3', '21.7.3', '22.11.0'])('Node.js %s is rejected with a one-line message', async (version) => {
    const script = `
      Object.defineProperty(process.versions, 'node', { value: '${version}' });
      await import(${JSON.stringify(pathToFileURL(BIN).href)});
    `;
    const result = await new Promise<{ code: unknown; stderr: string }>((resolve) => {
      execFile(process.execPath, ['--input-type=module', '-e', script], (error, _, stderr) => {
        resolve({ code: error?.code, stderr });
      });
    });
    expect(result.code).toBe(1);
    expect(result.stderr).toMatch(new RegExp(`^Oxide-KV needs Node.js 20.19, 22.12 or newer; this is ${version}.*\n$`));
  });
});

describe('serve', () => {
  let server: CliProcess;
  let dataDir = '';
  let port = 0;
  let env: Record<string, string> = {};

  beforeAll(async () => {
    dataDir = join(directory, 'serve');
    ({ server, port, env } = await startServe(dataDir));
  });

  afterAll(async () => {
    await server.stop('SIGKILL');
  });

  test('set, get, cas, scan, del', async () => {
    expect(await runInProcess(['set', 'greeting', 'hello'], { env })).toMatchObject({
      code: 0,
      out: expect.stringMatching(/^OK, revision [0-9]+\n$/),
    });
    expect(await runInProcess(['get', 'greeting'], { env })).toEqual({ code: 0, out: 'hello', err: '' });
    expect(await runInProcess(['cas', 'greeting', 'hello', 'ciao'], { env })).toMatchObject({
      code: 0,
      out: 'OK\n',
    });
    expect(await runInProcess(['cas', 'greeting', 'hello', 'ciao'], { env })).toEqual({
      code: 1,
      out: '',
      err: 'Not set: key "greeting" does not hold the expected value\n',
    });
    expect(await runInProcess(['cas', 'greeting', 'x', '--absent', '--json'], { env })).toMatchObject({
      code: 1,
      out: expect.stringContaining('"code":"compare_failed"'),
    });
    expect(await runInProcess(['scan', 'greet'], { env })).toEqual({
      code: 0,
      out: 'greeting\tciao\n',
      err: '',
    });
    expect(await runInProcess(['scan', 'nothing'], { env })).toEqual({ code: 0, out: '', err: '' });
    expect(await runInProcess(['del', 'greeting'], { env })).toMatchObject({ code: 0, out: 'Deleted\n' });
    expect(await runInProcess(['del', 'greeting', '--json'], { env })).toMatchObject({
      code: 1,
      out: '{"ok":true,"existed":false}\n',
    });
    expect(await runInProcess(['get', 'greeting'], { env })).toEqual({
      code: 1,
      out: '',
      err: 'Key "greeting" not found\n',
    });
    expect(await runInProcess(['get', 'greeting', '--json'], { env })).toMatchObject({
      code: 1,
      out: '{"found":false,"key":"greeting"}\n',
    });
    await Promise.all(['a/1', 'a/2', 'b'].map((key) => runInProcess(['set', key, '1'], { env })));
    expect(await runInProcess(['del', '--prefix', 'a/'], { env })).toMatchObject({
      code: 0,
      out: 'Deleted 2 keys\n',
    });
    expect(await runInProcess(['del', '--prefix', 'a/'], { env })).toMatchObject({
      code: 1,
      err: 'No key begins with "a/"\n',
    });
    expect(await runInProcess(['del', '--prefix', '', '--json'], { env })).toMatchObject({
      out: '{"ok":true,"deleted":1}\n',
    });
  });

  test('binary values pass unchanged from standard input to standard output', async () => {
    const bytes = Buffer.from([0, 255, 27, 91, 10, 13, 128]);
    expect(await runCli(['set', 'bytes', '-'], { env, stdin: bytes })).toMatchObject({ exitStatus: 0 });
    const getProcess = new CliProcess(['get', 'bytes'], { env });
    const parts: Buffer[] = [];
    getProcess.child.stdout.on('data', (part: Buffer) => parts.push(part));
    await getProcess.finished;
    expect(Buffer.concat(parts).equals(bytes)).toBe(true);
    expect(await runInProcess(['get', 'bytes', '--base64'], { env })).toMatchObject({
      out: `${bytes.toString('base64')}\n`,
    });
    expect(JSON.parse((await runInProcess(['get', 'bytes', '--json'], { env })).out)).toEqual({
      found: true,
      key: 'bytes',
      valueBase64: bytes.toString('base64'),
    });
  });

  test('status shows every node, whichever node is queried', async () => {
    const allEndpointsResult = await runInProcess(['status'], { env });
    expect(allEndpointsResult.code).toBe(0);
    const lines = allEndpointsResult.out.trimEnd().split('\n');
    expect(lines[0]).toMatch(
      /^NODE +ENDPOINT +ROLE +TERM +LEADER +COMMIT +APPLIED +LAST +WAL +FREE +ENGINE +KEYS +REVISION +VERSION$/,
    );
    expect(lines).toHaveLength(5);
    expect(lines.filter((line) => / leader /.test(line))).toHaveLength(1);
    const { leader, nodes } = JSON.parse((await runInProcess(['status', '--json'], { env })).out);
    expect(nodes.map((node: { raft: { id: number } }) => node.raft.id)).toEqual([1, 2, 3]);
    const follower = `127.0.0.1:${port + (leader === 1 ? 1 : 0)}`;
    const followerResult = await runInProcess(['status', '-e', follower], { env });
    expect(followerResult.code).toBe(0);
    expect(followerResult.out.trimEnd().split('\n')).toHaveLength(5);
  });

  test('a data directory that is in use is rejected with a one-line message', async () => {
    const second = await runInProcess(['serve', '--data', dataDir, '--client-port', String(await findFreePorts(3))]);
    expect(second).toMatchObject({ code: 1, err: expect.stringMatching(/^oxide-kv: [^\n]*\n$/) });
  });

  test('SIGTERM stops the server with exit code 0, and the data survives a restart', async () => {
    expect(await runInProcess(['set', 'kept', 'yes'], { env })).toMatchObject({ code: 0 });
    // Log rotation, reloads and terminals send these signals to servers. None of them may stop the server.
    for (const signal of ['SIGUSR1', 'SIGUSR2', 'SIGHUP', 'SIGPIPE', 'SIGWINCH', 'SIGCONT'] as const) {
      server.child.kill(signal);
    }
    expect(await runInProcess(['get', 'kept'], { env })).toMatchObject({ code: 0 });
    const result = await server.stop('SIGTERM');
    expect(result.exitStatus).toBe(0);
    expect(result.err).not.toMatch(/debugger/i);
    expect(result.err).toMatch(/^[-\dT:.]+Z n[1-3] .*⇒ leader in term \d/m);
    expect(result.out.trimEnd().split('\n')).toHaveLength(1);
    server = new CliProcess(['serve', '--data', dataDir, '--client-port', String(port)]);
    await server.waitForOutput(/^Ready: node [1-3] leads/m);
    expect(await runInProcess(['get', 'kept'], { env })).toMatchObject({ code: 0, out: 'yes' });
    expect((await server.stop('SIGINT')).exitStatus).toBe(0);
  });
});

test('node: three processes form a cluster, and two of them continue without the third', async () => {
  const basePort = await findFreePorts(6);
  const addresses = [0, 1, 2].map((i) => `127.0.0.1:${basePort + i}`);
  const clients = [3, 4, 5].map((i) => `127.0.0.1:${basePort + i}`);
  const env = { OXIDE_KV_ENDPOINT: clients.join(',') };
  const start = (i: number, ...extraArgs: readonly string[]): CliProcess =>
    new CliProcess(
      ['node', '--json', ...extraArgs, '--addr', addresses[i] ?? '', '--client-addr', clients[i] ?? ''].concat(
        ['--data', join(directory, `node-${i}`), '--peers'],
        addresses.filter((_, other) => other !== i),
      ),
    );
  const nodes = [start(0, '--events'), start(1), start(2)];
  try {
    // The first node may win the election, lose it, or only vote in it. In each case it logs an event with a term
    // above 0.
    await nodes[0]?.waitForOutput(/^\{"event":"cluster",.*"level":1,.*"text":"[^"]*term [1-9]/m);
    await until('events are on standard error', () => /term [1-9]/.test(nodes[1]?.err ?? ''));
    for (const [i, node] of nodes.entries()) {
      const match = await node.waitForOutput(/^(\{"event":"ready".*\})\n/);
      expect(JSON.parse(match[1] ?? '')).toEqual({
        event: 'ready',
        id: i + 1,
        addr: addresses[i],
        client: clients[i],
      });
    }
    expect(await runInProcess(['set', 'k', 'v'], { env })).toMatchObject({ code: 0 });
    const { leader } = JSON.parse((await runInProcess(['status', '--json'], { env })).out);
    expect((await nodes[leader - 1]?.stop('SIGKILL'))?.exitStatus).toBe('SIGKILL');
    expect(await runInProcess(['set', 'k', 'w'], { env })).toMatchObject({ code: 0 });
    expect(await runInProcess(['get', 'k'], { env })).toMatchObject({ code: 0, out: 'w' });
    const { out } = await runInProcess(['status'], { env });
    expect(out).toMatch(new RegExp(`^n[0-9] n[0-9]: It cannot reach n${leader} at ${addresses[leader - 1]}: `, 'm'));
    const survivors = nodes.filter((_, i) => i !== leader - 1);
    const results = await Promise.all(survivors.map((node) => node.stop('SIGTERM')));
    expect(results.map(({ exitStatus }) => exitStatus)).toEqual([0, 0]);
  } finally {
    for (const node of nodes) node.child.kill('SIGKILL');
  }
});

describe('demo without a terminal', () => {
  test('--json prints one object per line, and the data directory is removed on SIGTERM', async () => {
    const TMPDIR = await mkdtemp(join(directory, 'demo-'));
    const args = ['demo', '--json', '--nodes', '1', '--client-port', String(await findFreePorts(1))];
    const demo = new CliProcess(args, { env: { TMPDIR } });
    await demo.waitForOutput(/leader.*\n/);
    expect(readdirSync(TMPDIR)).toHaveLength(1);
    for (const line of demo.out.trimEnd().split('\n')) expect(() => JSON.parse(line)).not.toThrow();
    expect(await demo.stop('SIGTERM')).toMatchObject({ exitStatus: 0, err: '' });
    expect(readdirSync(TMPDIR)).toEqual([]);
  });
});

describe('demo --screen-reader', () => {
  test('reports events, runs commands, and exits on "quit"', async () => {
    const port = String(await findFreePorts(3));
    const demo = new CliProcess(['demo', '--screen-reader', '--nodes', '3', '--client-port', port]);
    await demo.waitForOutput(/A real cluster of 3 nodes is ready/);
    await demo.waitForOutput(/n\d wins term \d/);
    demo.child.stdin.write('set color red\n');
    await demo.waitForOutput(/set color red: at index \d+\./);
    demo.child.stdin.write('quit\n');
    expect(await demo.finished).toMatchObject({ exitStatus: 0, err: '' });
  });
});

test('lesson FILE serves the page, and prints the link to the level', async () => {
  const lesson = new CliProcess(['lesson', '-', '--port', '0']);
  const headers =
    '# Away\n# cluster: 3 nodes, seed 1\n# tools: crash\n# text: Go.\n# goal: leader n2\n# hint: No.\n# why: So.\n';
  lesson.child.stdin.end(`${headers}run until leader\n# solution\ncrash n1\n`);
  const [, page = '', fragment = ''] = await lesson.waitForOutput(/(http:\S+)#(\S+)/);
  expect(await (await fetch(page)).text()).toContain('data-classroom');
  expect((await parseLevelFragment(fragment)).title).toBe('Away');
  expect(await lesson.stop('SIGINT')).toMatchObject({ exitStatus: 0, err: '' });
});
