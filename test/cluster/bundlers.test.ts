/** Tests that the built library has nothing that the bundler of a user's program would rewrite. */

import { globSync, readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { ROOT } from '../support/readme.ts';

// webpack replaces a `createRequire(path)` that it can trace to an import, and Turbopack a `new Worker(path)`.
test('the library imports neither `createRequire` nor `Worker`', () => {
  const code = globSync('dist/src/*.js', { cwd: ROOT })
    .map((path) => readFileSync(`${ROOT}${path}`, 'utf8'))
    .join('\n');
  const imports = code.match(/^import .* from "(?:node:)?(?:module|worker_threads)";$/gm) ?? [];
  expect(imports).not.toEqual([]);
  expect(imports.filter((line) => /^import [^{]|\b(?:createRequire|Worker)\b/.test(line))).toEqual([]);
});
