/** Tests the stack traces of the errors of a sharded client. */
import { describeStacks } from './stacks-suite.ts';

describeStacks([
  ['shards', 2, true],
  ['shards that it has not used yet', 2, false],
]);
