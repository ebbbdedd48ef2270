/** Tests that reads with a leader lease are linearizable at every node of a real cluster. */
import { describeReads } from './reads-suite.ts';

describeReads([['with a leader lease', { leaseReads: true }]]);
