/** The cost of a new call must not grow with the number of calls that its connection has open. */

import { once } from 'node:events';
import { connect } from 'node:http2';
import { expect, onTestFinished, test, vi } from 'vitest';
import { InFlightMap } from '../../src/lib/in-flight.ts';
import { CLIENT_STREAM_PATH } from '../../src/net/grpc/client-stream.ts';
import { HOST, startServerWithProbes } from './turns-fixture.ts';

const STREAM_COUNT = 400;

test('a new client stream does not visit the other calls of its connection', async () => {
  const server = await startServerWithProbes({});
  const session = connect(`http://${HOST}:${server.port}`);
  onTestFinished(() => session.destroy());
  const openStream = (): NodeJS.EventEmitter =>
    session.request({ ':method': 'POST', ':path': CLIENT_STREAM_PATH, 'content-type': 'application/grpc' }).resume();
  const iterate = vi.spyOn(InFlightMap.prototype, Symbol.iterator);
  onTestFinished(() => iterate.mockRestore());

  // The server rejects every client stream after the first.
  openStream();
  await Promise.all(Array.from({ length: STREAM_COUNT }, () => once(openStream(), 'response')));

  // The server's periodic check of deadlines does visit them.
  expect(iterate.mock.calls.length).toBeLessThan(STREAM_COUNT);
});
