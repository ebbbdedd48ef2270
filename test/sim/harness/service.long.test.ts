/**
 * The long version of service.test.ts. It runs 30 seeds, and 5 on a busy machine, or 500 with `EVERYTHING=1` in the environment.
 */
import { Worker } from 'node:worker_threads';
import { expect, test } from 'vitest';
import { simulate } from '../../../src/simulate.ts';
import { PART_NAMES, expectRaceFound, createService } from './service.ts';

const SEEDS = process.env['EVERYTHING'] === '1' ? 500 : 30;
const BUSY_SEEDS = process.env['EVERYTHING'] === '1' ? 500 : 5;
const BUSY = 3;

test.each(PART_NAMES)('finds the race condition in the %s', expectRaceFound);

test(`a correct service passes ${SEEDS} runs`, async () => {
  const { runs } = await simulate({ seeds: SEEDS }, createService(PART_NAMES));
  expect(runs).toBe(SEEDS);
}, 1_800_000);

test('a correct service passes on a busy machine, where a run takes many times as long', async () => {
  const workers = Array.from({ length: BUSY }, () => new Worker('for (;;);', { eval: true }));
  try {
    const { runs } = await simulate({ seeds: BUSY_SEEDS }, createService(PART_NAMES));
    expect(runs).toBe(BUSY_SEEDS);
  } finally {
    await Promise.all(workers.map((worker) => worker.terminate()));
  }
}, 3_600_000);
