/**
 * Tests that every race condition in a realistic service is found, and that the correct service passes, also under CPU
 * load.
 */
import { Worker } from 'node:worker_threads';
import { expect, test } from 'vitest';
import { simulate } from '../../src/simulate.ts';
import { LONG } from '../support/tags.ts';
import { PART_NAMES, createServiceTest, expectRaceFound } from './service.ts';

test.each(['cron'] as const)('finds the race condition in the "%s" part of the service', expectRaceFound);

const SEED_COUNT = process.env['EVERYTHING'] === '1' ? 500 : 30;
const BUSY_SEED_COUNT = process.env['EVERYTHING'] === '1' ? 500 : 5;
const BUSY_THREAD_COUNT = 3;

test.each(PART_NAMES)('finds the race condition in the "%s" part of the service', LONG, expectRaceFound);

test(`a correct service passes ${SEED_COUNT} runs`, { ...LONG, timeout: 1_800_000 }, async () => {
  const { runs } = await simulate({ seeds: SEED_COUNT }, createServiceTest(PART_NAMES));
  expect(runs).toBe(SEED_COUNT);
});

test(
  'a correct service passes on a busy machine, where a run takes many times as long',
  { ...LONG, timeout: 3_600_000 },
  async () => {
    const workers = Array.from({ length: BUSY_THREAD_COUNT }, () => new Worker('for (;;);', { eval: true }));
    try {
      const { runs } = await simulate({ seeds: BUSY_SEED_COUNT }, createServiceTest(PART_NAMES));
      expect(runs).toBe(BUSY_SEED_COUNT);
    } finally {
      await Promise.all(workers.map((worker) => worker.terminate()));
    }
  },
);
