/**
 * Tests the write-ahead log on a real ext4 image, with power cuts and a full disk. The tests need root to mount the
 * image, and Python to force a shutdown of the file system, which simulates a power cut. The shutdown loses all
 * unsynced data and all unflushed journal entries.
 */

import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { Random } from '../../src/lib/random.ts';
import { NodeFileSystem } from '../../src/storage/fs.ts';
import { Wal } from '../../src/storage/wal/wal.ts';
import { requireKernel } from '../support/requirements.ts';
import { TAG, appendText, decodeTexts } from './wal/support.ts';

/** This script calls EXT4_IOC_SHUTDOWN without flushing the journal. */
const SHUTDOWN_SCRIPT = `import fcntl, os, struct, sys
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587D, struct.pack('I', 2))`;

// The image is kept in memory if possible, because the tests would take a minute on a busy disk.
const directory = mkdtempSync(`${existsSync('/dev/shm') ? '/dev/shm' : tmpdir()}/oxide-kv-disk-`);
const root = `${directory}/mounted`;
const image = `${directory}/image`;
const fs = new NodeFileSystem();

function mount(): void {
  execFileSync('mount', ['-o', 'loop', image, root], { stdio: 'pipe' });
}

/** Creates the image, and throws if it cannot be mounted. */
function probeLoopDevice(): void {
  fs.makeDirectory(root);
  execFileSync('truncate', ['-s', '24M', image], { stdio: 'pipe' });
  execFileSync('mkfs.ext4', ['-q', '-m', '0', image], { stdio: 'pipe' });
  mount();
  execFileSync('umount', [root], { stdio: 'pipe' });
}

function openWal(name: string): ReturnType<typeof Wal.open> {
  fs.makeDirectory(`${root}/${name}/wal`);
  fs.syncDirectory(`${root}/${name}`);
  fs.syncDirectory(root);
  return Wal.open({ fs, tag: TAG, directory: `${root}/${name}/wal`, segmentBytesMax: 300_000 });
}

/** Fills the disk to the last kilobyte. */
function fillDisk(): void {
  for (let size = 2 ** 22; size >= 1024; size /= 2) {
    for (let i = 0; ; i++) {
      try {
        writeFileSync(`${root}/ballast-${size}-${i}`, new Uint8Array(size));
      } catch {
        break;
      }
    }
  }
}

const requiresLoopDevice = requireKernel(['truncate', 'mkfs.ext4', 'mount', 'umount', 'python3'], probeLoopDevice);

afterAll(() => rmSync(directory, { recursive: true, force: true }));

describe('Wal on a real disk', requiresLoopDevice, () => {
  beforeAll(mount);
  afterAll(() => void spawnSync('umount', [root]));

  test('has all synced records after each power cut, in order', () => {
    const random = new Random('real disk');
    let expected: readonly string[] = [];
    let durableCount = 0;
    let lostCount = 0;
    for (let cut = 0; cut < 5; cut++) {
      const { wal, records } = openWal('cut');
      const recovered = decodeTexts(records);
      expect(recovered.length).toBeGreaterThanOrEqual(durableCount);
      expect(recovered).toEqual(expected.slice(0, recovered.length));
      lostCount += expected.length - recovered.length;
      const written = [...recovered];
      for (let remaining = random.int(1, 300); remaining > 0; remaining--) {
        const text = `${written.length}:`.padEnd(random.chance(0.1) ? 9000 : random.int(5, 500), '.');
        written.push(text);
        appendText(wal, text);
        if (wal.shouldRoll()) wal.roll();
        else if (random.chance(0.3)) wal.sync();
        if (!wal.isDirty) durableCount = written.length;
      }
      expected = written;
      execFileSync('python3', ['-c', SHUTDOWN_SCRIPT, root]);
      expect(() => wal.close()).toThrow(/EIO/);
      execFileSync('umount', [root]);
      mount();
    }
    // If no record was ever lost, the simulated power cuts did not work.
    expect(lostCount).toBeGreaterThan(0);
  });

  test('accepts appends again once space is freed on a full disk', () => {
    const { wal } = openWal('full');
    appendText(wal, 'before');
    wal.sync();
    fillDisk();
    const written = ['before'];
    const writeRecords = (): void => {
      for (let i = 0; i < 50; i++) {
        const text = `${i}`.padEnd(5000, '.');
        appendText(wal, text);
        written.push(text);
      }
    };
    expect(writeRecords).toThrow(/ENOSPC/);
    expect(wal.hasFailed).toBe(false);
    wal.sync();
    for (const name of fs.list(root)) if (name.startsWith('ballast')) fs.remove(`${root}/${name}`);
    writeRecords();
    wal.close();
    const { wal: reopenedWal, records } = openWal('full');
    reopenedWal.close();
    expect(decodeTexts(records)).toEqual(written);
  });
});
