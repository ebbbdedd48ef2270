/** Tests the restoring of database files with random damage. */
import { describe, expect, test } from 'vitest';
import { CorruptionError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import {
  ALL_KEYS_QUERY,
  KEY_VALUES,
  buildEtcdBackup,
  createDisk,
  verify,
  restore,
  startNode,
  runQuery,
} from './backups.ts';

describe('the database file of an etcd member', () => {
  const database = buildEtcdBackup(KEY_VALUES.filter(({ lease }) => lease !== 99n)).subarray(0, -32);

  test('is either rejected as corrupt or restored to a working store after random bytes were changed', () => {
    const random = new Random('mutations');
    const usedOffsets = [...database.keys()].filter((i) => database.subarray(i, i + 8).some((byte) => byte !== 0));
    const outcomes = new Set<string>();
    for (let i = 0; i < 600; i++) {
      const bytes = new Uint8Array(database);
      for (let n = random.int(1, 3); n > 0; n--) {
        bytes[random.pick(usedOffsets)] = random.pick([0, 1, 0xff, random.int(0, 255)]);
      }
      const fs = createDisk(bytes);
      try {
        verify(fs);
      } catch (error) {
        expect(error).toBeInstanceOf(CorruptionError);
        outcomes.add('rejected');
        continue;
      }
      const engine = random.pick(['memory', 'lsm'] as const);
      restore(fs, engine);
      outcomes.add(runQuery(startNode(fs, engine), ALL_KEYS_QUERY).kind);
    }
    expect(outcomes).toEqual(new Set(['rejected', 'page']));
  });
});
