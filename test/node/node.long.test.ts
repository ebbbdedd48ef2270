/** Tests a cluster whose links are slow. */
import { createPut } from '../../src/kv/operation.ts';
import { describe, expect, test } from 'vitest';
import type { Request } from '../../src/net/protocol.ts';
import { NodeNetwork } from '../support/node-network.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';

describe('a cluster on slow links', () => {
  test.each([1, 2, 3])(
    'holds no election while clients write, with a latency of up to 40 ms each way: seed %i',
    (seed) => {
      const network = new NodeNetwork({ nodes: 3, seed });
      network.runUntilElected();
      for (const from of [1, 2, 3]) {
        for (const to of [1, 2, 3]) if (from !== to) network.link(from, to, { jitterMs: 40 });
      }
      const roleChanges: string[] = [];
      network.run(network.nowMs + 1000);
      network.afterTurn = (host) => {
        const { id } = host;
        for (const { kind, text } of host.takeEvents()) if (kind === 'role') roleChanges.push(`n${id}: ${text}`);
      };
      for (const host of network.hosts) host.takeEvents();
      for (let i = 0; i < 500; i++) {
        const request: Request = createWriteRequest(createPut('k', `${i}`));
        expect(network.submitAndWait((i % 3) + 1, request)).toMatchObject({ kind: 'done' });
      }
      expect(roleChanges).toEqual([]);
    },
  );
});
