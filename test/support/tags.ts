/**
 * Decides in which runs a test takes part. `npm test` runs only the quick tests: it leaves out every test with a tag,
 * and every file named `*.long.test.ts`. The gate adds the long tests, and the deep run has all of them. A test of a
 * repaired fault stays in the gate, however slow it is.
 *
 * @example
 *   test('a range of 50 MiB arrives complete', LONG, async () => { … });
 */

/** Leaves a slow test out of `npm test`. A file without any quick test is named `*.long.test.ts` instead. */
export const LONG = { tags: ['long'] };

/** Leaves a test out of the gate too. */
export const DEEP = { tags: ['deep'] };

/** This is false in `npm test`, in `test:area` and in the gate, and true in any other run of Vitest. */
export const IS_DEEP_RUN: boolean = !['quick', 'long', 'area'].includes(process.env['MODE'] ?? '');

/** Returns all rows of a matrix in the deep run, and otherwise the first and then every `step`th. */
export function sampleRows<Row>(rows: readonly Row[], step: number): readonly Row[] {
  return IS_DEEP_RUN ? rows : rows.filter((_, i) => i % step === 0);
}
