/** The entry point of the process in which `oxide-kv check` searches. All logic is in src/cli/run/checker.ts. */

import { runChecker } from '../src/cli/run/checker.ts';

await runChecker(Number(process.argv[2]), Number(process.argv[3]));
