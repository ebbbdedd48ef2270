/**
 * Tests `oxide-etcd` in this process. It must accept etcd's flags, as the test suites of other projects use them to
 * start etcd.
 */
import { once } from 'node:events';
import { existsSync, linkSync, mkdtempSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import * as http from 'node:http';
import * as https from 'node:https';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import { describe, expect, onTestFinished, test } from 'vitest';
import { parseFlags } from '../../src/cli/etcd/flags.ts';
import { run } from '../../src/cli/etcd/main.ts';
import { run as runKv } from '../../src/cli/main.ts';
import { expandAddress } from '../../src/cli/run/test-server.ts';
import { listenOn } from '../../src/net/listen.ts';
import { CA_CERT, NODE_CERT, UNTRUSTED_CERT } from '../support/certificates.ts';
import { sharedDirectory } from '../support/directories.ts';
import { findFreePorts } from '../support/ports.ts';
import { type FakeContext, createFakeContext } from './fake-context.ts';

const READY_MESSAGE = 'ready to serve client requests';
const folder = sharedDirectory();

/** Starts a server that runs until the end of the test, and waits until it logs that it is ready. */
async function startServer(commandLine: string, env: Record<string, string> = {}): Promise<FakeContext> {
  const context = createFakeContext({ env });
  const signals = new EventTarget();
  const stopped = once(signals, 'stop').then(() => undefined);
  const exitCode = run(commandLine.split(/\s+/), {
    ...context,
    watchSignals: () => ({ stopped, isStopped: false, release: () => undefined }),
  });
  onTestFinished(async () => {
    signals.dispatchEvent(new Event('stop'));
    expect(await exitCode).toBe(0);
  });
  await expect.poll(() => context.errSink.text + context.outSink.text, { interval: 5 }).toContain(READY_MESSAGE);
  return context;
}

/** Sends a request on a new connection, and returns the body of the response. */
async function send(url: string, options: https.RequestOptions = {}, body?: string): Promise<string> {
  const { request } = url.startsWith('https') ? https : http;
  const method = body === undefined ? 'GET' : 'POST';
  return await new Promise((resolve, reject) => {
    request(url, { ...options, method, agent: false }, (response) => resolve(text(response)))
      .on('error', reject)
      .end(body);
  });
}

describe('flags', () => {
  test.each([
    ['-name a', {}, 'a'],
    ['--name a', {}, 'a'],
    ['-name=a=b', {}, 'a=b'],
    ['--name --debug', {}, '--debug'],
    ['--name a --name b --', {}, 'b'],
    ['--unsafe-no-fsync --name a', {}, 'a'],
    ['--experimental-initial-corrupt-check -name a', {}, 'a'],
    ['--name=', {}, undefined],
    ['--debug', { ETCD_NAME: 'a' }, 'a'],
    ['--debug', { ETCD_NAME: '' }, undefined],
  ])('%s with %o gives the name %s', (line, env, name) => {
    expect(parseFlags(line.split(' '), env).args.text('name')).toBe(name);
  });

  test("a boolean flag accepts Go's spellings of true and false, also from an environment variable", () => {
    for (const value of ['1', 't', 'TRUE', 'True', 'true', '0', 'F', 'false', 'False']) {
      const isSet = /^[1t]/i.test(value);
      expect(parseFlags([`-auto-tls=${value}`], {}).args.has('auto-tls')).toBe(isSet);
      expect(parseFlags([], { ETCD_AUTO_TLS: value }).args.has('auto-tls')).toBe(isSet);
    }
  });

  test.each([
    ['--listen-client-url=x', 2, 'not defined: -listen-client-url. Did you mean --listen-client-urls?'],
    ['--name', 2, 'flag needs an argument: -name'],
    ['--auto-tls=yes', 2, 'invalid boolean value "yes"'],
    ['--auto-tls true', 1, "'true' is not a valid flag"],
    ['grpc-proxy start', 1, 'no subcommands'],
    ['--log-level=warn', 1, 'conflicting environment variable ETCD_LOG_LEVEL'],
    ['--config-file etcd.yaml', 1, 'Cannot honour --config-file=etcd.yaml: pass its settings as flags'],
    ['--initial-cluster a=http://a:1,b=http://b:1', 1, 'the whole cluster runs in this process'],
    ['--initial-cluster-state existing', 1, 'the whole cluster runs in this process'],
    ['--discovery-srv example.com', 1, 'the whole cluster runs in this process'],
    ['--proxy on', 1, 'the whole cluster runs in this process'],
    ['--client-crl-file crl.pem', 1, 'only against --trusted-ca-file'],
    ['--max-txn-ops 16', 1, 'at most 128 operations'],
    ['--max-request-bytes 1024', 1, 'at most 1572864 bytes'],
    ['--quota-backend-bytes 16777216', 1, 'disk n1 full'],
    ['--listen-client-urls 127.0.0.1:2379', 1, 'expected http://HOST:PORT'],
    ['--listen-client-urls http://127.0.0.1', 1, 'expected http://HOST:PORT'],
    ['--listen-client-urls http://127.0.0.1:65536', 1, 'expected http://HOST:PORT'],
    ['--listen-client-urls unixs://etcd:1', 1, 'expected http://HOST:PORT'],
    ['--listen-client-urls=', 1, 'needs a URL'],
    ['--advertise-client-urls etcd', 1, 'expected http://HOST:PORT'],
    ['--listen-client-urls http://localhost:1,https://127.0.0.1:1 --auto-tls', 1, 'both http and https'],
    ['--listen-client-urls https://127.0.0.1:0', 1, 'needs --cert-file and --key-file, or --auto-tls'],
    ['--listen-client-urls https://127.0.0.1:0 --auto-tls --client-cert-auth', 1, 'needs --trusted-ca-file'],
    ['--listen-client-urls https://127.0.0.1:0 --cert-file none --key-file none', 1, 'Cannot use TLS'],
    ['--listen-metrics-urls https://127.0.0.1:0', 1, 'Cannot use https'],
    ['--watch-progress-notify-interval 5', 1, 'expected a time'],
    ['--time paused', 1, 'expected running or stopped'],
  ])('%s exits with %i: %s', async (line, code, message) => {
    const context = createFakeContext({ env: { ETCD_LOG_LEVEL: 'warn' } });
    expect(await run(line.split(' '), context)).toBe(code);
    expect(context.errSink.text).toContain(message);
    expect(context.outSink.text).toBe('');
  });

  test.each([
    ['-version', /^etcd Version: 3\.\d+\.\d+\nGit SHA: .+\nGo Version: .+\nGo OS\/Arch: \w+\/\w+\n$/],
    ['--name a -h', /^Usage: oxide-etcd \[flags\]\n[^]*--listen-client-urls[^]*Examples:/],
  ])('%s prints to standard output, regardless of environment variables', async (line, pattern) => {
    const context = createFakeContext({ env: { ETCD_DEBUG: 'maybe' } });
    expect(await run(line.split(' '), context)).toBe(0);
    expect(context.outSink.text).toMatch(pattern);
  });
});

describe('a server', () => {
  test('serves each URL, logs the settings that it ignores, and writes nothing to its data directory', async () => {
    const port = await findFreePorts(4);
    const data = mkdtempSync(join(folder, 'data'));
    const { errSink, outSink } = await startServer(
      `-name one --data-dir=${data} -listen-client-urls http://localhost:${port},http://127.0.0.1:${port},http://:${port + 1}
       --advertise-client-urls https://etcd.example:1 --listen-peer-urls=http://localhost:0 --unsafe-no-fsync=true
       --initial-cluster one=http://a:1,one=http://b:1 --initial-cluster-state new --quota-backend-bytes 8589934592 --max-txn-ops 1024
       --listen-client-http-urls http://localhost:${port + 3}`,
      {
        ETCD_LISTEN_METRICS_URLS: `http://localhost:${port + 2}`,
        ETCD_ROOT_PASSWORD: 'secret',
        ETCD_VERSION: '3.5.9',
      },
    );
    for (const { host } of expandAddress({ host: 'localhost', port })) {
      for (const eachPort of [port, port + 1, port + 2, port + 3]) {
        expect(await send('http://localhost/health', { hostname: host, port: eachPort })).toContain('"true"');
      }
    }
    expect(await send(`http://127.0.0.1:${port}/v3/cluster/member/list`, {}, '{}')).toMatch(
      /"name":"one".*"clientURLs":\["https:\/\/etcd.example:1"\]/,
    );
    expect(await send(`http://127.0.0.1:${port}/v3/kv/put`, {}, '{"key":"YQ=="}')).toContain('revision');
    expect(await send(`http://127.0.0.1:${port + 2}/v3/kv/put`, {}, '{"key":"YQ=="}')).not.toContain('revision');
    for (const message of [
      'data stay in memory',
      'ignored flags: --data-dir --listen-peer-urls --unsafe-no-fsync',
      'unrecognized environment variable ETCD_ROOT_PASSWORD"',
      'unrecognized environment variable ETCD_VERSION"',
      'Cannot honour --max-txn-ops=1024',
      'time is running',
      'listening for client requests on',
      '"status":"SERVING"',
    ]) {
      expect(errSink.text).toContain(message);
    }
    expect([outSink.text, ...readdirSync(data)]).toEqual(['']);
  });

  test('requires client certificates signed by --trusted-ca-file, but only on https URLs', async () => {
    const port = await findFreePorts(2);
    const flags = Object.entries({
      'cert-file': NODE_CERT.cert,
      'key-file': NODE_CERT.key,
      'trusted-ca-file': CA_CERT,
    });
    for (const [name, pem] of flags) writeFileSync(join(folder, name), pem);
    const [httpsUrl, httpUrl] = [`https://127.0.0.1:${port}`, `http://127.0.0.1:${port + 1}`];
    await startServer(
      `--listen-client-urls ${httpsUrl},${httpUrl} ${flags.map(([name]) => `--${name} ${join(folder, name)}`).join(' ')}`,
    );
    expect(await send(`${httpsUrl}/health`, { ca: CA_CERT, ...NODE_CERT })).toContain('"true"');
    for (const client of [{}, UNTRUSTED_CERT]) {
      await expect(send(`${httpsUrl}/health`, { ca: CA_CERT, ...client })).rejects.toThrow(/alert|hang up|ECONNRESET/);
    }
    expect(await send(`${httpUrl}/health`)).toContain('"true"');
  });

  test('generates a certificate, and logs the system-assigned port to every destination in --log-outputs', async () => {
    const log = join(folder, 'log');
    const line = `--auto-tls --listen-client-urls https://localhost:0 --log-outputs stdout,${log}`;
    const { outSink, errSink } = await startServer(line, { OXIDE_TIME: 'stopped' });
    const address = /"address":"(.+?)"/.exec(outSink.text)?.[1];
    expect(await send(`https://${address}/health`, { rejectUnauthorized: false })).toContain('"true"');
    expect(outSink.text).toContain('time is stopped');
    expect([readFileSync(log, 'utf8'), errSink.text]).toEqual([outSink.text, '']);
  });

  test('generates a certificate that names its addresses, so that a client can trust it', async () => {
    const advertisedUrls = 'https://etcd.example:1,https://[2001:db8::7]:1';
    const { errSink } = await startServer(
      `--auto-tls --listen-client-urls https://127.0.0.1:0 --advertise-client-urls ${advertisedUrls}`,
    );
    const port = Number(/"address":".+?:(\d+)"/.exec(errSink.text)?.[1]);
    const socket = connectTls({ host: '127.0.0.1', port, rejectUnauthorized: false });
    await once(socket, 'secureConnect');
    const certificate = socket.getPeerX509Certificate();
    socket.destroy();

    expect(certificate?.checkIP('2001:db8::7')).toBeDefined();
    for (const servername of ['', 'localhost', 'etcd.example']) {
      expect(await send(`https://127.0.0.1:${port}/health`, { ca: String(certificate), servername })).toContain(
        '"true"',
      );
    }
  });

  test('sends progress notifications to watches at the given interval, with virtual time that advances only on request', async () => {
    const { errSink } = await startServer(
      '--listen-client-urls http://127.0.0.1:0 --experimental-watch-progress-notify-interval=5s --time stopped',
    );
    const url = `http://${/"address":"(.+?)"/.exec(errSink.text)?.[1]}`;
    let responseText = '';
    const watch = http.request(`${url}/v3/watch`, { method: 'POST', agent: false }, (response) => {
      response.on('data', (chunk: Buffer) => (responseText += chunk.toString())).on('error', () => undefined);
    });
    onTestFinished(() => void watch.destroy());
    watch.end('{"create_request":{"key":"YQ==","progress_notify":true}}');
    await expect.poll(() => responseText).toContain('"created":true');
    await send(`${url}/do`, {}, 'run 16s');
    await send(`${url}/v3/kv/put`, {}, '{"key":"YQ=="}');
    await expect.poll(() => responseText).toContain('"events"');
    // The stream holds one response for the creation of the watch, three progress notifications, and one event.
    expect(responseText.match(/"result"/g)).toHaveLength(1 + 3 + 1);
  });

  test('replaces a stale socket file, but leaves a live socket and a regular file alone', async () => {
    const [socketPath, otherPath] = [join(folder, 'etcd.sock'), join(folder, 'other')];
    const deadServer = createServer();
    await listenOn(deadServer, { host: otherPath, port: 0 });
    linkSync(otherPath, socketPath);
    await once(deadServer.close(), 'close');
    writeFileSync(otherPath, '');
    await startServer(`--listen-client-urls unix://${socketPath}`);
    for (const path of [socketPath, otherPath]) {
      expect(await run([`--listen-client-urls=unix://${path}`], createFakeContext({}))).toBe(1);
    }
    expect(await send('http://localhost/v3/cluster/member/list', { socketPath }, '{}')).toContain(
      `unix://${socketPath}`,
    );
    expect(existsSync(otherPath)).toBe(true);
  });

  test.each([
    [run, '--listen-client-urls http://127.0.0.1:FREE,http://localhost:TAKEN', 'bind: address already in use'],
    [run, '--listen-client-urls http://127.0.0.1:FREE --listen-metrics-urls http://127.0.0.1:TAKEN', 'is taken'],
    [runKv, 'serve --test --client-port TAKEN', 'is taken'],
  ])('fails if a port is taken, and frees its other ports (%#)', async (program, line, message) => {
    const port = await findFreePorts(2);
    const [takenPortServer, freePortServer] = [createServer(), createServer()];
    onTestFinished(() => [takenPortServer, freePortServer].forEach((server) => void server.close()));
    await listenOn(takenPortServer, { host: '127.0.0.1', port });
    const context = createFakeContext({});
    const commandLine = line.replace('TAKEN', String(port)).replace('FREE', String(port + 1));
    expect(await program(commandLine.split(' '), context)).toBe(1);
    expect(context.errSink.text).toContain(message);
    expect(context.outSink.text + context.errSink.text).not.toMatch(/\bready/i);
    await listenOn(freePortServer, { host: '127.0.0.1', port: port + 1 });
  });
});
