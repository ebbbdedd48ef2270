/**
 * Runs real etcd clients against the built `oxide-etcd`: the etcdctl sessions of the guide, and the faulty and correct
 * programs in etcd-clients.go.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { CliProcess } from '../../cli/processes.ts';
import { sharedDirectory } from '../../support/directories.ts';
import { findFreePorts } from '../../support/ports.ts';
import { ROOT, findCodeBlocks, readPage, runAndReadOutput } from '../../support/readme.ts';
import { requirePrograms, skipBecause } from '../../support/requirements.ts';

const SOURCE = 'test/sim/script/etcd-clients.go';
/** Debian installs the sources of Go libraries here. */
const GOPATH = '/usr/share/gocode';
const RUN_INDEXES = Array.from({ length: 10 }, (_, index) => index);

/** Compiling the libraries takes most of the time, and it is faster without optimizations and debug information. */
const BUILD_FLAGS = [
  ...['go.etcd.io', 'go.uber.org', 'golang.org', 'google.golang.org', 'github.com'].map(
    (host) => `-gcflags=${host}/...=-N -l -dwarf=false`,
  ),
  '-ldflags=-s -w',
];

const requirements = existsSync(join(GOPATH, 'src/go.etcd.io/etcd/clientv3'))
  ? requirePrograms('go')
  : skipBecause('not installed: golang-etcd-server-dev');

const folder = sharedDirectory();
let address: string;
let server: CliProcess;

beforeAll(async () => {
  address = `127.0.0.1:${await findFreePorts(1)}`;
  const args = [join(ROOT, 'dist/bin/oxide-etcd.js'), `--listen-client-urls=http://${address}`, '--log-outputs=stdout'];
  server = new CliProcess(args, { program: process.execPath });
  await server.waitForOutput(/ready to serve client requests/);
});

afterAll(() => server.stop());

test('the shell sessions in the guide print the documented output', requirePrograms('etcdctl', 'curl'), async () => {
  const steps = findCodeBlocks('etcd').join('').split(/^\$ /m).slice(1);
  expect(steps.length).toBeGreaterThan(15);
  for (const step of steps) {
    const [command = '', ...lines] = step.split('\n');
    const args = ['-ec', command.replace('localhost:2379', address)];
    const output = await runAndReadOutput(args, folder, {
      binary: 'sh',
      env: { ETCDCTL_ENDPOINTS: address },
    });
    expect(output, command).toBe(lines.join('\n'));
  }
});

const unindent = (code: string): string => code.replaceAll(/^\t+/gm, '');

test('the Go excerpts in the guide match the test programs', () => {
  for (const excerpt of findCodeBlocks('excerpt')) expect(unindent(readPage(SOURCE))).toContain(unindent(excerpt));
});

/** Runs the faulty or correct version of a Go program on a key that no other run uses. Returns "pass" or "fail: …". */
function runProgram(name: string, version: string, index: number): Promise<string> {
  const binary = join(folder, 'etcd-clients');
  return runAndReadOutput([address, name, version, `${name}/${version}/${index}`], folder, { binary });
}

describe("etcd's Go client", requirements, () => {
  // Go's first build compiles all dependencies, which takes minutes on a busy machine.
  beforeAll(async () => {
    const env = { GOPATH, GO111MODULE: 'off', GOGC: '400' };
    const build = new CliProcess(['build', ...BUILD_FLAGS, '-o', folder, join(ROOT, SOURCE)], {
      program: 'go',
      env,
    });
    expect(await build.finished).toMatchObject({ exitStatus: 0, err: '' });
  }, 300_000);

  test.each([
    ['watch', 'the watcher keeps asking for a compacted revision'],
    ['retry', 'one increment counted 2'],
  ])('%s: only the faulty program fails, every time', async (name, failure) => {
    for (const index of RUN_INDEXES) {
      expect(await runProgram(name, 'faulty', index)).toBe(`fail: ${failure}\n`);
      expect(await runProgram(name, 'correct', index)).toBe('pass\n');
    }
  });

  // These programs sleep for several seconds and do not interfere with each other, so they all run concurrently.
  test.concurrent.each(['keep-alive', 'expiry'])('%s: only the faulty program fails, every time', async (name) => {
    const pairs = RUN_INDEXES.map((index) =>
      Promise.all([runProgram(name, 'faulty', index), runProgram(name, 'correct', index)]),
    );
    expect(await Promise.all(pairs)).toEqual(
      RUN_INDEXES.map(() => ['fail: the service is no longer registered\n', 'pass\n']),
    );
  });
});
