/** Checks that the type declarations of the package and its dependencies compile with an older TypeScript version. */

import { spawnSync } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { installPackage } from './support/npm-packages.ts';
import { makeProject } from './support/readme.ts';
import { DEEP } from './support/tags.ts';

const folder = makeProject();
afterAll(() => rmSync(folder, { recursive: true, force: true }));

test('TypeScript 5.6 compiles against the package without skipLibCheck', { ...DEEP, timeout: 300_000 }, () => {
  const program = `
    import { Cluster, StartError, connect } from 'oxide-kv';
    export const start = (): Promise<Cluster> => Cluster.start({ nodes: 3 });
    export const isKnown = (error: unknown): boolean => error instanceof StartError;
    export const others = [connect];
  `;
  for (const kind of ['mts', 'cts']) writeFileSync(join(folder, `program.${kind}`), program);
  const tsc = join(installPackage('typescript', '5.6'), 'bin', 'tsc');
  const flags = '--noEmit --strict --module nodenext --target es2022 --types node --pretty false';
  const args = [tsc, ...flags.split(' '), '--typeRoots', join(installPackage('@types/node', '26'), '..')];
  const { status, stdout, stderr } = spawnSync(process.execPath, [...args, 'program.mts', 'program.cts'], {
    cwd: folder,
    encoding: 'utf8',
  });
  expect({ status, stdout }, stderr).toEqual({ status: 0, stdout: '' });
});
