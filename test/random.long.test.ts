/** Reruns the tests that use random input or flipped bits, with more iterations than in `npm test`. See support/iterations.ts. */
import { useMoreIterations } from './support/iterations.ts';

const FILES = [
  'sim/fuzz/core/real-log',
  'sim/linearizability/history',
  'sim/linearizability/check',
  'sim/linearizability/search',
  'kv/command-codec',
  'kv/lease-clock',
  'kv/operation-codec',
  'kv/state-machine',
  'sim/script/client-history',
  'node/handshakes',
  'node/paused-reads',
  'cli/offline/inspect',
  'raft/determinism',
  'raft/paper',
  'storage/data-directory',
  'storage/lsm/lsm-conformance',
  'storage/lsm/lsm-store',
  'storage/lsm/manifest',
  'storage/lsm/table-damage',
  'storage/memory-engine',
  'storage/wal/crash',
];

useMoreIterations();
await Promise.all(FILES.map((file) => import(`${import.meta.dirname}/${file}.test.ts`)));
