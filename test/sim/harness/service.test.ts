/** A service with all that services have: its races are found, and without them it holds. service.long.test.ts has all races. */
import { test } from 'vitest';
import { simulate } from '../../../src/simulate.ts';
import { often } from '../../support/often.ts';
import { PART_NAMES, findsRace, serviceOf } from './service.ts';

test.each(['outbox', 'cron'] as const)('the race of the %s is found', findsRace);

test('the service holds without its races', async () => {
  await simulate({ seeds: often(100) }, serviceOf(PART_NAMES));
});
