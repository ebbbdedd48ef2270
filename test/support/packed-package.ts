/** The manifest of the package, and a project in which the packed package is installed. */

import { spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { beforeAll } from 'vitest';
import { sharedDirectory } from './directories.ts';

export const ROOT = fileURLToPath(new URL('../..', import.meta.url));

interface Manifest {
  readonly version: string;
  readonly bin: Readonly<Record<string, string>>;
  readonly scripts: Readonly<Record<string, string>>;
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

export const manifest: Manifest = JSON.parse(readText('package.json'));
const lock: { readonly packages: Readonly<Record<string, LockedPackage>> } = JSON.parse(readText('package-lock.json'));
export const lockedPackages = Object.entries(lock.packages).filter(([path]) => path !== '');

interface PackResult {
  readonly filename: string;
  readonly files: readonly { readonly path: string }[];
}

/** Packs the built package without running its scripts, because other tests are using dist/ at the same time. */
function pack(folder: string): { readonly file: string; readonly names: readonly string[] } {
  const args = ['pack', '--ignore-scripts', '--json', '--loglevel=error', '--pack-destination', folder];
  const output = run('npm', args, ROOT);
  const results: readonly PackResult[] = JSON.parse(output);
  const [packResult] = results;
  if (packResult === undefined) throw new Error(`npm pack printed ${output}`);
  return { file: join(folder, packResult.filename), names: packResult.files.map((file) => file.path) };
}

export function run(command: string, args: readonly string[], cwd: string): string {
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

export let folder = '';
export let packageDirectory = '';
export let packedFiles: readonly string[] = [];

/** Installs the packed package in a new project for the tests of a file, and removes the project afterwards. */
export function usePackedPackage(): void {
  folder = sharedDirectory();
  // The package is unpacked beside links to the installed dependencies, so no network or npm cache is needed.
  beforeAll(() => {
    packageDirectory = join(folder, 'node_modules', 'oxide-kv');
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
}
