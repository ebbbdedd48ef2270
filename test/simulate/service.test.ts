/**
 * Tests that a race condition in a realistic service is found. service.long.test.ts covers all races, and the correct
 * service.
 */
import { test } from 'vitest';
import { expectRaceFound } from './service.ts';

test.each(['cron'] as const)('finds the race condition in the "%s" part of the service', expectRaceFound);
