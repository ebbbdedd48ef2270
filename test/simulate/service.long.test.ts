/**
 * The long version of service.test.ts. It checks that every race is found. It also runs the correct service with 30
 * seeds, and with 5 seeds under CPU load. With `EVERYTHING=1` in the environment, both seed counts are 500.
 */
import { Worker } from 'node:worker_threads';
import { expect, test } from 'vitest';
import { simulate } from '../../src/simulate.ts';
import { PART_NAMES, expectRaceFound, createServiceTest } from './service.ts';

const SEED_COUNT = process.env['EVERYTHING'] === '1' ? 500 : 30;
const BUSY_SEED_COUNT = process.env['EVERYTHING'] === '1' ? 500 : 5;
const BUSY_THREAD_COUNT = 3;

test.each(PART_NAMES)('finds the race condition in the "%s" part of the service', expectRaceFound);

test(`a correct service passes ${SEED_COUNT} runs`, async () => {
  const { runs } = await simulate({ seeds: SEED_COUNT }, createServiceTest(PART_NAMES));
  expect(runs).toBe(SEED_COUNT);
}, 1_800_000);

test('a correct service passes on a busy machine, where a run takes many times as long', async () => {
  const workers = Array.from({ length: BUSY_THREAD_COUNT }, () => new Worker('for (;;);', { eval: true }));
  try {
    const { runs } = await simulate({ seeds: BUSY_SEED_COUNT }, createServiceTest(PART_NAMES));
    expect(runs).toBe(BUSY_SEED_COUNT);
  } finally {
    await Promise.all(workers.map((worker) => worker.terminate()));
  }
}, 3_600_000);
