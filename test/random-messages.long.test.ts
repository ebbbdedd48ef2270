/**
 * Reruns the tests that decode random or corrupted messages, with more iterations than in `npm test`. They are not listed in
 * random.long.test.ts, so that the two files can run in parallel.
 */
import { useMoreIterations } from './support/iterations.ts';

const FILES = [
  'net/http2/hpack',
  'net/codec',
  'net/http2/fuzz',
  'net/http2/flow',
  'net/limits',
  'net/protobuf',
  'net/secret',
  'net/etcd-messages',
  'server/json-lines/codec',
];

useMoreIterations();
await Promise.all(FILES.map((file) => import(`${import.meta.dirname}/${file}.test.ts`)));
