/**
 * Creates a test for every script below a folder, which checks that the script produces its recorded output. `npx vitest run
 * <folder> -u` rewrites the output. Review the diff afterwards.
 */
import { readFileSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, it } from 'vitest';

/** `run` returns the script together with its actual output. */
export function testScripts(folder: URL, run: (script: string) => string | Promise<string>): void {
  const root = fileURLToPath(folder);
  const names = readdirSync(root, { recursive: true, encoding: 'utf8' });
  it.each(names.filter((name) => statSync(join(root, name)).isFile()).toSorted())('%s', async (name) => {
    const path = join(root, name);
    const source = readFileSync(path, 'utf8');
    expect(source.startsWith('# '), 'a script starts with a comment that describes it').toBe(true);
    await expect(await run(source)).toMatchFileSnapshot(path);
  });
}
