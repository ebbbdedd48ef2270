/** Tests that the client of an in-process cluster rejects calls that misuse its API. */
import { afterAll, beforeAll } from 'vitest';
import { Cluster } from '../../../src/index.ts';
import { describeMistakes } from './mistakes-suite.ts';

let cluster: Cluster;

beforeAll(async () => {
  cluster = await Cluster.start({ nodes: 1 });
});

afterAll(() => cluster.stop());

describeMistakes([['a MessagePort', () => cluster.client()]]);
