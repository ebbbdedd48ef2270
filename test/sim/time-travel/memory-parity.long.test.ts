/** Tests that a cluster in memory runs exactly like one that keeps its data in a directory. */
import { test } from 'vitest';
import { expectSameHash } from './run-hash.ts';

test('a run has the same hash in memory and in a directory, with the memory engine', () => expectSameHash('memory'));
