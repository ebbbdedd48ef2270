/** Measures what survives the garbage collector's frequent collections of young objects. */
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/**
 * Moves all live objects to the old generation of the heap. A plain Map or Set there keeps many deleted items alive
 * until the next full collection.
 */
export function promoteLiveObjects(): void {
  setFlagsFromString('--expose-gc');
  const collectGarbage: unknown = runInNewContext('gc');
  if (typeof collectGarbage !== 'function') throw new Error('The garbage collector is not exposed');
  for (let i = 0; i < 3; i++) collectGarbage();
}

/** Returns the size of the objects that have survived young-generation collections. */
export function measureOldSpaceBytes(): number {
  const oldSpace = getHeapSpaceStatistics().find(({ space_name: name }) => name === 'old_space');
  return oldSpace?.space_used_size ?? NaN;
}
