/** Tests that the data directory of a simulated cluster with the LSM engine can be read while it runs, and reused. */
import { describe, test } from 'vitest';
import { expectDirectoryReused } from './reused-directory.ts';

describe('the data directory of a VirtualCluster', () => {
  test('can be read while in use, and reused by later clusters, with the lsm engine', () =>
    expectDirectoryReused('lsm'));
});
