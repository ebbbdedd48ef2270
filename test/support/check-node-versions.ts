/**
 * `npm run tool -- check-node-versions [version…] [-- vitest arguments]` runs the tests on other versions of Node.js,
 * 22 and 24 by default. It downloads only the binaries (npm-packages.ts).
 */

import { execFileSync, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { installNode } from './npm-packages.ts';

const DEFAULT_VERSIONS: readonly string[] = ['22', '24'];
const VITEST = join('node_modules', 'vitest', 'vitest.mjs');

function main(args: readonly string[]): void {
  const versionPattern = /^\d+(?:\.\d+){0,2}$/;
  const versions = args.filter((arg) => versionPattern.test(arg));
  const vitestArgs = args.filter((arg) => !versionPattern.test(arg));
  const results: string[] = [];
  for (const version of versions.length > 0 ? versions : DEFAULT_VERSIONS) {
    const binary = installNode(version);
    const exactVersion = execFileSync(binary, ['--version'], { encoding: 'utf8' }).trim();
    process.stdout.write(`\nNode.js ${exactVersion}\n`);
    const { status, signal } = spawnSync(binary, [VITEST, 'run', ...vitestArgs], { stdio: 'inherit' });
    results.push(`Node.js ${exactVersion}: ${status === 0 ? 'passed' : `failed (${signal ?? status})`}`);
    if (status !== 0) process.exitCode = 1;
  }
  process.stdout.write(`\n${results.join('\n')}\n`);
}

main(process.argv.slice(2));
