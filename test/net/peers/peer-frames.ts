/** Encodes the bytes that nodes send to each other, for tests that write to a raw socket. */

import { concatBytes } from '../../../src/lib/bytes.ts';
import { writePrefix } from '../../../src/net/grpc/grpc-frames.ts';
import { Flag, FrameType } from '../../../src/net/http2/frames.ts';
import { encodeFields } from '../../../src/net/http2/hpack.ts';
import { encodeBatch } from '../../../src/net/peers/peer-messages.ts';
import { PROTOCOL_VERSION } from '../../../src/net/peers/socket.ts';
import type { Envelope } from '../../../src/net/protocol.ts';
import { PREFACE, buildFrame, buildSettings } from '../../support/http2-frames.ts';

/** Encodes the SETTINGS and HEADERS frames that a client or server sends first, with the given header fields. */
export function encodeOpeningFrames(fields: Readonly<Record<string, string>>, streamId = 1): Uint8Array {
  const encoded = encodeFields(Object.entries(fields).map(([name, value]) => ({ name, value })));
  return concatBytes([buildSettings(), buildFrame(FrameType.headers, Flag.endHeaders, streamId, encoded)]);
}

/** Creates the header fields of a call whose handshake header is `text`. */
export function createCallHeaders(text: string, path = '/oxide_kv.Peers/Stream'): Readonly<Record<string, string>> {
  return { ':method': 'POST', ':scheme': 'http', ':path': path, 'oxide-kv-peer': text };
}

/**
 * Encodes the start of a gRPC call between nodes. `text` is the handshake header: "PROTOCOL NODE_ID RUN_ID VERSION".
 */
export function encodeCallStart(text: string, path?: string): Uint8Array {
  return concatBytes([PREFACE, encodeOpeningFrames(createCallHeaders(text, path))]);
}

/** Encodes the handshake of a node. `runId` is a random number that identifies one process of the node. */
export function encodeHandshake(
  id: number | string,
  runId: number = 5,
  protocol: number = PROTOCOL_VERSION,
): Uint8Array {
  return encodeCallStart(`${protocol} ${id} ${runId} 0.9.0`);
}

/** Encodes a message as it is sent over the wire. */
export function encodeMessage(...envelopes: readonly Envelope[]): Uint8Array {
  return buildFrame(FrameType.data, 0, 1, encodeJoinedBatch(envelopes));
}

/** Encodes a DATA frame with a gRPC length prefix that announces a message of `length` bytes. */
export function encodeLengthPrefix(length: number): Uint8Array {
  const prefix = new Uint8Array(13);
  writePrefix(prefix, length);
  return buildFrame(FrameType.data, 0, 1, prefix);
}

export function encodeJoinedBatch(envelopes: readonly Envelope[]): Uint8Array {
  return concatBytes(encodeBatch(envelopes));
}
