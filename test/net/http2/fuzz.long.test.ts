/**
 * Fuzzes the input of an HTTP/2 connection. The connection must never throw, since an exception would end the node's
 * thread.
 */

import { Duplex } from 'node:stream';
import { expect, test } from 'vitest';
import { assert } from '../../../src/lib/assert.ts';
import { Random } from '../../../src/lib/random.ts';
import { Http2Connection, type Http2Stream, type StreamListener } from '../../../src/net/http2/connection.ts';
import { Flag, FrameType, Http2Code, Setting } from '../../../src/net/http2/frames.ts';
import { encodeFields } from '../../../src/net/http2/hpack.ts';
import { PREFACE, REQUEST, buildFrame, buildHeaders, buildSettings, uint32 } from '../../support/http2-frames.ts';
import { scaleIterations } from '../../support/iterations.ts';

const { endStream, endHeaders, padded, ack } = Flag;
const RESPONSE = encodeFields([{ name: ':status', value: '200' }]);

/** Creates a valid sequence of frames for an endpoint with the given role to receive. */
function createValidFrames(random: Random, role: 'server' | 'client'): Buffer[] {
  const stream = random.pick([1, 3]);
  const headersFrame =
    role === 'server' ? buildHeaders(stream) : buildFrame(FrameType.headers, endHeaders, stream, RESPONSE);
  return [
    buildSettings(
      [Setting.initialWindowSize, random.pick([0, 10, 100_000])],
      [Setting.headerTableSize, 0],
      [Setting.maxFrameSize, 20_000],
    ),
    headersFrame,
    buildFrame(FrameType.data, padded, stream, Buffer.from('\x02some data..')),
    buildFrame(FrameType.windowUpdate, 0, random.pick([0, stream]), uint32(100_000)),
    buildFrame(FrameType.ping, 0, 0, Buffer.alloc(8)),
    buildFrame(FrameType.headers, 0, stream + 2, encodeFields(REQUEST)),
    buildFrame(FrameType.continuation, endHeaders, stream + 2),
    buildFrame(FrameType.data, endStream, stream, Buffer.alloc(random.pick([0, 1, 5000]))),
    buildFrame(FrameType.settings, ack, 0),
    buildFrame(FrameType.resetStream, 0, stream + 2, uint32(Http2Code.cancelled)),
    buildFrame(FrameType.goAway, 0, 0, Buffer.concat([uint32(99), uint32(0)])),
  ];
}

/** Creates a listener that makes random, but permitted, calls on its stream. */
function createRandomListener(random: Random, stream: Http2Stream | undefined): StreamListener {
  const runRandomAction = (): void => {
    if (stream === undefined) return;
    const actions = [
      () => stream.sendHeaders(RESPONSE),
      () => stream.write(Buffer.alloc(random.pick([1, 60, 70_000]))),
      () => stream.end(random.chance(0.5) ? RESPONSE : undefined),
      () => stream.reset(Http2Code.cancelled),
      () => stream.pause(),
      () => stream.resume(),
      () => (stream.onDrained = () => stream.write(Buffer.alloc(10))),
    ];
    random.pick(actions)();
  };
  runRandomAction();
  let isClosed = false;
  const onEvent = (): void => {
    assert(!isClosed, 'A listener was called after its stream had closed');
    runRandomAction();
  };
  const onClose = (): void => {
    onEvent();
    isClosed = true;
  };
  return { onHeaders: onEvent, onData: onEvent, onEnd: onEvent, onClose };
}

/** Feeds corrupted frames to one end of a connection, and returns whether it closed the connection. */
function feedCorruptedFrames(random: Random, role: 'server' | 'client'): boolean {
  const socket = new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => done() });
  const connection = new Http2Connection(socket, {
    role,
    onRequest: (stream) => createRandomListener(random, stream),
  });
  const request = encodeFields(REQUEST);
  if (role === 'client') {
    for (let i = 0; i < 3; i++) connection.request(request, createRandomListener(random, undefined));
  }
  const frames = createValidFrames(random, role);
  for (let i = random.int(0, 3); i > 0; i--) {
    const corruptedFrame = random.pick(frames);
    corruptedFrame[random.int(0, corruptedFrame.length - 1)] = random.int(0, 255);
    if (random.chance(0.3)) frames.splice(random.int(0, frames.length - 1), 1);
    if (random.chance(0.2)) frames.push(corruptedFrame);
  }
  const bytes = Buffer.concat(role === 'server' ? [PREFACE, ...frames] : frames);
  const splitOffset = random.int(0, bytes.length);
  socket.emit('data', bytes.subarray(0, splitOffset));
  connection.flush();
  socket.emit('data', bytes.subarray(splitOffset));
  connection.flush();
  const hasEnded = socket.writableEnded;
  socket.destroy();
  return hasEnded;
}

test.each(['server', 'client'] as const)('a %s never throws on corrupted frames', async (role) => {
  const random = new Random(`broken ${role}`);
  const rounds = scaleIterations(40_000);
  let endedCount = 0;
  for (let round = 0; round < rounds; round++) {
    if (feedCorruptedFrames(random, role)) endedCount += 1;
    // Deferred callbacks must get a chance to run too.
    if (round % 100 === 0) await new Promise((resolve) => void setImmediate(resolve));
  }
  // The fuzzing is useful only if some connections are closed and some survive.
  expect(endedCount).toBeGreaterThan(rounds / 5);
  expect(endedCount).toBeLessThan(0.95 * rounds);
});
