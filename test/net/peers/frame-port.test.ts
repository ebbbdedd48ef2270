/** Tests that frames arrive intact through real MessagePorts, and that large ones are transferred instead of copied. */

import { isDeepStrictEqual } from 'node:util';
import { MessageChannel } from 'node:worker_threads';
import { expect, test } from 'vitest';
import { postFrame } from '../../../src/net/peers/frame-port.ts';
import { packFrame } from '../../../src/net/peers/msgpack.ts';

test.each([
  [100, 'copied', 100],
  [100_000, 'transferred', 0],
] as const)('a frame of %i bytes is %s', async (byteCount, _mode, keptBytes) => {
  const { port1, port2 } = new MessageChannel();
  const frame = Uint8Array.from({ length: byteCount }, (_, i) => i % 251);
  const expected = frame.slice();
  const receivedFrame = new Promise<unknown>((resolve) => {
    port2.once('message', resolve);
  });
  postFrame(port1, frame);
  expect(frame.length).toBe(keptBytes);
  // `toEqual` would take a second for the large frame.
  expect(isDeepStrictEqual(await receivedFrame, expected)).toBe(true);
  port1.close();
});

test('an encoded frame has its own ArrayBuffer, so it can be transferred', () => {
  const value = new Uint8Array(50_000).fill(7);
  const frame = packFrame([
    {
      kind: 'snapshotPart',
      term: 1,
      transferId: 1,
      position: { index: 1, term: 1 },
      totalBytes: value.length,
      crc32: 1,
      offset: 0,
      partCrc32: 1,
      bytes: value,
    },
  ]);
  expect(frame.byteOffset).toBe(0);
  expect(frame.buffer.byteLength).toBe(frame.length);
  const { port1 } = new MessageChannel();
  postFrame(port1, frame);
  expect(frame.length).toBe(0);
  expect(value.length).toBe(50_000);
  port1.close();
});
