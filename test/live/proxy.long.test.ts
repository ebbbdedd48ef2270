/** Tests that the proxy between two nodes reproduces the failure modes of a network. */

import { once } from 'node:events';
import { type Server, type Socket, connect, createServer } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { defined } from '../../src/lib/assert.ts';
import { Random } from '../../src/lib/random.ts';
import { until } from '../support/until.ts';
import { LinkProxy, OPEN } from './proxy.ts';

const HOST = '127.0.0.1';

/** A peer that records what it receives on each connection. */
class Peer {
  readonly connections: { readonly socket: Socket; text: string; isClosed: boolean }[] = [];
  readonly #server: Server = createServer({ allowHalfOpen: true }, (socket) => {
    const connection = { socket, text: '', isClosed: false };
    this.connections.push(connection);
    socket.setEncoding('utf8').on('data', (text: string) => {
      connection.text += text;
    });
    socket.on('error', () => undefined);
    socket.on('end', () => {
      if (this.#shouldCloseOnEnd) socket.end();
    });
    socket.on('close', () => {
      connection.isClosed = true;
    });
  });
  readonly #shouldCloseOnEnd: boolean;

  constructor(shouldCloseOnEnd: boolean) {
    this.#shouldCloseOnEnd = shouldCloseOnEnd;
  }

  async listen(): Promise<number> {
    await new Promise<void>((resolve) => void this.#server.listen(0, HOST, resolve));
    onTestFinished(() => void this.#server.close());
    onTestFinished(() => this.connections.forEach(({ socket }) => socket.destroy()));
    const address = this.#server.address();
    return defined(typeof address === 'object' ? address?.port : undefined, 'a port');
  }

  get texts(): readonly string[] {
    return this.connections.map(({ text }) => text);
  }
}

/** Sets up a peer and a proxy to it. `dial()` opens a connection to the proxy. */
async function setUpLink(
  shouldCloseOnEnd = true,
): Promise<{ peer: Peer; link: LinkProxy; dial: () => Promise<Socket> }> {
  const peer = new Peer(shouldCloseOnEnd);
  const link = await LinkProxy.listen(await peer.listen(), new Random('link'));
  onTestFinished(() => link.close());
  const dial = async (): Promise<Socket> => {
    const socket = connect({ host: HOST, port: link.port, noDelay: true });
    socket.on('error', () => undefined);
    socket.resume();
    onTestFinished(() => void socket.destroy());
    await once(socket, 'connect');
    return socket;
  };
  return { peer, link, dial };
}

function countOpenSockets(): number {
  return process.getActiveResourcesInfo().filter((name) => name === 'TCPSocketWrap').length;
}

/** Waits long enough for unexpected data to arrive. */
function waitBriefly(): Promise<void> {
  return sleep(60);
}

test('LinkProxy forwards bytes in order, followed by the end of the stream', async () => {
  const { peer, link, dial } = await setUpLink();
  const caller = await dial();
  caller.write('one ');
  caller.end('two');
  await until(() => peer.connections[0]?.isClosed === true);
  expect(peer.texts).toEqual(['one two']);
  await until(() => link.connectionCount === 0);
});

test('LinkProxy forwards each response of the peer once, and none while the link is cut', async () => {
  const { peer, link, dial } = await setUpLink();
  const caller = await dial();
  let responses = '';
  caller.on('data', (chunk: Buffer) => (responses += chunk.toString()));
  await until(() => peer.connections.length === 1);
  const respond = (text: string): unknown => peer.connections[0]?.socket.write(text);
  link.setState(OPEN);
  respond('one ');
  await until(() => responses === 'one ');
  link.setState({ kind: 'stalled' });
  respond('two ');
  await waitBriefly();
  expect(responses).toBe('one ');
  link.setState(OPEN);
  await until(() => responses === 'one two ');
  link.setState({ kind: 'dropping' });
  respond('three');
  await waitBriefly();
  link.setState(OPEN);
  await until(() => caller.destroyed);
  expect(responses).toBe('one two ');
});

test('LinkProxy leaks no socket when a connection is reset just after the caller has ended it', async () => {
  const { peer, link, dial } = await setUpLink();
  const socketCountBefore = countOpenSockets();
  // Vary the number of event loop turns between the end and the reset, so that the reset hits each stage of the
  // shutdown.
  for (let turnCount = 0; turnCount < 30; turnCount++) {
    const caller = await dial();
    caller.end('all');
    for (let turn = 0; turn < turnCount; turn++) await new Promise((resolve) => setImmediate(resolve));
    link.setState({ kind: 'dropping' });
    link.setState(OPEN);
  }
  await until(() => link.connectionCount === 0 && peer.connections.every(({ isClosed }) => isClosed));
  // A socket of an earlier test may have closed meanwhile.
  await until(() => countOpenSockets() <= socketCountBefore);
});

test('LinkProxy delivers nothing in the state `stalled`, and delivers everything when the link reopens', async () => {
  const { peer, link, dial } = await setUpLink();
  const caller = await dial();
  caller.write('before ');
  await until(() => peer.texts[0] === 'before ');
  link.setState({ kind: 'stalled' });
  caller.write('during ');
  caller.end();
  await waitBriefly();
  expect(peer.texts).toEqual(['before ']);
  expect(peer.connections[0]?.isClosed).toBe(false);
  link.setState(OPEN);
  await until(() => peer.connections[0]?.isClosed === true);
  expect(peer.texts).toEqual(['before during ']);
});

test('LinkProxy silently drops data in the state `dropping`, and resets old and new connections when the link reopens', async () => {
  const { peer, link, dial } = await setUpLink();
  const oldCaller = await dial();
  oldCaller.write('before');
  await until(() => peer.texts[0] === 'before');
  link.setState({ kind: 'dropping' });
  oldCaller.write('during');
  const newCaller = await dial();
  await until(() => link.connectionCount === 2);
  newCaller.write('dropped');
  // The peer closes its socket, and the caller is not notified.
  peer.connections[0]?.socket.destroy();
  await waitBriefly();
  expect(oldCaller.destroyed).toBe(false);
  expect(newCaller.destroyed).toBe(false);
  link.setState(OPEN);
  await until(() => oldCaller.destroyed && newCaller.destroyed);
  expect(peer.texts).toEqual(['before']);
  const laterCaller = await dial();
  laterCaller.write('after');
  await until(() => peer.texts[1] === 'after');
});

test('LinkProxy delays the data and keeps its order when the link has a delay', async () => {
  const { peer, link, dial } = await setUpLink();
  link.setState({ kind: 'open', delayMs: 80 });
  const caller = await dial();
  const startedMs = performance.now();
  for (let i = 0; i < 20; i++) caller.write(`message ${i};`);
  const expected = Array.from({ length: 20 }, (_, i) => `message ${i};`).join('');
  await until(() => peer.texts[0] === expected);
  // Each chunk takes at least half of the delay, which is 40 ms. The bound allows for imprecise timers.
  expect(performance.now() - startedMs).toBeGreaterThan(35);
});

test('LinkProxy.resetMidFrame() forwards at most half of the next chunk, and resets both ends', async () => {
  const { peer, link, dial } = await setUpLink();
  const caller = await dial();
  caller.write('whole.');
  await until(() => peer.texts[0] === 'whole.');
  link.resetMidFrame();
  caller.write('12345678');
  await until(() => caller.destroyed && peer.connections[0]?.isClosed === true);
  expect('whole.1234'.startsWith(peer.texts[0] ?? 'nothing')).toBe(true);
});

test('LinkProxy disconnects the caller if no peer listens', async () => {
  const { link, dial } = await setUpLink();
  await link.close();
  const linkWithoutPeer = await LinkProxy.listen(link.port, new Random('link'));
  onTestFinished(() => linkWithoutPeer.close());
  const socket = connect({ host: HOST, port: linkWithoutPeer.port });
  socket.on('error', () => undefined);
  socket.resume();
  await until(() => socket.destroyed);
  await until(() => linkWithoutPeer.connectionCount === 0);
  await expect(dial()).rejects.toThrow('ECONNREFUSED');
});
