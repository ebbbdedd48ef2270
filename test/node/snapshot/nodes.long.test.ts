/** Tests snapshots that are several times larger than the flow-control windows of the sender and the receiver. */
import { describe, expect, test } from 'vitest';
import {
  expectTransferDespiteLosses,
  degradeLinks,
  isInstalled,
  runUntilBytesSent,
  startWithSnapshot,
} from '../lagging-follower.ts';

describe('a follower that is far behind', { timeout: 120_000 }, () => {
  test('receives 64 MiB over links that lose a tenth of the frames, without delaying a heartbeat', () => {
    expectTransferDespiteLosses(1024);
  });

  test('resumes the transfer after a crash, and after a power cut', () => {
    for (const isPowerCut of [false, true]) {
      const { network, observer, totalBytes } = startWithSnapshot({ keyCount: 4400, valueBytes: 10_000 });
      degradeLinks(network, { jitterMs: 20 });
      runUntilBytesSent(network, observer, 36_000_000);
      if (isPowerCut) network.cutPower(3);
      else network.crash(3);
      network.run(network.nowMs + 200);
      network.start(3);
      expect(network.runUntil(() => isInstalled(network), 60_000)).toBe(true);
      // Up to 24 MiB may not have been durable, and 16 MiB were in flight. A power cut may also lose the file's directory entry.
      const resentBytesMax = isPowerCut ? totalBytes : 40.5 * 1024 * 1024;
      expect(observer.sentSnapshotBytes.get(3)).toBeLessThan(totalBytes + resentBytesMax);
    }
  });
});
