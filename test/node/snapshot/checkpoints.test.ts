/** Checks that a node and its store agree on the newest checkpoint. */

import { expect, test } from 'vitest';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { Checkpoints } from '../../../src/node/snapshot/checkpoints.ts';
import { bootstrapConfig } from '../../../src/raft/membership.ts';
import { newDisk, openStore } from '../../storage/lsm/lsm-support.ts';
import { VersionWriter } from '../../support/version-model.ts';

test('a pending checkpoint becomes the newest one once later puts flush it to disk, even if it is then aborted', () => {
  const store = openStore(newDisk());
  const checkpoints = new Checkpoints(store);
  const writer = new VersionWriter([store.engine]);
  const put = (): void => {
    writer.nextRevision();
    writer.put(`key ${writer.revision}`, encodeUtf8('x'.repeat(100)));
  };
  put();
  const pendingCheckpoint = checkpoints.begin({ index: 5, term: 1 }, bootstrapConfig([1, 2, 3]), []);
  while (store.newestCheckpoint === undefined) put();
  pendingCheckpoint.abort();
  expect(checkpoints.position).toEqual({ index: 5, term: 1 });
});
