/**
 * Tests that a client command that has waited for a second prints the reason, and that it prints it to standard error.
 */

import { expect, test } from 'vitest';
import { run as runCommand } from '../../../src/cli/main.ts';
import { createErrorReply } from '../../../src/net/protocol.ts';
import { FakeService, STATUS } from '../../server/fake-service.ts';
import { listenLocally } from '../../server/start-server.ts';
import { type CommandResult, type FakeContext, createFakeContext } from '../fake-context.ts';

interface ServerFixture {
  readonly service: FakeService;
  readonly port: number;
  readonly run: (...argv: readonly string[]) => Promise<CommandResult>;
  /** Whether 500 ms have passed since a command was first seen to report that it is waiting. */
  readonly hasWaitedAfterReport: () => boolean;
}

/** Starts a separate server for one test, so that the tests can run concurrently. */
async function withServer(use: (server: ServerFixture) => Promise<void>): Promise<void> {
  const service = new FakeService();
  service.status = { ...STATUS, members: [] };
  service.data.set('k', Buffer.from('v'));
  const server = await listenLocally(service);
  const options = {
    env: { OXIDE_KV_ENDPOINT: `127.0.0.1:${server.port}` },
    stdin: '{"key":"a","value":"1"}\n',
  };
  const contexts: FakeContext[] = [];
  let firstReportMs = Infinity;
  try {
    await use({
      service,
      port: server.port,
      run: async (...argv) => {
        const context = createFakeContext(options);
        contexts.push(context);
        const code = await runCommand(argv, context);
        return { code, out: context.outSink.text, err: context.errSink.text };
      },
      hasWaitedAfterReport: () => {
        if (contexts.some(({ errSink }) => errSink.text.includes('Waiting'))) {
          firstReportMs = Math.min(firstReportMs, performance.now());
        }
        return performance.now() > firstReportMs + 500;
      },
    });
  } finally {
    await server.close();
  }
}

const COMMANDS: readonly (readonly string[])[] = [
  ['get', 'k'],
  ['set', 'k', 'v'],
  ['del', 'other'],
  ['cas', 'k', 'v', 'w'],
  ['scan', ''],
  ['export', '-'],
  ['import', '-'],
  ['member', 'add', '4', '127.0.0.1:8004'],
  ['member', 'promote', '4'],
  ['member', 'remove', '3'],
  ['transfer', '2'],
];

const expectWaitReport = (...argv: readonly string[]): Promise<void> =>
  withServer(async ({ service, port, run, hasWaitedAfterReport }) => {
    service.intercept = (request) => {
      if (request.kind === 'status' || hasWaitedAfterReport()) return undefined;
      return createErrorReply('unavailable', request.kind === 'ready' ? 'It knows no leader' : 'No leader is known');
    };
    const args = argv.filter((word) => word !== undefined);
    const { out, err } = await run(...args, ...(args[0] === 'export' ? [] : ['--json']));
    expect(err).toContain(`Waiting: 127.0.0.1:${port} is not ready: It knows no leader\n`);
    expect(err.match(/Waiting/g)).toHaveLength(1);
    for (const line of out.split('\n').slice(0, -1)) JSON.parse(line);
  });

test.concurrent.each(COMMANDS)('%s %s reports after a second that there is no leader', (...words) =>
  expectWaitReport(...words),
);

// This test does not run concurrently with the others, because the command must get a response from the node within its
// first second.
test('status --wait reports after a second that there is no leader', () => expectWaitReport('status', '--wait', '10m'));

test.concurrent('a membership change waits for the one in progress, and reports that it is waiting', () =>
  withServer(async ({ service, run, hasWaitedAfterReport }) => {
    const pendingError = createErrorReply('change_pending', 'The membership change at index 7 is not complete yet');
    service.intercept = ({ kind }) => (kind === 'changeMembers' && !hasWaitedAfterReport() ? pendingError : undefined);
    const [addResult, promoteResult] = await Promise.all([
      run('member', 'add', '3', '127.0.0.1:8003'),
      run('member', 'promote', '3', '--timeout', '300'),
    ]);
    expect(addResult).toMatchObject({
      code: 0,
      out: 'Node 3 is a member and becomes a voter once it has caught up. Stop no other node until `oxide-kv status --wait 10m -e ITS_CLIENT_ADDRESS` has succeeded at node 3\n',
      err: 'Waiting: The membership change at index 7 is not complete yet\n',
    });
    expect(promoteResult).toMatchObject({
      code: 1,
      err: 'oxide-kv: The membership change at index 7 is not complete yet\n',
    });
  }));

test.concurrent('adding an existing member prints what to do if the node has changed its address or lost its data', () =>
  withServer(async ({ service, port, run }) => {
    service.status = STATUS;
    service.intercept = ({ kind }) =>
      kind === 'changeMembers' ? createErrorReply('already_member', 'Node 3 is a member already') : undefined;
    const remedy = `If it has moved or lost its data, run \`oxide-kv member remove 3 -e 127.0.0.1:${port}\`, and add it again`;
    expect((await run('member', 'add', '3', '127.0.0.1:7003', '-e', `127.0.0.1:${port}`)).err).toBe(
      `oxide-kv: Node 3 is a member already, at 127.0.0.1:8003. ${remedy}\n`,
    );
    expect((await run('member', 'add', '3', '127.0.0.1:8003', '-e', `127.0.0.1:${port}`)).err).toBe(
      `oxide-kv: Node 3 is a member already. ${remedy}\n`,
    );
  }));

test.each([
  ['promoting', 'committed', 1],
  ['joining', 'committed', 1],
  ['voter', 'uncommitted', 1],
  ['voter', 'committed', 0],
  ['learner', 'uncommitted', 0],
] as const)('status --wait at a ready node that is %s, %s, exits with %i', (role, state, code) =>
  withServer(async ({ service, run }) => {
    const raft = { ...STATUS.raft, configIndex: STATUS.raft.commit + (state === 'committed' ? 0 : 1) };
    service.status = { ...STATUS, raft, members: [{ id: raft.id, role, address: '', client: '' }] };
    expect(await run('status', '--wait', code === 0 ? '20s' : '100ms')).toMatchObject({ code });
    expect(await run('status', '--node', '--timeout', '20s')).toMatchObject({ code: 0 });
  }),
);
