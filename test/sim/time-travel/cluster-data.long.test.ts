/** Tests that a cluster with the LSM engine runs in memory exactly as it does in a directory. */
import { test } from 'vitest';
import { expectSameHash } from './run-hash.ts';

test('a run has the same hash in memory and in a directory, with the lsm engine', () => expectSameHash('lsm'));
