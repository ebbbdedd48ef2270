/** Tests that reads with ReadIndex are linearizable at every node of a real cluster. */
import { describeReads } from './reads-suite.ts';

describeReads([['with ReadIndex', {}]]);
