/** The entry point of a thread that compacts LSM tables. All logic is in src/storage/lsm/compaction.ts. */

import { SharedHardwareFaults } from '../src/cluster/hardware.ts';
import { FaultyFileSystem } from '../src/cluster/thread/faulty-disk.ts';
import type { CompactionTask } from '../src/cluster/thread/thread-compactor.ts';
import { runToEnd } from '../src/lib/run-to-end.ts';
import { runCompaction } from '../src/storage/lsm/compaction.ts';
import type { CompactionResult } from '../src/storage/lsm/table-format.ts';

export default ({ job, diskFaults }: CompactionTask): CompactionResult =>
  runToEnd(runCompaction(new FaultyFileSystem(new SharedHardwareFaults(diskFaults)), job));
