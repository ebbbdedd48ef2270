/** Runs marks.test.ts with more rounds of concurrent clients. */
import { useMoreIterations } from '../../support/iterations.ts';

useMoreIterations();
await import('./marks.test.ts');
