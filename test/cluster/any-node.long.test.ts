/**
 * Tests that every node of a real cluster serves clients that neither look for the leader nor open sessions.
 * test/node/requests/any-node.test.ts tests the same in virtual time.
 */

import { expect, test } from 'vitest';
import { at } from '../../src/lib/assert.ts';
import { type RawConnection, openRawConnection } from '../server/raw-connection.ts';
import { until } from '../support/until.ts';
import { listFollowers, startCluster } from './support.ts';

/** Sends JSON lines one after another on a persistent connection. */
class LineClient {
  readonly #connection: RawConnection;
  #requestCount = 0;

  constructor(connection: RawConnection) {
    this.#connection = connection;
  }

  async send(request: unknown): Promise<unknown> {
    this.#connection.socket.write(`${JSON.stringify(request)}\n`);
    this.#requestCount += 1;
    const lines = await this.#connection.waitForLines(this.#requestCount);
    return JSON.parse(at(lines, this.#requestCount - 1));
  }
}

/** Returns the revision in the response to a successful write. */
function getRevision(response: unknown): number {
  const [, revision] = /^{"status":"ok","index":\d+,"revision":(\d+)}$/.exec(JSON.stringify(response)) ?? [];
  if (revision === undefined) throw new Error(`A write failed: ${JSON.stringify(response)}`);
  return Number(revision);
}

test('no write fails or is lost if the leader is killed while 16 clients write through the followers', async () => {
  const cluster = await startCluster({ clientPorts: true });
  const leader = await cluster.leader();
  const followers = listFollowers(cluster);
  // The watches may open after the first writes, so they start at a fixed revision. With `after: 0`, a late watch would
  // report only the newest value of each key.
  const startRevision = await cluster.client().set('start', '');
  const watchedChanges = followers.map(({ id }) => {
    const changes: string[] = [];
    void (async () => {
      for await (const { key, value } of cluster.client({ node: id }).watch('w', { after: startRevision })) {
        changes.push(`${key.toString()}=${value?.toString()}`);
      }
    })().catch((error: unknown) => changes.push(String(error)));
    return changes;
  });
  const writeCounts = Array.from({ length: 16 }, () => 0);
  const stopController = new AbortController();
  const runWriter = async (_: unknown, i: number): Promise<void> => {
    const port = Number(at(followers, i % 2).client.split(':')[1]);
    const client = new LineClient(await openRawConnection(port));
    let lastRevision = 0;
    for (let count = 1; !stopController.signal.aborted; count++) {
      const [key, value] = [`w${i}`, String(count)];
      const writeRevision = getRevision(await client.send({ Set: { key, value } }));
      expect(writeRevision).toBeGreaterThan(lastRevision);
      lastRevision = writeRevision;
      expect(await client.send({ Get: { key, serializable: true } })).toEqual({ status: 'ok', data: value });
      writeCounts[i] = count;
    }
  };
  const writers = Promise.all(writeCounts.map(runWriter));
  const waitForMoreWrites = async (count: number): Promise<void> => {
    const before = [...writeCounts];
    const allHaveWritten = until('every client has written', () =>
      writeCounts.every((current, i) => current >= at(before, i) + count),
    );
    await Promise.race([allHaveWritten, writers]);
  };
  await waitForMoreWrites(10);
  await leader.crash();
  await waitForMoreWrites(10);
  stopController.abort();
  await writers;
  const total = writeCounts.reduce((sum, count) => sum + count, 0);
  await until('both watches have received all changes', () => watchedChanges.every(({ length }) => length >= total));
  expect(at(watchedChanges, 1)).toEqual(at(watchedChanges, 0));
  for (const [i, count] of writeCounts.entries()) {
    expect(at(watchedChanges, 0).filter((change) => change.startsWith(`w${i}=`))).toEqual(
      Array.from({ length: count }, (_, k) => `w${i}=${k + 1}`),
    );
  }
});
