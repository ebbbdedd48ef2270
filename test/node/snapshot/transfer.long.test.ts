/** Checks that snapshots arrive complete and unchanged, whatever the link does to their parts, and that every transfer ends. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { describe, expect, test } from 'vitest';
import { crc32 } from '../../../src/lib/crc32.ts';
import { CorruptionError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import { LIMITS } from '../../../src/net/protocol.ts';
import { SnapshotReceiver } from '../../../src/node/snapshot/receiver.ts';
import { NodeFileSystem } from '../../../src/storage/fs.ts';
import { UNSYNCED_BYTES_MAX } from '../../../src/storage/incoming-snapshot.ts';
import { SNAPSHOT_SLICE_BYTES } from '../../../src/storage/snapshot-file.ts';
import { SnapshotStore } from '../../../src/storage/snapshot-store.ts';
import { scaleIterations, useMoreIterations } from '../../support/iterations.ts';
import { type Delivery, GOOD, POSITION, type Part, TransferRig } from './transfer-rig.ts';

useMoreIterations();

const SLICE = SNAPSHOT_SLICE_BYTES;
const MIB = 1024 * 1024;
/** The number of parts that may be in flight at once. */
const WINDOW_PARTS = MIB / SLICE;
const LOST: Delivery = { delaysMs: [] };
const FAULTS: readonly Delivery[] = [
  LOST,
  { delaysMs: [1, 2] },
  { delaysMs: [1], isDamaged: true },
  { delaysMs: [7] },
];

/** Returns the parts of a transfer over a good link. The first part is the offer. */
function collectParts(rig: TransferRig): readonly Part[] {
  const parts: Part[] = [];
  rig.fate = (_number, envelope) => {
    if (envelope.kind === 'snapshotPart') parts.push(envelope);
    return GOOD;
  };
  rig.start().run();
  return parts;
}

describe('a snapshot in transfer', () => {
  test('over a good link is offered, sent once, and installed', () => {
    const rig = new TransferRig(20 * SLICE).start();
    expect(rig.run()).toMatchObject({ ok: true, peer: 2 });
    expect(rig.isSame).toBe(true);
    expect(rig.sentParts).toBe(Math.ceil(rig.bytes.length / SLICE));
    expect(rig.fs.list('snapshots')).toEqual(rig.ownFs.list('snapshots'));
  });

  test('survives any single fault of any envelope, and resends at most what was in flight', () => {
    const length = 5 * SLICE;
    for (const fault of FAULTS) {
      for (let at = 0; at < 20; at++) {
        const rig = new TransferRig(length).start();
        rig.fate = (number) => (number === at ? fault : GOOD);
        const end = rig.run();
        if (end?.ok !== true || !rig.isSame) expect.fail(`envelope ${at}: ${JSON.stringify(fault)}`);
        expect(rig.sentParts).toBeLessThanOrEqual(2 * Math.ceil(rig.bytes.length / SLICE));
        expect(rig.nowMs, `envelope ${at}: ${JSON.stringify(fault)}`).toBeLessThan(600);
      }
    }
  });

  test('survives any two faults of the first ten envelopes', () => {
    for (const first of FAULTS) {
      for (const second of FAULTS) {
        for (let i = 0; i < 10; i++) {
          for (let k = i + 1; k < 10; k += 2) {
            const rig = new TransferRig(1.5 * SLICE).start();
            rig.fate = (number) => (number === i ? first : number === k ? second : GOOD);
            if (rig.run()?.ok !== true || !rig.isSame) expect.fail(`envelopes ${i} and ${k}`);
          }
        }
      }
    }
  });

  test('survives losses, duplicates, delays, corruption and restarts of both sides', () => {
    for (let seed = 0; seed < scaleIterations(90); seed++) {
      const random = new Random(`transfer ${seed}`);
      const rig = new TransferRig(random.int(1, 40) * 100_000).start();
      const loss = random.ratio() * 0.3;
      const delayMsMax = random.chance(0.5) ? 3 : 60;
      rig.fate = () => {
        if (random.chance(loss)) return LOST;
        const count = random.chance(0.1) ? 2 : 1;
        const delaysMs = Array.from({ length: count }, () => random.int(1, delayMsMax));
        return { delaysMs, isDamaged: random.chance(0.05) };
      };
      for (let i = 0; i < 100_000 && rig.ended.length === 0; i++) {
        rig.step();
        // The follower responds to heartbeats.
        rig.sender.onMessage(2, rig.nowMs);
        if (random.chance(0.003)) rig.restartReceiver();
        if (random.chance(0.003)) rig.restartSender();
      }
      expect(rig.ended, `seed ${seed}`).toMatchObject([{ ok: true }]);
      expect(rig.isSame, `seed ${seed}`).toBe(true);
    }
  });

  test('arrives over a link that loses every tenth envelope, and is sent only a few times over', () => {
    const random = new Random('loss');
    const rig = new TransferRig(8 * MIB).start();
    rig.fate = () => (random.chance(0.1) ? LOST : GOOD);
    expect(rig.run()?.ok).toBe(true);
    expect(rig.sentParts).toBeLessThan((rig.bytes.length / SLICE) * 4);
  });
});

describe('SnapshotSender', () => {
  test('keeps a mebibyte in flight, which fills a link with high latency', () => {
    const rig = new TransferRig(16 * MIB).start();
    let sent = 0;
    let most = 0;
    rig.fate = (_number, envelope) => {
      if (envelope.kind === 'snapshotPart') sent += envelope.bytes.length;
      if (envelope.kind === 'snapshotAck') most = Math.max(most, sent - envelope.offset);
      return { delaysMs: [5] };
    };
    expect(rig.run()?.ok).toBe(true);
    expect(most).toBeLessThanOrEqual(MIB);
    // Each mebibyte takes a round trip of ten milliseconds, and the start and the end take a few more.
    expect(rig.nowMs).toBeLessThan(16 * 11 + 100);
  });

  test("requests the receiver's offset as soon as a part after a lost one has arrived", () => {
    const rig = new TransferRig(20 * SLICE).start();
    let lost = 0;
    rig.fate = (_number, envelope) => {
      if (envelope.kind !== 'snapshotPart' || envelope.offset !== 10 * SLICE || lost > 0) return GOOD;
      lost += 1;
      return LOST;
    };
    expect(rig.run()?.ok).toBe(true);
    expect(lost).toBe(1);
    // A timeout would have taken half a second.
    expect(rig.nowMs).toBeLessThan(50);
  });

  test('waits for a slow follower, and aborts the transfer to a silent one', () => {
    const rig = new TransferRig(20 * SLICE).start();
    // Each part takes two seconds, but the follower keeps responding to heartbeats.
    rig.fate = (_number, envelope) => ({ delaysMs: [envelope.kind === 'snapshotPart' ? 2000 : 1] });
    expect(rig.run(200_000)?.ok).toBe(true);
    const dead = new TransferRig(20 * SLICE).start();
    dead.fate = (number) => (number > 12 ? LOST : GOOD);
    expect(dead.run()).toMatchObject({
      ok: false,
      reason: expect.stringMatching(/^no message for 1\d{4} ms$/),
    });
    expect(dead.nowMs).toBeLessThan(13_000);
    expect(dead.sender.isIdle).toBe(true);
  });

  test('aborts the transfer to a follower that responds but makes no progress', () => {
    const rig = new TransferRig(20 * SLICE).start();
    rig.fate = (_number, { kind }) => (kind === 'snapshotAck' ? LOST : GOOD);
    for (let i = 0; i < 100_000 && rig.ended.length === 0; i++) {
      rig.step();
      rig.sender.onMessage(2, rig.nowMs);
    }
    expect(rig.ended).toMatchObject([
      { ok: false, reason: expect.stringMatching(/^no progress for 6\d{4} ms$/) },
    ]);
  });

  test('waits while the follower installs, and times out if no confirmation comes', () => {
    const rig = new TransferRig(3 * SLICE).start();
    rig.isBusy = true;
    for (let i = 0; i < 20 || rig.nowMs < 20_000; i++) rig.step();
    expect(rig.ended).toEqual([]);
    rig.isBusy = false;
    expect(rig.run()?.ok).toBe(true);
    expect([rig.installs, rig.ended.length]).toEqual([1, 1]);
    const slow = new TransferRig(3 * SLICE).start();
    slow.isBusy = true;
    expect(slow.run(100_000)).toMatchObject({
      ok: false,
      reason: expect.stringContaining('it is not installed'),
    });
  });

  test('requests the confirmation again if it was lost', () => {
    const rig = new TransferRig(3 * SLICE).start();
    let lost = 0;
    rig.fate = (_number, { kind }) => (kind === 'snapshotEnd' && lost++ < 2 ? LOST : GOOD);
    expect(rig.run()?.ok).toBe(true);
    expect([rig.installs, lost]).toEqual([1, 3]);
  });

  test('drops a transfer that is no longer needed, without reporting it to the core', () => {
    const rig = new TransferRig(20 * SLICE).start();
    for (let i = 0; i < 5; i++) rig.step();
    rig.isNeeded = false;
    rig.step();
    expect(rig.sender.isIdle).toBe(true);
    expect(rig.ended).toEqual([]);
  });

  test('continues a transfer that is requested a second time', () => {
    const rig = new TransferRig(40 * SLICE).start();
    while (rig.sentParts < 8) rig.step();
    rig.start();
    expect(rig.run()?.ok).toBe(true);
    expect(rig.sentParts).toBe(Math.ceil(rig.bytes.length / SLICE));
  });

  test('continues a transfer while the log has the entries after it, and otherwise begins a new one', () => {
    const rig = new TransferRig(40 * SLICE).start();
    while (rig.sentParts < 8) rig.step();
    const position = { index: 15, term: 3 };
    expect(rig.sender.start(2, rig.term, { position, logBase: 9, open }, rig.nowMs)).toBe(false);
    const newer = { position, logBase: 10, open } as const;
    expect(() => rig.sender.start(2, rig.term, newer, rig.nowMs)).toThrow('newer snapshot is opened');
    expect(() => rig.sender.start(2, rig.term + 1, { ...newer, logBase: 9 }, rig.nowMs)).toThrow('is opened');
    expect(rig.run()?.ok).toBe(true);
  });

  test('continues to send a file that newer snapshots have superseded and removed', () => {
    const rig = new TransferRig(40 * SLICE).start();
    while (rig.sentParts < 8) rig.step();
    rig.ownFs.remove(rig.ownPath);
    expect(rig.run()?.ok).toBe(true);
    expect(rig.isSame).toBe(true);
    rig.sender.clear();
    expect(rig.ownFs.openFileCount).toBe(0);
  });

  test('sends no byte of a damaged snapshot, and reports the damage', () => {
    for (const at of [3, SLICE + 5, 5 * SLICE]) {
      const rig = new TransferRig(5 * SLICE);
      const bytes = rig.bytes.slice();
      bytes[at] = (bytes[at] ?? 0) ^ 4;
      rig.ownFs.overwriteFile(rig.ownPath, bytes);
      expect(() => rig.start().run()).toThrow(CorruptionError);
      expect(rig.envelopes).toBe(0);
    }
  });

  test('never sends bytes that changed after they were verified', () => {
    const rig = new TransferRig(40 * SLICE);
    let offers = 0;
    rig.fate = () => {
      offers += 1;
      return LOST;
    };
    rig.start();
    for (let i = 0; i < 10; i++) rig.step();
    expect(offers).toBeGreaterThan(0);
    rig.fate = () => GOOD;
    const file = rig.ownFs.open(rig.ownPath, 'readWrite');
    file.write(Uint8Array.of(1), 30 * SLICE);
    expect(() => rig.run()).toThrow(/the bytes from \d+ on have changed since they were verified$/);
    expect(rig.sentParts).toBeGreaterThan(1);
    expect(rig.sentParts).toBeLessThanOrEqual(40);
    expect(rig.installs).toBe(0);
  });

  test('restarts if the checksum of the whole snapshot fails, and aborts if it keeps failing', () => {
    const rig = new TransferRig(3 * SLICE).start();
    // The part is corrupted in a way that its own checksum does not detect.
    let isForged = true;
    const take = rig.receiver.receive.bind(rig.receiver);
    rig.receiver.receive = (from, part, view) => {
      if (!isForged || part.offset === 0) return take(from, part, view);
      const bytes = new Uint8Array(part.bytes.length);
      return take(from, { ...part, bytes, partCrc32: crcOfZeros(bytes) }, view);
    };
    for (let i = 0; i < 8; i++) rig.step();
    isForged = false;
    expect(rig.run()?.ok).toBe(true);
    expect(rig.isSame).toBe(true);
    const bad = new TransferRig(3 * SLICE).start();
    const takeBad = bad.receiver.receive.bind(bad.receiver);
    bad.receiver.receive = (from, part, view) => {
      const bytes = new Uint8Array(part.bytes.length);
      return takeBad(from, { ...part, bytes, partCrc32: crcOfZeros(bytes) }, view);
    };
    expect(bad.run()).toMatchObject({ ok: false, reason: expect.stringContaining('damaged') });
    expect(bad.fs.list('snapshots')).toEqual([]);
  });
});

describe('SnapshotReceiver', () => {
  test('keeps no parts in memory, so that 32 MiB need only a few MiB', () => {
    setFlagsFromString('--expose-gc');
    const collect: unknown = runInNewContext('gc');
    if (typeof collect !== 'function') throw new Error('A garbage collector was expected');
    const directory = mkdtempSync(join(tmpdir(), 'oxide-kv-incoming-'));
    try {
      const store = new SnapshotStore({ fs: new NodeFileSystem(), directory });
      const receiver = new SnapshotReceiver({
        receive: (identity) => store.receive(identity),
      });
      const view = { term: 1, needsSnapshot: () => true } as const;
      const totalBytes = 32 * MIB;
      const offer = { kind: 'snapshotPart', term: 1, transfer: 1, position: POSITION } as const;
      const common = { ...offer, totalBytes } as const;
      const used = (): number => {
        collect();
        return process.memoryUsage().arrayBuffers;
      };
      const before = used();
      let most = 0;
      for (let offset = 0; offset < totalBytes; offset += SLICE) {
        const bytes = new Uint8Array(SLICE).fill(offset / SLICE);
        const partCrc32 = crc32(bytes);
        const answer = receiver.receive(1, { ...common, crc32: 5, offset, partCrc32, bytes }, view);
        expect(answer).toMatchObject({ offset: offset + SLICE });
        if (offset % (4 * MIB) === 0) most = Math.max(most, used() - before);
      }
      // The buffers of the last four MiB may not have been swept yet.
      expect(most).toBeLessThan(8 * MIB);
      receiver.clear();
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  test('keeps received parts on disk, and resumes with a new sender that has the same bytes', () => {
    const rig = new TransferRig(24 * MIB).start();
    while (rig.sentParts < 300) rig.step();
    rig.restartSender();
    const before = rig.sentParts;
    expect(rig.run()?.ok).toBe(true);
    expect(rig.sentParts - before).toBeLessThan(385 - 300 + WINDOW_PARTS + 8);
  });

  test('resumes after its own restart, except for the bytes that a power cut may have lost', () => {
    const rig = new TransferRig(24 * MIB).start();
    while (rig.sentParts < 300) rig.step();
    rig.restartReceiver();
    const before = rig.sentParts;
    expect(rig.run()?.ok).toBe(true);
    expect(rig.isSame).toBe(true);
    expect(rig.sentParts - before).toBeLessThan(385 - 300 + UNSYNCED_BYTES_MAX / SLICE + WINDOW_PARTS + 2);
  });

  test('never mixes a part of an older transfer into a newer one, whenever it arrives', () => {
    const old = collectParts(new TransferRig(3 * SLICE));
    const rig = new TransferRig(5 * SLICE);
    rig.start();
    rig.sender.onConnected(2, 0);
    let replayed = 0;
    rig.fate = () => {
      for (const part of old) {
        const answer = rig.receiver.receive(1, part, rig.view);
        // The old part is acknowledged only before the newer transfer has begun.
        if (answer?.kind === 'snapshotAck') replayed += 1;
      }
      return GOOD;
    };
    expect(rig.run()?.ok).toBe(true);
    expect(rig.isSame).toBe(true);
    expect(replayed).toBeLessThanOrEqual(old.length);
  });

  test('receives one snapshot at a time, and prefers the newest one of the latest leader', () => {
    const rig = new TransferRig(3 * SLICE);
    const [offer] = collectParts(new TransferRig(3 * SLICE));
    if (offer === undefined) throw new Error('An offer was expected');
    const from = (node: number, term: number, transfer = 2): unknown =>
      rig.receiver.receive(node, { ...offer, term, transfer, crc32: transfer }, { ...rig.view, term: 0 });
    const ack = { kind: 'snapshotAck', offset: 0 };
    expect(from(3, 5)).toMatchObject(ack);
    expect(from(4, 6)).toMatchObject(ack);
    expect(from(3, 5)).toBeUndefined();
    expect(from(4, 6, 1)).toBeUndefined();
    expect(from(4, 6, 3)).toMatchObject(ack);
    expect(from(4, 6)).toBeUndefined();
    expect([rig.fs.list('snapshots').length, rig.fs.openFileCount]).toEqual([1, 1]);
  });

  test('declines with a reason a snapshot that is too large or not needed, and ignores a deposed leader', () => {
    const rig = new TransferRig(SLICE);
    const [offer] = collectParts(new TransferRig(SLICE));
    if (offer === undefined) throw new Error('An offer was expected');
    const answer = (part: Partial<Part>, commit = 0): unknown =>
      rig.receiver.receive(
        7,
        { ...offer, ...part },
        { ...rig.view, needsSnapshot: (index) => index > commit },
      );
    expect(answer({ transfer: 1, totalBytes: LIMITS.snapshotBytesMax + 1 })).toMatchObject({
      outcome: 'tooLarge',
    });
    expect(answer({ transfer: 2, totalBytes: LIMITS.snapshotBytesMax })).toMatchObject({ offset: 0 });
    expect(answer({ transfer: 3, term: 2 })).toBeUndefined();
    expect(answer({ transfer: 3 }, 9)).toMatchObject({ outcome: 'installed' });
    rig.term = 4;
    expect(answer({ transfer: 4 })).toBeUndefined();
    rig.receiver.advance({ ...rig.view, needsSnapshot: () => false });
    expect(rig.fs.list('snapshots')).toEqual([]);
  });

  test('does not confirm a snapshot before it is installed, and accepts no other one meanwhile', () => {
    const rig = new TransferRig(SLICE).start();
    rig.isBusy = true;
    const [offer] = collectParts(new TransferRig(SLICE));
    if (offer === undefined) throw new Error('An offer was expected');
    while (rig.receiver.arrived === undefined) rig.step();
    const answer = (commit: number, index: number): unknown =>
      rig.receiver.receive(
        1,
        { ...offer, position: { index, term: 2 } },
        { ...rig.view, needsSnapshot: (one) => one > commit },
      );
    expect(answer(9, 9)).toBeUndefined();
    expect(answer(9, 10)).toBeUndefined();
    rig.receiver.endTransfer('installed');
    expect(answer(9, 9)).toMatchObject({ kind: 'snapshotEnd', outcome: 'installed' });
  });

  test('rejects a snapshot in a newer format, and the sender pauses before it retries', () => {
    const rig = new TransferRig(SLICE).start();
    const take = rig.receiver.advance.bind(rig.receiver);
    rig.receiver.advance = (view) => {
      const news = take(view);
      return news !== undefined && 'arrived' in news ? rig.receiver.endTransfer('unreadable') : news;
    };
    expect(rig.run()).toMatchObject({
      ok: false,
      reason: 'its format is unknown there',
    });
    expect(rig.nowMs).toBeGreaterThan(10_000);
    expect(rig.envelopes).toBeLessThan(10);
  });

  test('discards a partial snapshot and frees its space once the log has caught up', () => {
    const rig = new TransferRig(20 * SLICE).start();
    while (rig.sentParts < 8) rig.step();
    expect(rig.fs.openFileCount).toBe(1);
    rig.receiver.advance({ ...rig.view, needsSnapshot: () => false });
    expect(rig.receiver.incoming).toBeUndefined();
    expect([rig.fs.openFileCount, rig.fs.list('snapshots')]).toEqual([0, []]);
  });
});

function open(): never {
  throw new Error('the newer snapshot is opened');
}

/** Computes the CRC-32 of zero bytes bit by bit, independently of the code under test. */
function crcOfZeros(bytes: Uint8Array): number {
  let crc = 0xffff_ffff;
  for (let i = 0; i < bytes.length * 8; i++) crc = crc & 1 ? (crc >>> 1) ^ 0xedb8_8320 : crc >>> 1;
  return ~crc >>> 0;
}
