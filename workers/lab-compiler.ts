/** The entry point of the process that compiles a student's node. All logic is in src/lab/adapters/compile.ts. */

import { runCompiler } from '../src/lab/adapters/compile.ts';
import { at } from '../src/lib/assert.ts';

await runCompiler(at(process.argv, 2), at(process.argv, 3));
