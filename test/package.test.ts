/** Tests the contents and dependencies of the published package, and that another project can import, type-check and run it. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { rolldown } from 'rolldown';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { markMatchingTestsAsLong } from './support/long.ts';

const ROOT = fileURLToPath(new URL('..', import.meta.url));

interface Manifest {
  readonly version: string;
  readonly bin: Readonly<Record<string, string>>;
  readonly dependencies: Readonly<Record<string, string>>;
  readonly devDependencies: Readonly<Record<string, string>>;
}

interface LockedPackage {
  readonly dev?: boolean;
  readonly optional?: boolean;
  readonly hasInstallScript?: boolean;
  readonly dependencies?: Readonly<Record<string, string>>;
  readonly optionalDependencies?: Readonly<Record<string, string>>;
}

function readText(path: string): string {
  return readFileSync(join(ROOT, path), 'utf8');
}

const manifest: Manifest = JSON.parse(readText('package.json'));
const lock: { readonly packages: Readonly<Record<string, LockedPackage>> } = JSON.parse(readText('package-lock.json'));
const lockedPackages = Object.entries(lock.packages).filter(([path]) => path !== '');

interface PackResult {
  readonly filename: string;
  readonly files: readonly { readonly path: string }[];
}

const ALLOWED_FILE =
  /^(?:package\.json|README\.md|LICENSE|CHANGELOG\.md|bin\/oxide-\w+\.mjs|dist\/oxide-kv\.html|dist\/THIRD-PARTY-LICENSES\.txt|dist\/(?:bin|src|threads)\/[\w/-]+\.(?:js|d\.ts)|src\/[\w/]+\/(?:README|HANDOUT)\.md|src\/\w+\.(?:cjs|d\.cts))$/;

/** Matches a static import of a package, and captures its name. */
const PACKAGE_IMPORT = /^(?:import|export) (?:[^'"\n]* from )?['"]((?:@[\w-]+\/)?\w[\w:-]*)/gm;

/** Packs the built package without running its scripts, because other tests are using dist/ at the same time. */
function pack(folder: string): { readonly file: string; readonly names: readonly string[] } {
  const args = ['pack', '--ignore-scripts', '--json', '--loglevel=error', '--pack-destination', folder];
  const output = run('npm', args, ROOT);
  const results: readonly PackResult[] = JSON.parse(output);
  const [packResult] = results;
  if (packResult === undefined) throw new Error(`npm pack printed ${output}`);
  return { file: join(folder, packResult.filename), names: packResult.files.map((file) => file.path) };
}

function run(command: string, args: readonly string[], cwd: string): string {
  const { status, stdout, stderr, error } = spawnSync(command, args, {
    cwd,
    encoding: 'utf8',
    timeout: 60_000,
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...process.env, NODE_ENV: '', NODE_OPTIONS: '' },
  });
  if (status !== 0) throw new Error(`${command} ended with ${status}: ${stdout}${stderr}`, { cause: error });
  return stdout;
}

/** Returns a program that uses the public types to set a key to `value`. */
function createTypedConsumer(value: string): string {
  return `
      import { Cluster, OxideError, type ClusterClient, type ClusterOptions, connect } from 'oxide-kv';
      const options: ClusterOptions = { nodes: 3, clientPorts: true };
      import { SimulatedCluster, simulate } from 'oxide-kv/simulate';
      export const runSimulation = () => simulate({ seeds: 5 }, async ({ spawn, client }) => {
        await spawn('anna', ({ client: own }) => own.set('a', '1')).done;
        await client.get('a');
      });
      export const advanceTime = async (): Promise<void> => (await SimulatedCluster.start({ nodes: 1 })).advance(1000);
      // A library's declaration files must be able to name the inferred types of its exports.
      export const createClient = (cluster: Cluster) => cluster.client();
      export const pickMethods = ({ lock, scan, set, transaction, watch }: ClusterClient) =>
        ({ lock, scan, set, transaction, watch });
      export async function run(): Promise<string | undefined> {
        const cluster = await Cluster.start(options);
        const client: ClusterClient = cluster.client({ timeoutMs: 1000 });
        const index: number = await client.set('a', ${value});
        const other = await connect(['127.0.0.1:9001']);
        await other.close();
        try { return await client.getText('a'); } catch (error) {
          if (error instanceof OxideError && error.code === 'unknown') return String(index);
          throw error;
        } finally {
          await cluster.stop();
        }
      }
    `;
}

describe('package.json', () => {
  test('has few direct dependencies, all at exact versions', () => {
    const versions = { ...manifest.dependencies, ...manifest.devDependencies };
    expect(Object.keys(manifest.dependencies).length).toBeLessThanOrEqual(10);
    expect(Object.entries(versions).filter(([, version]) => !/^\d+\.\d+\.\d+$/.test(version))).toEqual([]);
  });

  test('has only one production dependency with an install script, and that dependency is optional', () => {
    const packagesWithInstallScript = lockedPackages.filter(
      ([, entry]) => entry.dev !== true && entry.hasInstallScript === true,
    );
    // The native part of msgpackr is optional and never loaded, because "msgpackr/pack" does not use it.
    expect(packagesWithInstallScript.map(([path]) => path)).toEqual(['node_modules/msgpackr-extract']);
    expect(packagesWithInstallScript.filter(([, entry]) => entry.optional !== true)).toEqual([]);
  });

  test('package-lock.json names the optional packages of every platform, so that npm ci works on each', () => {
    const paths = new Set(lockedPackages.map(([path]) => path));
    const missing = lockedPackages.flatMap(([path, entry]) =>
      Object.keys(entry.optionalDependencies ?? {}).filter(
        (name) => !paths.has(`node_modules/${name}`) && !paths.has(`${path}/node_modules/${name}`),
      ),
    );
    expect(missing).toEqual([]);
  });
});

describe('the published package', () => {
  test('does not use import.meta.resolve, which test runners lack', () => {
    const folder = join(ROOT, 'dist');
    const jsFiles = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((name) =>
      /^(?:src|threads)\b.*\.js$/.test(name),
    );
    expect(jsFiles.length).toBeGreaterThan(100);
    const usesResolve = (name: string): boolean =>
      /import\.meta\.resolve\(/.test(readFileSync(join(folder, name), 'utf8'));
    expect(jsFiles.filter(usesResolve)).toEqual([]);
  });

  const folder = mkdtempSync(join(tmpdir(), 'oxide-kv-package-'));
  const packageDirectory = join(folder, 'node_modules', 'oxide-kv');
  let packedFiles: readonly string[] = [];

  // The package is unpacked beside links to the installed dependencies, so no network or npm cache is needed.
  beforeAll(() => {
    const packed = pack(folder);
    packedFiles = packed.names;
    mkdirSync(packageDirectory, { recursive: true });
    run('tar', ['-xzf', packed.file, '--strip-components=1', '-C', packageDirectory], folder);
    for (const [path, entry] of lockedPackages) {
      if (entry.dev === true || entry.optional === true || path.lastIndexOf('node_modules/') > 0) continue;
      const target = join(folder, path);
      mkdirSync(join(target, '..'), { recursive: true });
      symlinkSync(join(ROOT, path), target, 'junction');
    }
    mkdirSync(join(folder, 'node_modules', '@types'), { recursive: true });
    const types = join('node_modules', '@types', 'node');
    symlinkSync(join(ROOT, types), join(folder, types), 'junction');
    writeFileSync(join(folder, 'package.json'), '{ "name": "consumer", "type": "module" }');
  });

  afterAll(() => rmSync(folder, { recursive: true, force: true }));

  test('contains dist/ and the documentation, and no tests, sources or source maps', () => {
    expect(packedFiles.filter((name) => !ALLOWED_FILE.test(name))).toEqual([]);
    for (const name of [
      'dist/bin/oxide-kv.js',
      'dist/oxide-kv.html',
      'dist/src/index.js',
      'dist/src/index.d.ts',
      'dist/threads/node.js',
      'src/demo/lessons/HANDOUT.md',
    ])
      expect(packedFiles).toContain(name);
  });

  test('has the licences of the packages that it bundles, and imports only its own dependencies', () => {
    const imported = packedFiles
      .filter((name) => /\.(?:js|d\.ts)$/.test(name))
      .flatMap((name) => [...readFileSync(join(packageDirectory, name), 'utf8').matchAll(PACKAGE_IMPORT)])
      .map(([, name = '']) => name)
      .filter((name) => !isBuiltin(name));
    expect(new Set(imported)).toEqual(new Set(Object.keys(manifest.dependencies)));
    const licences = readFileSync(join(packageDirectory, 'dist/THIRD-PARTY-LICENSES.txt'), 'utf8')
      .split('\n---\n\n')
      .slice(1);
    expect(licences.map((text) => text.split(' ')[0])).toEqual(
      expect.arrayContaining(['ink', 'react', 'yoga-layout', 'msgpackr', 'comlink']),
    );
    expect(licences.filter((text) => !/copyright/i.test(text))).toEqual([]);
  });

  test('has a dashboard bundle that uses the production build of React and does not duplicate OxideError', () => {
    const path = join(packageDirectory, 'dist/src/demo/tui/dashboard.js');
    expect(readFileSync(path, 'utf8')).not.toMatch(/\.development\.js|OxideError (?:= class|extends)/);
    const program = `console.log(typeof (await import(${JSON.stringify(pathToFileURL(path))})).runDashboard)`;
    expect(run(process.execPath, ['--input-type=module', '--eval', program], folder)).toBe('function\n');
  });

  test('prints its version', () => {
    expect(
      run(
        process.execPath,
        [join(packageDirectory, manifest.bin['oxide-kv'] ?? 'missing'), '--version'],
        folder,
      ).trim(),
    ).toBe(manifest.version);
  });

  test('writes a lab skeleton that strict TypeScript compiles, and runs the lab checks on the skeleton', () => {
    const lab = [join(packageDirectory, 'dist/bin/oxide-kv.js'), 'lab'];
    const cwd = mkdtempSync(join(folder, 'lab'));
    run(process.execPath, [...lab, 'init'], cwd);
    const tsc = join(ROOT, 'node_modules', 'typescript', 'bin', 'tsc');
    run(process.execPath, [tsc, '--noEmit', '--strict', '--erasableSyntaxOnly', '--lib', 'es2020', 'raft.ts'], cwd);
    const check = (): object => spawnSync(process.execPath, lab, { cwd, encoding: 'utf8', timeout: 60_000 });
    expect(check()).toMatchObject({
      status: 1,
      stdout: expect.stringMatching(/^✗ Stage 1, .*without a running timer/s),
      stderr: '',
    });
    const path = join(cwd, 'raft.ts');
    writeFileSync(path, readFileSync(path, 'utf8').replace('this.io = io;', "io.setTimer('election', 150);"));
    expect(check()).toMatchObject({
      status: 1,
      stdout: expect.stringContaining('/raft.failure.html'),
      stderr: '',
    });
    expect(readFileSync(join(cwd, 'raft.failure.html'), 'utf8')).toContain('data-failure="{');
  });

  test.each(['SIGTERM', 'SIGINT'] as const)(
    'runs through a symbolic link named etcd, and exits on %s',
    markMatchingTestsAsLong(/SIGINT/),
    async (signal) => {
      const link = join(mkdtempSync(join(folder, 'bin')), 'etcd');
      symlinkSync(join(packageDirectory, manifest.bin['oxide-etcd'] ?? 'missing'), link);
      const child = spawn(link, ['--data-dir=data', '--listen-client-urls=http://127.0.0.1:0'], {
        cwd: folder,
      });
      onTestFinished(() => void child.kill('SIGKILL'));
      let log = '';
      child.stderr.setEncoding('utf8').on('data', (text: string) => (log += text));
      await expect.poll(() => log).toContain('ready to serve client requests');
      const health = await fetch(`http://${/"address":"(.+?)"/.exec(log)?.[1]}/health`);
      expect(await health.json()).toMatchObject({ health: 'true' });
      child.kill(signal);
      expect(await once(child, 'exit')).toEqual([0, null]);
      expect(readdirSync(folder)).not.toContain('data');
    },
  );

  test('starts a cluster that stores data, without a native add-on', () => {
    const program = `
      import { Cluster } from 'oxide-kv';
      const cluster = await Cluster.start({ nodes: 1 });
      await cluster.leader();
      const client = cluster.client();
      await client.set('greeting', 'hello');
      const value = await client.getText('greeting');
      const addons = process.report.getReport().sharedObjects.filter((path) => path.endsWith('.node'));
      await cluster.stop();
      console.log(JSON.stringify({ value, addons }));
    `;
    writeFileSync(join(folder, 'consumer.mjs'), program);
    const output = run(process.execPath, ['consumer.mjs'], folder);
    expect(JSON.parse(output)).toEqual({ value: 'hello', addons: [] });
  });

  test('can be loaded with `require`, even by a test runner whose `require` cannot load ES modules', () => {
    const program = `
      const { readFileSync } = require('node:fs');
      const { dirname } = require('node:path');
      const path = require.resolve('oxide-kv');
      const runnerRequire = (name) => {
        if (!name.startsWith('node:')) throw new Error('Must use import to load ES Module');
        return require(name);
      };
      const loaded = {};
      new Function('require', 'module', '__dirname', readFileSync(path, 'utf8'))(runnerRequire, loaded, dirname(path));
      Promise.all([import('oxide-kv'), import('oxide-kv/simulate')]).then(([{ Cluster, OxideError }, { simulate }]) => {
        const client = require('oxide-kv/client');
        console.log(loaded.exports.Cluster === Cluster, client.OxideError === OxideError);
        console.log(require('oxide-kv/simulate').simulate === simulate);
      });
    `;
    writeFileSync(join(folder, 'consumer.cjs'), program);
    expect(run(process.execPath, ['consumer.cjs'], folder).trim()).toBe('true true\ntrue');
  });

  test.each([
    ['es', 'mjs'],
    ['cjs', 'cjs'],
  ] as const)(
    'starts a cluster from a bundle in the %s format, and asks to install the package if it is missing',
    markMatchingTestsAsLong(/cjs/),
    async (format, extension) => {
      const input = join(folder, 'server.mjs');
      const program = `
      import { Cluster } from 'oxide-kv';
      const onStarted = async (cluster) => {
        await cluster.stop();
        console.log('It has started');
      };
      Cluster.start({ nodes: 1 }).then(onStarted, ({ message }) => console.log(message));
    `;
      writeFileSync(input, program);
      // A CommonJS bundle gets an empty `import.meta` here, as it would from esbuild.
      const define: Record<string, string> = format === 'cjs' ? { 'import.meta': '{}' } : {};
      const bundle = await rolldown({ input, platform: 'node', logLevel: 'silent', transform: { define } });
      const dir = join(folder, 'bundle');
      await bundle.write({ dir, format, entryFileNames: `server.${extension}` });
      expect(run(process.execPath, [join(dir, `server.${extension}`)], folder).trim()).toBe('It has started');
      const otherFolder = mkdtempSync(join(tmpdir(), 'oxide-kv-package-'));
      onTestFinished(() => rmSync(otherFolder, { recursive: true, force: true }));
      cpSync(dir, otherFolder, { recursive: true });
      expect(run(process.execPath, [join(otherFolder, `server.${extension}`)], otherFolder)).toContain(
        'install the package',
      );
    },
  );

  test.each([
    ['bundled.mjs', "import { connect } from 'oxide-kv/client'; await connect('127.0.0.1:1');"],
    ['bundled.cjs', "require('oxide-kv/client').connect('127.0.0.1:1');"],
  ])('has a client that imports neither worker threads nor the terminal UI: %s', async (name, text) => {
    const input = join(folder, name);
    writeFileSync(input, text);
    const bundle = await rolldown({ input, platform: 'node' });
    const { output } = await bundle.generate();
    const modules = output.flatMap((chunk) => (chunk.type === 'chunk' ? chunk.moduleIds : []));
    const folders = modules.map((id) => /node_modules\/(?:oxide-kv\/dist\/src\/)?([\w.@-]+)/.exec(id)?.[1] ?? '');
    expect([...new Set(folders)].toSorted()).toEqual(['', 'client', 'client.js', 'kv', 'lib', 'net']);
    expect(output.flatMap((chunk) => (chunk.type === 'chunk' ? chunk.imports : []))).not.toContain(
      'node:worker_threads',
    );
    // The code that connects to a real etcd is in a separate chunk, which is loaded on demand.
    const hasEtcdCode = output.map(
      (chunk) => chunk.type === 'chunk' && chunk.moduleIds.some((id) => /etcd[-/]/.test(id)),
    );
    expect(hasEtcdCode.filter(Boolean)).toHaveLength(1);
    expect(output.findIndex((chunk) => chunk.type === 'chunk' && chunk.isEntry)).not.toBe(hasEtcdCode.indexOf(true));
  });

  test.each(['node16', 'nodenext', 'preserve'])(
    'has types that compile in strict mode and reject wrong usage, with --module %s',
    markMatchingTestsAsLong(/nodenext|preserve/),
    (module) => {
      const tsc = join(ROOT, 'node_modules', 'typescript', 'bin', 'tsc');
      const flags = `--declaration --outDir out --strict --module ${module} --target es2023 --pretty false`;
      const args = flags.split(' ');
      // Checking the declaration files of libraries is slow, so only one of the cases does it.
      if (module !== 'nodenext') args.push('--skipLibCheck');
      for (const kind of ['mts', 'cts']) {
        writeFileSync(join(folder, `right.${kind}`), createTypedConsumer("new TextEncoder().encode('1')"));
        writeFileSync(join(folder, `wrong.${kind}`), createTypedConsumer('1'));
      }
      const files = ['right.mts', 'wrong.mts', 'right.cts', 'wrong.cts'];
      const { stdout } = spawnSync(process.execPath, [tsc, ...args, '--types', 'node', ...files], {
        cwd: folder,
        encoding: 'utf8',
        timeout: 60_000,
      });
      expect(stdout.match(/^\S.*error TS\d+/gm)?.toSorted()).toEqual([
        expect.stringMatching(/^wrong\.cts.*TS2345$/),
        expect.stringMatching(/^wrong\.mts.*TS2345$/),
      ]);
    },
  );
});
