/** Tests the stack traces of the errors of a client of one cluster. */
import { describeStacks } from './stacks-suite.ts';

describeStacks([['one cluster', 1, true]]);
