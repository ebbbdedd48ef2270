/** Tests that the random ids in simulated code do not affect what happens in a run. */
import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { IdGenerator, IdNormalizer, createIdMask } from '../../src/simulate/runtime/ids.ts';
import { type Simulation, simulate } from '../../src/simulate.ts';
import { captureWarnings } from './failure.ts';
import { generateIds } from './ids.ts';

function generateMaskedIds(seed: number): readonly string[] {
  const ids = new IdGenerator(String(seed), createIdMask());
  return Array.from({ length: 10 }, () => {
    const id = Buffer.alloc(16);
    ids.fill(id);
    return id.toString('hex');
  });
}

/** Returns the sort order of the strings, as indexes. */
function getSortOrder(texts: readonly string[]): readonly number[] {
  return texts.toSorted().map((text) => texts.indexOf(text));
}

test('the ids of two runs with the same seed differ, but sort in the same order', () => {
  for (let seed = 0; seed < 100; seed++) {
    const [one, other] = [generateMaskedIds(seed), generateMaskedIds(seed)];
    expect(one).not.toEqual(other);
    expect(getSortOrder(one)).toEqual(getSortOrder(other));
  }
});

async function storeIds({ client }: Simulation): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'oxide-kv-ids-'));
  rmdirSync(folder);
  for (const id of [folder, ...(await generateIds())]) await client.set(`job/${id}`, JSON.stringify({ id }));
  // oxlint-disable-next-line no-console -- the output becomes part of the run's event log
  console.log(...(await generateIds()));
}

test('runs that differ only in their ids count as equal', async () => {
  const hashes = new Set<string>();
  const warnings = await captureWarnings(async () => {
    for (let i = 0; i < 3; i++) hashes.add((await simulate({ seeds: 2 }, storeIds)).hash);
  });
  expect(hashes.size).toBe(1);
  expect(warnings).not.toMatch('Values change');
});

test('a value that changes from run to run is reported, even if its key contains a random id', async () => {
  let runs = 0;
  const warnings = await captureWarnings(() =>
    simulate({ seeds: 2 }, async ({ client }) => {
      runs += 1;
      await client.set(`job/${randomUUID()}`, `run ${runs}`);
    }),
  );
  expect(warnings).toMatch(
    /^Values change from run to run of a simulation: one run has ".*=run 1" where the other has ".*=run 2"/,
  );
});

test.each([
  ['job/90b45c1e-1805-4476-8248-f092f8779e59 by 90b45c1e', 'job/#1 by #2'],
  ['task-90b45c1e18054476 again 90b45c1e18054476', 'task-#1 again #1'],
  ['V1StGXR8_Z5jdHi6B-myT', '#1'],
  ['C:\\Temp\\upload-Xa81bC\\part', 'C:\\Temp\\#1\\part'],
  ['{"token":"3q2+7w/aBcDeFgHiJkLmNo=="}', '{"token":"#1"}'],
  // The remaining texts contain numbers but no ids, so they stay unchanged.
  ['visits=17, at 1766578484000', 'visits=17, at 1766578484000'],
  ['orders-of-customers-17', 'orders-of-customers-17'],
  ['2026-01-01T00:00:05.000Z', '2026-01-01T00:00:05.000Z'],
])('%s is normalized to %s', (text, normalizedText) => {
  expect(new IdNormalizer().normalize(text)).toBe(normalizedText);
});
