/**
 * Options that move a single test or suite from `npm test` to `npm run test:long` (see runner.ts). Such a test
 * and the other tests of its file must be independent of each other. Only test files may import this module, because
 * vitest.config.ts finds them by the import.
 *
 * @example
 * test('survives a power cut at any call', LONG, async () => { … });
 * describe.each(['memory', 'lsm'])('with the %s engine', markMatchingTestsAsLong(/lsm/), (engine) => { … });
 */
import type { TestOptions } from 'vitest';

declare module 'vitest' {
  interface TaskMeta {
    /** The source of a regular expression. The test or suite is long if its title matches. */
    longTitlePattern?: string;
  }
}

/** Marks as long those variants of `test.each()` or `describe.each()` whose titles match. */
export function markMatchingTestsAsLong(titles: RegExp): TestOptions {
  return { meta: { longTitlePattern: titles.source } };
}

/** Marks a test or a suite as long, with all its variants. */
export const LONG: TestOptions = markMatchingTestsAsLong(/^/);
