/**
 * Tests real nodes with clients that know nothing of leaders and sessions. test/node/any-node.test.ts does the same in virtual
 * time.
 */
import { expect, test } from 'vitest';
import { at } from '../../src/lib/assert.ts';
import { type Wire, open } from '../server/wire.ts';
import { listFollowers, startCluster, until } from './support.ts';

/** Sends JSON lines one after another on a persistent connection. */
class LineClient {
  readonly #wire: Wire;
  #count = 0;

  constructor(wire: Wire) {
    this.#wire = wire;
  }

  async ask(request: unknown): Promise<unknown> {
    this.#wire.socket.write(`${JSON.stringify(request)}\n`);
    this.#count += 1;
    const lines = await this.#wire.waitLines(this.#count);
    return JSON.parse(at(lines, this.#count - 1));
  }
}

/** Returns the revision in the response to a successful write. */
function getRevision(writeRevision: unknown): number {
  const [, revision] =
    /^{"status":"ok","index":\d+,"revision":(\d+)}$/.exec(JSON.stringify(writeRevision)) ?? [];
  if (revision === undefined) throw new Error(`A write failed: ${JSON.stringify(writeRevision)}`);
  return Number(revision);
}

test('no write fails or is lost if the leader is killed while 16 clients write through the followers', async () => {
  const cluster = await startCluster({ clientPorts: true });
  const leader = await cluster.leader();
  const others = listFollowers(cluster);
  const heard = others.map(({ id }) => {
    const changes: string[] = [];
    void (async () => {
      for await (const { key, value } of cluster.client({ node: id }).watch('w', { after: 0 }))
        changes.push(`${key.toString()}=${value?.toString()}`);
    })().catch((error: unknown) => changes.push(String(error)));
    return changes;
  });
  const written = Array.from({ length: 16 }, () => 0);
  const stopping = new AbortController();
  const write = async (_: unknown, i: number): Promise<void> => {
    const port = Number(at(others, i % 2).client.split(':')[1]);
    const speaker = new LineClient(await open(port));
    let last = 0;
    for (let count = 1; !stopping.signal.aborted; count++) {
      const [key, value] = [`w${i}`, String(count)];
      const writeRevision = getRevision(await speaker.ask({ Set: { key, value } }));
      expect(writeRevision).toBeGreaterThan(last);
      last = writeRevision;
      expect(await speaker.ask({ Get: { key, serializable: true } })).toEqual({ status: 'ok', data: value });
      written[i] = count;
    }
  };
  const writers = Promise.all(written.map(write));
  const moreFromAll = async (count: number): Promise<void> => {
    const before = [...written];
    const all = until('every client has written', () =>
      written.every((now, i) => now >= at(before, i) + count),
    );
    await Promise.race([all, writers]);
  };
  await moreFromAll(10);
  await leader.crash();
  await moreFromAll(10);
  stopping.abort();
  await writers;
  const total = written.reduce((sum, count) => sum + count, 0);
  await until('both watches have heard all', () => heard.every(({ length }) => length >= total));
  expect(at(heard, 1)).toEqual(at(heard, 0));
  for (const [i, count] of written.entries())
    expect(at(heard, 0).filter((change) => change.startsWith(`w${i}=`))).toEqual(
      Array.from({ length: count }, (_, k) => `w${i}=${k + 1}`),
    );
});
