/** Checks that readers are led to the guides: by the index, and by the messages that name a guide. */

import { globSync } from 'node:fs';
import { expect, test } from 'vitest';
import { GUIDES, ROOT, readPage } from './support/readme.ts';

test('the index links to every guide', () => {
  const index = readPage('src/guides/README.md');
  const unlistedNames = [...GUIDES.keys()].filter((name) => name !== 'README.md' && !index.includes(`](${name}`));
  expect(unlistedNames).toEqual([]);
});

test('a message that names a section of a guide names the guide that has it', () => {
  const references = globSync('src/**/*.ts', { cwd: ROOT }).flatMap((path) => [
    ...readPage(path).matchAll(/"([^"\n]+)" in the guide "([^"\n]+)"/g),
  ]);
  expect(references).not.toEqual([]);
  for (const [reference, heading, title] of references) {
    const page = [...GUIDES.values()].find((text) => text.startsWith(`# ${title}\n`));
    expect(page?.includes(`# ${heading}\n`), reference).toBe(true);
  }
});
