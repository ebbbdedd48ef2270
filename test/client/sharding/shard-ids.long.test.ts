/** Runs shard-ids.test.ts with more rounds of concurrent clients. */
import { useMoreIterations } from '../../support/iterations.ts';

useMoreIterations();
await import('./shard-ids.test.ts');
