/** Tests what `oxide-kv learn` prints, and when it opens a browser. */

import { Socket } from 'node:dgram';
import { readFileSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import os, { tmpdir } from 'node:os';
import { join } from 'node:path';
import { renderUnicodeCompact } from 'uqr';
import { expect, onTestFinished, test, vi } from 'vitest';
import { getOpenCommand } from '../../../src/cli/io/open-browser.ts';
import { run } from '../../../src/cli/main.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { requireLinux } from '../../support/requirements.ts';
import { type FakeContextOptions, type MemorySink, createFakeContext, runInProcess } from '../fake-context.ts';
import { CliProcess } from '../processes.ts';

/** Runs the command in this process until the test ends. Returns its output once it is serving. */
async function startLearn(args: readonly string[], options: FakeContextOptions): Promise<MemorySink> {
  const context = createFakeContext(options);
  const exitCode = run(['learn', '--port', '0', ...args], context);
  onTestFinished(async () => {
    context.outSink.breakPipe();
    expect(await exitCode).toBe(0);
  });
  await expect.poll(() => context.outSink.text).toContain('Ctrl-C');
  return context.outSink;
}

/** Gives this machine a VPN and a WLAN until the test ends, whether or not it has a network. */
function fakeNetwork({ hasRoute = true } = {}): void {
  const common = { family: 'IPv4', internal: false, netmask: '', mac: '', cidr: null } as const;
  const spies = [
    vi.spyOn(os, 'networkInterfaces').mockReturnValue({
      tailscale0: [{ ...common, address: '100.96.0.7' }],
      wlan0: [{ ...common, address: '192.168.1.20' }],
    }),
    vi.spyOn(Socket.prototype, 'address').mockReturnValue({ address: '192.168.1.20', family: 'IPv4', port: 1 }),
    vi.spyOn(Socket.prototype, 'connect').mockImplementation(function (this: Socket) {
      process.nextTick(() => (hasRoute ? this.emit('connect') : this.emit('error', new Error('connect ENETUNREACH'))));
    }),
  ];
  syncBuiltinESMExports();
  onTestFinished(() => {
    for (const spy of spies) spy.mockRestore();
    syncBuiltinESMExports();
  });
}

test('serves the page on loopback until Ctrl-C, and a second server reports that the port is in use', async () => {
  const learn = new CliProcess(['learn', '--port', '0']);
  const [, address = '', port = ''] = await learn.waitForOutput(/^Open (http:\/\/127\.0\.0\.1:(\d+)\/)\nPress Ctrl-C/);
  expect(await (await fetch(address)).text()).toContain('<title>');
  expect((await runInProcess(['learn', '--port', port])).err).toMatch(/the port is taken.*another --host or --port/);
  expect(await learn.stop('SIGINT')).toMatchObject({ exitStatus: 0, err: '' });
});

test("prints a QR code and the teacher's link for a classroom, even if there is no browser to open", async () => {
  fakeNetwork();
  const env = { DISPLAY: ':0', PATH: join(tmpdir(), 'no-such-folder') };
  const { text } = await startLearn(['--host', '0.0.0.0'], { isTty: true, env });
  const link = /^Students open (.*)$/m.exec(text)?.[1] ?? '';
  expect(link).toMatch(/^http:\/\/(?!0\.0\.0\.0)[\d.]+:\d+\/$/);
  for (const line of renderUnicodeCompact(link, { border: 3 }).split('\n')) expect(text).toContain(line);
  expect(text).toMatch(/^The lecture for the projector .*\/#teacher=[\da-f]{32}$/m);
});

test.each([
  ['the address of the default route, although a VPN is listed first', '192.168.1.20', '100.96.0.7'],
  ['the first address, if there is no default route', '100.96.0.7', '192.168.1.20'],
])('students get %s', async (_, expectedAddress, otherAddress) => {
  fakeNetwork({ hasRoute: expectedAddress === '192.168.1.20' });
  const { text } = await startLearn(['--host', '0.0.0.0'], {});
  expect(text).toContain(`Students open http://${expectedAddress}:`);
  expect(text).toContain(`Another address of this machine: http://${otherAddress}:`);
});

test.each([
  ['--name hub.example.edu', /^http:\/\/hub\.example\.edu\/$/],
  ['--name laptop.example.edu --host 0.0.0.0', /^http:\/\/laptop\.example\.edu:\d+\/$/],
  ['--name https://hub.example.edu/ann/9080/', /^https:\/\/hub\.example\.edu\/ann\/9080\/$/],
])('with %s, the link for students and the QR code lead to that name', async (args, expectedLink) => {
  fakeNetwork();
  const { text } = await startLearn(args.split(' '), { isTty: true, env: { BROWSER: 'none' } });
  const link = /^Students open (.*)$/m.exec(text)?.[1] ?? '';
  expect(link).toMatch(expectedLink);
  for (const line of renderUnicodeCompact(link, { border: 3 }).split('\n')) expect(text).toContain(line);
});

test.each([
  ['none', undefined],
  ['firefox', ['firefox', 'URL']],
  ['"/my programs/firefox" --profile=\'a b\'', ['/my programs/firefox', '--profile=a b', 'URL']],
  ['chromium --app=%s --kiosk', ['chromium', '--app=URL', '--kiosk']],
  ['', ['open', 'URL']],
])('with BROWSER=%s, the command that opens a link is %j', (browser, command) => {
  expect(getOpenCommand('URL', 'darwin', { BROWSER: browser })).toEqual(command);
});

test.each(['no-such-browser', `"${process.execPath}" -e process.exit(3)`])(
  'says that BROWSER=%s has failed, and keeps serving',
  async (browser) => {
    const context = createFakeContext({ isTty: true, env: { BROWSER: browser } });
    const exitCode = run(['learn', '--port', '0'], context);
    await expect.poll(() => context.errSink.text).toContain('could not open the page');
    expect((await fetch(/http:.*/.exec(context.outSink.text)?.[0] ?? '')).status).toBe(200);
    context.outSink.breakPipe();
    expect(await exitCode).toBe(0);
  },
);

// Only Linux opens links with xdg-open.
test('opens a browser only when run in a terminal', requireLinux(), async () => {
  const folder = temporaryDirectory();
  const env = { DISPLAY: ':0', PATH: folder, OPENED: join(folder, 'opened') };
  writeFileSync(join(folder, 'xdg-open'), '#!/bin/sh\necho "$1" >> "$OPENED"\n', { mode: 0o755 });
  await startLearn([], { isTty: false, env });
  const { text } = await startLearn([], { isTty: true, env });
  await expect.poll(() => readFileSync(env.OPENED, 'utf8')).toBe(/http:.*\n/.exec(text)?.[0]);
});

test.each([
  ['darwin', {}, 'open'],
  ['win32', {}, 'rundll32'],
  ['linux', { WAYLAND_DISPLAY: 'wayland-0' }, 'xdg-open'],
  ['linux', { DISPLAY: '' }, undefined],
] as const)('on %s with %j, the program that opens a link is %s', (platform, env, program) => {
  expect(getOpenCommand('http://localhost/', platform, env)?.[0]).toBe(program);
});
