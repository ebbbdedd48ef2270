/** Tests that a file that is no longer part of the LSM tree stays on disk for as long as a reader may use it. */

import { describe, expect, test } from 'vitest';
import { Random } from '../../../src/lib/random.ts';
import { FileRetention, type UnusedFile } from '../../../src/storage/lsm/retention.ts';
import { LONG } from '../../support/tags.ts';

function createFile(name: string, addedEpoch: number, removedFiles: string[]): UnusedFile {
  return { addedEpoch, remove: () => void removedFiles.push(name) };
}

describe('FileRetention', () => {
  test('keeps a file for readers that began while it was part of the tree', () => {
    const retention = new FileRetention();
    const removedFiles: string[] = [];
    const readerEpoch = retention.acquire();
    retention.retire([createFile('old', 0, removedFiles)]);
    retention.deleteUnreferenced();
    expect(removedFiles).toEqual([]);
    retention.release(readerEpoch);
    retention.deleteUnreferenced();
    expect(removedFiles).toEqual(['old']);
  });

  test('does not keep a file for a reader that began before the file was added', () => {
    const retention = new FileRetention();
    const removedFiles: string[] = [];
    const readerEpoch = retention.acquire();
    retention.retire([createFile('old', 0, removedFiles)]);
    const addedEpoch = retention.epoch;
    retention.retire([createFile('between', addedEpoch, removedFiles)]);
    retention.deleteUnreferenced();
    expect(removedFiles).toEqual(['between']);
    retention.release(readerEpoch);
    retention.deleteUnreferenced();
    expect(removedFiles).toEqual(['between', 'old']);
  });

  test('keeps exactly the files that some reader may use, in whatever order the readers start and finish', LONG, () => {
    const random = new Random('retention');
    const retention = new FileRetention();
    const filesOnDisk = new Set<string>();
    let addedEpochByLiveFile = new Map([['0', 0]]);
    filesOnDisk.add('0');
    const readers: { readonly epoch: number; readonly files: readonly string[] }[] = [];
    for (let step = 1; step <= 2000; step++) {
      if (random.chance(0.3)) {
        readers.push({ epoch: retention.acquire(), files: [...addedEpochByLiveFile.keys()] });
      } else if (readers.length > 0 && random.chance(0.4)) {
        const [endedReader] = readers.splice(random.int(0, readers.length - 1), 1);
        if (endedReader !== undefined) retention.release(endedReader.epoch);
      } else {
        const retiredFiles = [...addedEpochByLiveFile].filter(() => random.chance(0.4));
        retention.retire(
          retiredFiles.map(([name, addedEpoch]) => ({
            addedEpoch,
            remove: () => void filesOnDisk.delete(name),
          })),
        );
        addedEpochByLiveFile = new Map(
          [...addedEpochByLiveFile].filter(([name]) => !retiredFiles.some(([retiredName]) => retiredName === name)),
        );
        addedEpochByLiveFile.set(String(step), retention.epoch);
        filesOnDisk.add(String(step));
      }
      retention.deleteUnreferenced();
      const neededFiles = new Set([...addedEpochByLiveFile.keys(), ...readers.flatMap(({ files }) => files)]);
      expect([...filesOnDisk].toSorted()).toEqual([...neededFiles].toSorted());
    }
  });
});
