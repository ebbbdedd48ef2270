/** Runs the faulty and the correct programs of etcd-clients.go, which use etcd's own Go client, against the built `oxide-etcd`. */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { Cli } from '../../cli/processes.ts';
import { freePorts } from '../../support/ports.ts';
import { ROOT, run } from '../../support/readme.ts';
import { requirePrograms, skipBecause } from '../../support/requirements.ts';

/** Debian installs the sources of Go libraries here. */
const GOPATH = '/usr/share/gocode';
const RUNS = Array.from({ length: 10 }, (_, index) => index);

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

describe("etcd's Go client", requirements, () => {
  let folder: string;
  let address: string;
  let server: Cli | undefined;

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'oxide-kv-go-'));
    const source = join(ROOT, 'test/sim/script/etcd-clients.go');
    const env = { GOPATH, GO111MODULE: 'off', GOGC: '400' };
    const build = new Cli(['build', ...BUILD_FLAGS, '-o', folder, source], { program: 'go', env });
    expect(await build.finished).toMatchObject({ end: 0, err: '' });

    address = `127.0.0.1:${await freePorts(1)}`;
    const started = new Cli(
      [join(ROOT, 'dist/bin/oxide-etcd.js'), `--listen-client-urls=http://${address}`],
      {
        program: process.execPath,
      },
    );
    server = started;
    await expect
      .poll(() => started.out + started.err, { timeout: 40_000 })
      .toContain('ready to serve client requests');
  }, 240_000);

  afterAll(async () => {
    await server?.stop();
    rmSync(folder, { recursive: true, force: true });
  });

  /** Runs the test of one version of a program with a key of its own, and returns the verdict. */
  function runProgram(name: string, version: string, index: number): Promise<string> {
    const binary = join(folder, 'etcd-clients');
    return run([address, name, version, `${name}/${version}/${index}`], folder, { binary });
  }

  test.each([
    ['watch', 'the watcher keeps asking for a compacted revision'],
    ['retry', 'one increment counted 2'],
  ])('%s: only the faulty program fails, every time', async (name, failure) => {
    for (const index of RUNS) {
      expect(await runProgram(name, 'faulty', index)).toBe(`fail: ${failure}\n`);
      expect(await runProgram(name, 'correct', index)).toBe('pass\n');
    }
  });

  // These programs wait for real seconds and do not disturb each other, so they all run at once.
  test.concurrent.each(['keep-alive', 'expiry'])(
    '%s: only the faulty program fails, every time',
    async (name) => {
      const pairs = RUNS.map((index) =>
        Promise.all([runProgram(name, 'faulty', index), runProgram(name, 'correct', index)]),
      );
      expect(await Promise.all(pairs)).toEqual(
        RUNS.map(() => ['fail: the service is no longer registered\n', 'pass\n']),
      );
    },
  );
});
