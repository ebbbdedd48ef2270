/**
 * Installs packages that only some tests need into node_modules/.cache. Node.js binaries come from the
 * `node-<platform>-<arch>` packages, which the npm package `node` also uses.
 */

import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { join, resolve } from 'node:path';

const INSTALL_TIMEOUT_MS = 300_000;

/** Returns the folder of a package, after installing it if necessary. */
export function installPackage(name: string, version: string): string {
  const prefix = resolve('node_modules', '.cache', `${name}@${version}`);
  const folder = join(prefix, 'node_modules', name);
  if (existsSync(folder)) return folder;
  mkdirSync(prefix, { recursive: true });
  const options = ['--no-save', '--no-package-lock', '--no-audit', '--no-fund', '--ignore-scripts'];
  // An outer npm may pass this setting on, and `npm install` refuses it in the environment (see bin/setup.mjs).
  const { npm_config_allow_scripts: _, ...env } = process.env;
  execFileSync('npm', ['install', ...options, '--prefix', prefix, `${name}@${version}`], {
    env,
    stdio: ['ignore', 'inherit', 'inherit'],
    timeout: INSTALL_TIMEOUT_MS,
    shell: process.platform === 'win32',
  });
  return folder;
}

/**
 * Returns the Node.js binary for this platform, after installing it if necessary. `version` is like `24` or `24.1.0`.
 */
export function installNode(version: string): string {
  const system = process.platform === 'win32' ? 'win' : process.platform;
  const binary = system === 'win' ? 'node.exe' : 'node';
  return join(installPackage(`node-${system}-${process.arch}`, version), 'bin', binary);
}
