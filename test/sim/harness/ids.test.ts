/** Tests that the random ids in simulated code never repeat, and do not affect what happens in a run. */
import { getRandomValues, randomBytes, randomFill, randomFillSync, randomInt, randomUUID } from 'node:crypto';
import { mkdtempSync, rmdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { type Simulation, simulate } from '../../../src/simulate.ts';
import { IdGenerator, IdNormalizer, createIdMask } from '../../../src/sim/harness/ids.ts';
import { captureWarnings } from './failure.ts';
import { LONG } from '../../support/long.ts';

/** Generates ids in the ways that programs commonly do. */
async function generateIds(): Promise<readonly string[]> {
  const filledBuffer = await promisify<Buffer, number, number, Buffer>(randomFill)(Buffer.alloc(12), 4, 8);
  return [
    randomUUID(),
    crypto.randomUUID(),
    randomUUID().slice(0, 8),
    randomBytes(4).toString('hex'),
    randomBytes(8).toString('hex'),
    randomBytes(16).toString('base64'),
    randomBytes(16).toString('base64url'),
    Buffer.from(getRandomValues(new Uint8Array(10))).toString('hex'),
    Buffer.from(crypto.getRandomValues(new Uint32Array(4)).buffer).toString('hex'),
    randomFillSync(Buffer.alloc(8)).toString('hex'),
    filledBuffer.toString('hex'),
  ];
}

/** Generates numbers that programs base decisions on, such as how long to wait. */
function generateNumbers(): readonly number[] {
  const [one = 0, two = 0] = getRandomValues(new Uint32Array(2));
  return [Math.random(), randomInt(100), randomInt(5, 10), randomBytes(1).readUInt8(), one, two];
}

test(
  'ids never repeat, even for the same seed, whereas other random numbers depend on the seed alone',
  LONG,
  async () => {
    const runs: { readonly ids: readonly string[]; readonly numbers: readonly number[] }[] = [];
    const body = async (): Promise<void> => {
      // A library may pre-generate ids, and may do so in some runs only.
      if (runs.length % 2 === 0) randomBytes(1000);
      const numbers = generateNumbers();
      const ids = (await Promise.all([generateIds(), generateIds(), generateIds()])).flat();
      ids.push(String(randomInt(2 ** 48 - 1)));
      runs.push({ ids, numbers });
    };
    for (let i = 0; i < 10; i++) await simulate({ seeds: 1 }, body);
    const allIds = runs.flatMap(({ ids }) => ids);
    expect(allIds.length).toBeGreaterThan(600);
    expect(new Set(allIds).size).toBe(allIds.length);
    expect(new Set(runs.map(({ numbers }) => numbers.join())).size).toBe(1);
  },
);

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
