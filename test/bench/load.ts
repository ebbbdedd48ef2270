/** `npm run tool -- load` measures the speed and memory use of loading many keys. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describeMachine, printResult, printProgress, readArguments } from '../live/report.ts';
import { loadCluster, timeRestarts } from './load-cluster.ts';
import { loadEngine } from './load-engine.ts';
import type { MemoryReport } from './resident-memory.ts';

const DESCRIPTION = `Puts many keys of 16 bytes, and reports the speed and the memory use of the process.
  --what engine   writes directly to a storage engine, and then reopens it
  --what cluster  writes to a cluster of three nodes, and then restarts the cluster
  --what restart  writes to a cluster of three nodes, and then times how long a follower needs to restart,
                  and to catch up under load after it has missed many writes
Exit code 1 when the process used more memory than the limit computed for this amount of data.`;

const args = readArguments('load', DESCRIPTION, {
  what: { help: 'engine, cluster or restart', value: 'engine' },
  keys: { help: 'number of keys', value: '1000000' },
  'value-bytes': { help: 'bytes of a value', value: '100' },
  engine: { help: 'lsm or memory', value: 'lsm' },
  inflight: { help: 'puts in flight, for cluster and restart', value: '1024' },
  election: { help: 'election timeout of the nodes in milliseconds', value: '1000' },
  snapshot: { help: 'entries between two snapshots of a node', value: '100000' },
  offered: { help: 'puts per second while a follower catches up; 0 means no limit', value: '0' },
  data: { help: 'where the files go', value: tmpdir() },
});
const settings = {
  keys: args.number('keys'),
  valueBytes: args.number('value-bytes'),
  engine: args.text('engine') === 'memory' ? ('memory' as const) : ('lsm' as const),
  inFlight: args.number('inflight'),
  snapshotEntries: args.number('snapshot'),
  electionMs: args.number('election'),
  offeredPutsPerSecond: args.number('offered'),
};

const directory = mkdtempSync(join(args.text('data'), 'oxide-kv-load-'));
try {
  const options = { ...settings, directory };
  switch (args.text('what')) {
    case 'engine':
      report(loadEngine(options, printProgress));
      break;
    case 'cluster':
      report(await loadCluster(options, printProgress));
      break;
    case 'restart':
      printResult({ machine: describeMachine(), settings, ...(await timeRestarts(options, printProgress)) }, args.json);
      break;
    default:
      printProgress('--what needs engine, cluster or restart');
      process.exitCode = 64;
  }
} finally {
  rmSync(directory, { recursive: true, force: true });
}

function report(result: MemoryReport & { readonly memoryLimitMiB: number }): void {
  printResult({ machine: describeMachine(), settings, ...result }, args.json);
  if (result.residentMiBMax <= result.memoryLimitMiB) return;
  printProgress(`The process used ${result.residentMiBMax} MiB, more than the limit of ${result.memoryLimitMiB}`);
  process.exitCode = 1;
}
