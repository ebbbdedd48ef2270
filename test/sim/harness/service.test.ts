/** A race in a service with all that services have is found. service.long.test.ts has all races, and the service without them. */
import { test } from 'vitest';
import { findsRace } from './service.ts';

test.each(['cron'] as const)('the race of the %s is found', findsRace);
