/** Tests the installation of a received checkpoint when a file system call fails. */
import { describe, expect, test } from 'vitest';
import { StorageError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import {
  getSourceIdentity,
  openSource,
  readChunks,
  saveCheckpoint,
  verifyIncoming,
} from '../../support/checkpoints.ts';
import { collectResults } from '../../support/version-model.ts';
import { TINY_OPTIONS, createFilledStore, openStore } from './lsm-support.ts';
import { failNthCall } from '../../support/disk-faults.ts';

describe('sending and receiving', () => {
  test('after a failed installation the old tree is readable, and a restart finds the complete old or new tree', () => {
    const sender = createFilledStore(TINY_OPTIONS, { rounds: 12 }).store;
    for (let n = 1; n < 14; n++) {
      const { fs, store, model, index } = createFilledStore(TINY_OPTIONS, { rounds: 3 });
      // Versions that are not in a checkpoint would be lost in the restart.
      saveCheckpoint(store, { index: index + 1, term: 1 });
      const source = openSource(sender);
      const incoming = store.receive(getSourceIdentity(sender, source));
      for (const [offset, bytes] of readChunks(source)) incoming.write(offset, bytes);
      source.close();
      expect(verifyIncoming(incoming)).toBe('valid');
      fs.intercept = failNthCall(fs.callCount + n, { kind: 'error', errno: 'EIO' });
      let isInstalled = true;
      try {
        store.install(incoming);
      } catch (error) {
        expect(error).toBeInstanceOf(StorageError);
        isInstalled = false;
      }
      fs.intercept = undefined;
      expect(collectResults(store.engine)).toEqual(collectResults(isInstalled ? sender.engine : model));
      store.close();
      const recovered = collectResults(openStore(fs.crash(new Random(n), 'loseAll')).engine);
      if (isInstalled) expect(recovered).toEqual(collectResults(sender.engine));
      else expect([collectResults(model), collectResults(sender.engine)]).toContainEqual(recovered);
    }
  });
});
