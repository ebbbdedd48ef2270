/** Tests the recovery of the manifest after power cuts and disk errors. */
import { describe, expect, test } from 'vitest';
import { StorageError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import { type CrashFileSystem, type Fault, PowerCut } from '../../../src/sim/engine/disk.ts';
import { CURRENT_FILE_NAME } from '../../../src/storage/lsm/manifest.ts';
import { DIRECTORY } from './lsm-support.ts';
import { failNthCall } from '../../support/disk-faults.ts';
import { STATES, countEdits, createEdit, createEmptyDisk, openManifest, readState } from './manifest-support.ts';

/** Appends edits up to the sixth, and stops early if a fault occurs. Returns how many edits are certainly durable. */
function appendUntilFault(fs: CrashFileSystem, editBytesMax: number, firstEdit = 1): number {
  let durableCount = firstEdit - 1;
  try {
    const manifest = openManifest(fs, editBytesMax);
    for (let n = firstEdit; n <= 6; n++) {
      manifest.append(createEdit(n));
      durableCount = n;
    }
    manifest.close();
  } catch (error) {
    if (!(error instanceof PowerCut || error instanceof StorageError)) throw error;
  }
  return durableCount;
}

describe('Manifest with power cuts and disk errors', () => {
  const FAULTS: readonly Fault[] = [
    { kind: 'powerCut' },
    { kind: 'error', errno: 'EIO' },
    { kind: 'shortWrite', errno: 'ENOSPC', bytes: 30 },
    { kind: 'dropPages', errno: 'EIO' },
  ];

  test.each(FAULTS)(
    'after %o at any call, recovery finds the completed edits and possibly the one in progress, and makes them durable',
    (fault) => {
      for (const editBytesMax of [1, 700, 1_000_000]) {
        for (let n = 1, totalCallCount = Infinity; n <= totalCallCount; n++) {
          for (let seed = 0; seed < 4; seed++) {
            const fs = createEmptyDisk();
            const initialCalls = fs.callCount;
            const injectFault = failNthCall(initialCalls + n, fault);
            fs.intercept = (call) => {
              if (fault.kind === 'shortWrite' && call.kind !== 'write') return undefined;
              if (fault.kind === 'dropPages' && call.kind !== 'sync') return undefined;
              return injectFault(call);
            };
            const durableCount = appendUntilFault(fs, editBytesMax);
            if (durableCount === 6) totalCallCount = Math.min(totalCallCount, fs.callCount - initialCalls);
            fs.intercept = undefined;
            const random = new Random(`${n}/${seed}`);
            const isRestartWithoutPowerCut = seed === 2 && fault.kind !== 'powerCut';
            const mode = seed === 0 ? 'loseAll' : seed === 1 ? 'keepAll' : 'random';
            const recoveredFs = isRestartWithoutPowerCut ? fs : fs.crash(random, mode);
            const editCount = countEdits(recoveredFs);
            if (editCount !== durableCount && editCount !== durableCount + 1) {
              expect.fail(`call ${n}, seed ${seed}: recovered ${editCount} edits, but ${durableCount} were durable`);
            }
            // The recovered state must be durable, and must accept further edits.
            const secondCrashDisk = recoveredFs.crash(random, 'loseAll');
            const editCounts = [
              countEdits(secondCrashDisk),
              appendUntilFault(secondCrashDisk, editBytesMax, editCount + 1),
              countEdits(secondCrashDisk.crash(random, 'loseAll')),
            ];
            if (editCounts.join(' ') !== `${editCount} 6 6`) {
              expect.fail(`call ${n}, seed ${seed}: edit counts ${editCounts.join(' ')}, expected ${editCount} 6 6`);
            }
          }
        }
      }
    },
  );

  test('after a failure the next edit goes into a new manifest, whether or not the failed edit reached the disk', () => {
    for (const fault of FAULTS.slice(1)) {
      for (let n = 1; n < 12; n++) {
        const fs = createEmptyDisk();
        const manifest = openManifest(fs);
        manifest.append(createEdit(1));
        fs.intercept = failNthCall(fs.callCount + n, fault);
        let hasFailed = false;
        try {
          manifest.append(createEdit(2));
        } catch (error) {
          expect(error).toBeInstanceOf(StorageError);
          hasFailed = true;
        }
        fs.intercept = undefined;
        if (hasFailed) {
          expect(manifest.state).toEqual(STATES[1]);
          manifest.append(createEdit(2));
        }
        manifest.append(createEdit(3));
        expect(fs.list(DIRECTORY)).toEqual([CURRENT_FILE_NAME, manifest.name]);
        manifest.close();
        expect(readState(fs.crash(new Random(n), 'loseAll'))).toEqual(STATES[3]);
      }
    }
  });
});
