/**
 * Runs the slow examples of the documentation: those that start a test runner, search for a race condition, or need
 * another npm package.
 */

import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test, describe } from 'vitest';
import { ERROR_CODES } from '../src/lib/errors.ts';
import { BIN, CliProcess } from './cli/processes.ts';
import { startCluster } from './cluster/support.ts';
import { installPackage } from './support/npm-packages.ts';
import { findFreePorts } from './support/ports.ts';
import {
  ROOT,
  findCodeBlocks,
  findSection,
  makeProject,
  readPage,
  replaceDocumentedPorts,
  runAndReadOutput,
  startServerProgram,
  expectDocumentedOutput,
} from './support/readme.ts';
import { requirePrograms } from './support/requirements.ts';
import { DEEP } from './support/tags.ts';
import { until } from './support/until.ts';

const folder = makeProject();
afterAll(() => rmSync(folder, { recursive: true, force: true }));

/**
 * The global setup and teardown files from the guide, which let all test files share one cluster. The first two are for
 * Jest, and the third is for `node:test`.
 */
const globalSetups = Array.from(
  findSection('One store for many test files').matchAll(/`(export \{[^`]+\.mjs';)`/g),
  ([, code = '']) => code,
);
for (const [index, code] of globalSetups.entries()) writeFileSync(join(folder, `global-${index}.mjs`), code);
writeFileSync(join(folder, 'store.mjs'), findCodeBlocks('store').join(''));

function installNodeCron(): void {
  const link = join(folder, 'node_modules', 'node-cron');
  if (!existsSync(link)) symlinkSync(installPackage('node-cron', '4'), link, 'junction');
}

/** The tags of the examples that are complete programs. Other tests run the same text as JavaScript. */
const PROGRAM_TAGS = ['run', 'vitest', 'node-test', 'store', 'lead', 'cron', 'config'];

test('the examples compile as strict TypeScript against the shipped declarations, which hide what is internal', () => {
  installNodeCron();
  const internalUse = `import { Cluster } from 'oxide-kv';
    const cluster = await Cluster.start({}, 'demo');
    cluster.baseDelayMs = 1;`;
  const sources = new Map([
    ['internal.mts', internalUse],
    ...PROGRAM_TAGS.flatMap((tag) => findCodeBlocks(tag).map((code, i) => [`${tag}-${i}.mts`, code] as const)),
  ]);
  const cwd = join(folder, 'typescript');
  mkdirSync(cwd);
  for (const [name, code] of sources) writeFileSync(join(cwd, name), code);

  const tsc = join(ROOT, 'node_modules', 'typescript', 'bin', 'tsc');
  const flags = '--noEmit --strict --skipLibCheck --module nodenext --target es2023 --types node --pretty false';
  const args = [tsc, ...flags.split(' '), '--typeRoots', join(ROOT, 'node_modules', '@types'), ...sources.keys()];
  const { stdout } = spawnSync(process.execPath, args, { cwd, encoding: 'utf8' });
  expect(stdout.trim().split('\n')).toEqual([
    expect.stringMatching(/^internal\.mts.*Expected 0-1 arguments/),
    expect.stringMatching(/^internal\.mts.*'baseDelayMs' does not exist/),
  ]);
}, 300_000);

test('the docstring that an editor shows for `error.code` explains every code', () => {
  const [, docstring = ''] =
    /\/\*\*((?:(?!\*\/).)*)\*\/\s*readonly code:/s.exec(readPage('dist/src/lib/errors.d.ts')) ?? [];
  const explainedCodes = Array.from(docstring.matchAll(/- `(\w+)`: \w/g), ([, code]) => code);
  expect(explainedCodes).toEqual(ERROR_CODES);
});

test(
  'Jest passes the Vitest examples, once the Vitest import is removed and the other imports use `require`',
  { ...DEEP, timeout: 300_000 },
  async () => {
    for (const [index, code] of findCodeBlocks('vitest').entries()) {
      const commonJsCode = code
        .replace(/^import .* from 'vitest';$/m, '')
        .replaceAll(/^import (.*) from (.*);$/gm, 'const $1 = require($2);');
      writeFileSync(join(folder, `jest-${index}.test.js`), commonJsCode);
    }
    const config = {
      globalSetup: './global-0.mjs',
      globalTeardown: './global-1.mjs',
      testTimeout: 60_000,
      testMatch: ['**/jest-*.js'],
    };
    writeFileSync(join(folder, 'jest.config.json'), JSON.stringify(config));
    const jest = join(installPackage('jest', '30'), 'bin', 'jest.js');
    const report = await runAndReadOutput([jest, '--json'], folder);
    expect(JSON.parse(report)).toMatchObject({ numPassedTests: 3, numTotalTests: 3 });
  },
);

test('Vitest passes the examples, some of which share one cluster', async () => {
  for (const [index, code] of findCodeBlocks('vitest').entries()) {
    writeFileSync(join(folder, `vitest-${index}.test.mjs`), code);
  }
  const config = "export default { test: { globalSetup: './store.mjs', testTimeout: 60_000 } };";
  writeFileSync(join(folder, 'vitest.config.mjs'), config);
  const report = join(folder, 'report.json');
  const vitest = join(ROOT, 'node_modules', 'vitest', 'vitest.mjs');
  const args = ['run', 'vitest-', '--root', folder, '--reporter=json', `--outputFile=${report}`, '--maxWorkers=1'];
  await runAndReadOutput([vitest, ...args, '--no-isolate'], folder);
  expect(JSON.parse(readFileSync(report, 'utf8'))).toMatchObject({ numPassedTests: 3, numTotalTests: 3 });
});

test('the global setup for node:test starts one cluster for all test files', async () => {
  const code = `
    import { test } from 'node:test';
    import { connect } from 'oxide-kv/client';
    test('connects to the shared cluster', async () => {
      const client = await connect(process.env.OXIDE_KV_ENDPOINT);
      await client.clear('');
      await client.close();
    });
  `;
  writeFileSync(join(folder, 'shared.mjs'), code);
  const args = ['--test', '--test-reporter=tap', '--test-global-setup=global-2.mjs', 'shared.mjs'];
  expect(await runAndReadOutput(args, folder)).toMatch(/^# pass 1$/m);
});

test('node-cron runs each occurrence of a job on only one of several servers', async () => {
  installNodeCron();
  const cluster = await startCluster({ clientPorts: true });
  const code = findCodeBlocks('cron')
    .join('')
    .replace("'0 3 * * *', () => console.log('Backup')", "'* * * * * *', ({ date }) => console.log(+date)");
  const servers = cluster.nodes.map((node) => startServerProgram(code, folder, node.client));
  await until('the job has run several times', () => servers.flat().length > 3);
  expect(new Set(servers.flat()).size).toBe(servers.flat().length);
}, 300_000);

test('three terminals form a cluster, which answers the documented requests', requirePrograms('nc'), async () => {
  const firstPort = await findFreePorts(6);
  const localize = (line: string): string =>
    replaceDocumentedPorts(line, firstPort)
      .replace('npx oxide-kv', `'${process.execPath}' '${BIN}'`)
      // On a busy machine, a response may take longer than a second.
      .replace('nc -w 1', 'nc -N');
  const options = { program: 'sh', cwd: folder, env: { OXIDE_KV_ENDPOINT: localize('127.0.0.1:9001') } };
  const runShell = (line: string): CliProcess => new CliProcess(['-c', line], options);
  const lines = findCodeBlocks('three-terminals').join('').trimEnd().split('\n');
  const nodes = lines.map((line) => runShell(`exec ${localize(line)}`));
  onTestFinished(async () => void (await Promise.all(nodes.map((node) => node.stop()))));
  expect(await runShell(localize('npx oxide-kv status --wait 60s')).finished).toMatchObject({ exitStatus: 0 });
  const [requests = ''] = findCodeBlocks('first-requests');
  let transcript = '';
  for (const [prompt, command = ''] of requests.matchAll(/^\$ (.*)\n/gm)) {
    transcript += prompt + (await runShell(localize(command)).finished).out;
  }
  expect(transcript).toContain('hello');
  expect(transcript).toBe(requests);
});

describe('the documentation', () => {
  // The first program runs in guides.long.test.ts.
  test.each(
    findCodeBlocks('run')
      .map((_code, index) => index + 1)
      .slice(1),
  )('program %i prints what its comments say', (number) => expectDocumentedOutput(number, folder));

  test('the example that uses node:test passes', async () => {
    writeFileSync(join(folder, 'counter.mjs'), findCodeBlocks('node-test').join(''));
    expect(await runAndReadOutput(['counter.mjs'], folder)).toMatch(/ pass 1\n/);
  });

  test('has a shell script that starts a cluster, writes a key and exits', async () => {
    const port = await findFreePorts(3);
    const [documentedScript = ''] = findCodeBlocks('start-and-write');
    const program = join(ROOT, 'dist', 'bin', 'oxide-kv.js');
    const localScript = documentedScript
      .replaceAll('npx oxide-kv', `node ${program}`)
      .replace(' serve ', ` serve --client-port ${port} `);
    const env = { ...process.env, OXIDE_KV_ENDPOINT: `127.0.0.1:${port}` };
    const result = spawnSync('sh', ['-ec', localScript], {
      cwd: folder,
      env,
      encoding: 'utf8',
      timeout: 60_000,
    });
    expect(result).toMatchObject({ status: 0, stdout: expect.stringMatching(/^OK, revision \d+$/m) });
  });
});
