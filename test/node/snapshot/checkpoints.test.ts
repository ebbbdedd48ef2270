/** A node knows of the same newest checkpoint as its store. */
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/lib/bytes.ts';
import { Checkpoints } from '../../../src/node/snapshot/checkpoints.ts';
import { bootstrapConfig } from '../../../src/raft/membership.ts';
import { newDisk, openStore } from '../../storage/lsm/lsm-support.ts';
import { VersionWriter } from '../../support/version-model.ts';

test('a checkpoint counts that became durable because a put had to take the time, also when it is given up', () => {
  const store = openStore(newDisk());
  const checkpoints = new Checkpoints(store);
  const writer = new VersionWriter([store.engine]);
  const put = (): void => {
    writer.next();
    writer.put(`key ${writer.revision}`, utf8('x'.repeat(100)));
  };
  put();
  const saving = checkpoints.begin({ index: 5, term: 1 }, bootstrapConfig([1, 2, 3]), []);
  while (store.newest === undefined) put();
  saving.abort();
  expect(checkpoints.position).toEqual({ index: 5, term: 1 });
});
