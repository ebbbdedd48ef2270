/** Tests that flow control never leaks window space, so that paused or cancelled streams cannot stall a connection. */

import { Duplex } from 'node:stream';
import { expect, test } from 'vitest';
import { Random } from '../../../src/lib/random.ts';
import { Http2Connection, type Http2Stream, type StreamListener } from '../../../src/net/http2/connection.ts';
import { Flag, FrameType, Http2Code } from '../../../src/net/http2/frames.ts';
import { encodeFields } from '../../../src/net/http2/hpack.ts';
import { REQUEST, buildFrame, openTestConnection, buildHeaders } from '../../support/http2-frames.ts';
import { scaleIterations } from '../../support/iterations.ts';

/** This is more than the initial flow-control window of a stream. */
const RESPONSE_BYTES = 5_000_000;
const RESPONSE_HEADERS = encodeFields([{ name: ':status', value: '200' }]);

/** Calls back after a random number of event loop turns, from 0 to 4. */
function runSoon(random: Random, callback: () => void): void {
  const wait = (turns: number): void => void (turns === 0 ? callback() : setImmediate(wait, turns - 1));
  wait(random.int(0, 4));
}

/** Creates both ends of a byte stream that sometimes delays writes and splits them in two. */
function createSocketPair(random: Random): readonly [Duplex, Duplex] {
  const createEnd = (getOtherEnd: () => Duplex): Duplex =>
    new Duplex({
      read: () => undefined,
      write: (chunk: Buffer, _encoding, done) =>
        runSoon(random, () => {
          const splitOffset = random.int(0, chunk.length);
          for (const part of [chunk.subarray(0, splitOffset), chunk.subarray(splitOffset)]) {
            if (part.length > 0) getOtherEnd().push(part);
          }
          done();
        }),
    });
  const clientEnd: Duplex = createEnd(() => serverEnd);
  const serverEnd: Duplex = createEnd(() => clientEnd);
  return [clientEnd, serverEnd];
}

/**
 * Creates a listener that pauses its stream at random. It cancels the stream if `shouldRead` returns false, and calls
 * `respond` at the end of the input.
 */
function createPausingReader(
  random: Random,
  stream: Http2Stream,
  shouldRead: () => boolean,
  respond: () => void,
): StreamListener {
  return {
    onData: () => {
      if (!shouldRead()) return stream.reset(Http2Code.cancelled);
      if (!random.chance(0.2)) return;
      stream.pause();
      runSoon(random, () => stream.resume());
    },
    onEnd: respond,
    onClose: () => undefined,
  };
}

/** Writes `bytes` bytes in several pieces, and then ends the stream. */
function writeInPieces(random: Random, stream: Http2Stream, bytes: number): void {
  const pieceBytes = Math.min(bytes, random.int(1, 500_000));
  stream.write(Buffer.alloc(pieceBytes));
  if (bytes > pieceBytes) runSoon(random, () => writeInPieces(random, stream, bytes - pieceBytes));
  else stream.end();
}

/** Sends a request of `bytes` bytes, and resolves with the length of the response when the stream closes. */
function sendRequest(client: Http2Connection, random: Random, bytes: number): Promise<number> {
  return new Promise((resolve) => {
    let receivedBytes = 0;
    const stream = client.request(encodeFields(REQUEST), {
      onData: (chunk) => void (receivedBytes += chunk.length),
      onEnd: () => undefined,
      onClose: () => resolve(receivedBytes),
    });
    writeInPieces(random, stream, bytes);
  });
}

test('all data arrives, even while other streams are paused or cancelled', async () => {
  for (let seed = scaleIterations(22); seed > 0; seed--) {
    const random = new Random(`flow ${seed}`);
    const [clientSocket, serverSocket] = createSocketPair(random);
    let cancelledCount = 0;
    const shouldRead = (): boolean => {
      const shouldCancel = random.chance(0.002);
      if (shouldCancel) cancelledCount += 1;
      return !shouldCancel;
    };
    const respond = (stream: Http2Stream): void => {
      stream.sendHeaders(RESPONSE_HEADERS);
      writeInPieces(random, stream, RESPONSE_BYTES);
    };
    void new Http2Connection(serverSocket, {
      role: 'server',
      onRequest: (stream) => createPausingReader(random, stream, shouldRead, () => respond(stream)),
    });
    const client = new Http2Connection(clientSocket, { role: 'client' });
    // The requests begin before the server's settings have arrived.
    const pendingResponses = Array.from({ length: 10 }, () => sendRequest(client, random, random.int(1, 6_000_000)));
    const responses = await Promise.all(pendingResponses);
    expect(responses.filter((bytes) => bytes === RESPONSE_BYTES)).toHaveLength(10 - cancelledCount);
  }
});

test('discarded data and padding do not exhaust the connection’s window', () => {
  const connection = openTestConnection();
  const paddedFrame = buildFrame(FrameType.data, Flag.padded, 1, Buffer.alloc(16_384, 255));
  connection.send(buildHeaders(1));
  let [sentBytes, creditBytes] = [0, 0];
  for (let i = 0; i < 3000; i++) {
    if (i === 100) connection.streams.get(1)?.reset(Http2Code.cancelled);
    sentBytes += 16_384;
    for (const { type, stream, payload } of connection.send(paddedFrame)) {
      if (type === FrameType.windowUpdate && stream === 0) creditBytes += payload.readUInt32BE();
    }
  }
  // The server may hold back at most half of the connection's window of 16 MiB.
  expect(sentBytes - creditBytes).toBeLessThanOrEqual(8_388_608);
});
