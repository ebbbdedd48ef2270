/** Does the same as random.long.test.ts for untrusted messages. It is a separate file so that both run in parallel. */
import { useMoreIterations } from './support/iterations.ts';

const FILES = [
  'net/http2/hpack',
  'net/codec',
  'net/http2/broken',
  'net/http2/flow',
  'net/limits',
  'net/protobuf',
  'net/secret',
  'net/etcd-messages',
  'server/json-lines/codec',
];

useMoreIterations();
await Promise.all(FILES.map((file) => import(`${import.meta.dirname}/${file}.test.ts`)));
