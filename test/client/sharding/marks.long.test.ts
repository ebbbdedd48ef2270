/** Runs marks.test.ts with more rounds of concurrent clients. */
import { useMoreIterations } from '../../support/often.ts';

useMoreIterations();
await import('./marks.test.ts');
