/**
 * Creates a test for every script below a folder, which checks that the script produces its recorded output.
 * `npx vitest run <folder> -u` rewrites the output. Review the diff afterwards.
 */

import { readFileSync, readdirSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, it } from 'vitest';
import { runScript } from './script-parsing.ts';

/** `run` returns the script together with its actual output. */
export function testScripts(folder: URL, run: (script: string) => string | Promise<string>): void {
  const root = fileURLToPath(folder);
  // The Finder of macOS leaves a hidden file in the folders that it shows.
  const isScript = (name: string): boolean => !basename(name).startsWith('.') && statSync(join(root, name)).isFile();
  const names = readdirSync(root, { recursive: true, encoding: 'utf8' });
  it.each(names.filter(isScript).toSorted())('%s', async (name) => {
    const path = join(root, name);
    const source = readFileSync(path, 'utf8');
    expect(source.startsWith('# '), 'a script starts with a comment that describes it').toBe(true);
    await expect(await run(source)).toMatchFileSnapshot(path);
  });
}

/** Like {@link testScripts}, for scripts that control a cluster. Each script runs on a new result of `createScript`. */
export function testClusterScripts(folder: URL, createScript: () => { run(command: string): string }): void {
  testScripts(folder, (source) => {
    expectStatedClaim(source);
    const script = createScript();
    return runScript(source, (command) => script.run(command));
  });
}

/** Fails if a script has no `expect` command. Without one, a wrong recording would pass for ever. */
export function expectStatedClaim(source: string): void {
  expect(/^expect /m.test(source), 'a script states its claim with `expect`').toBe(true);
}
