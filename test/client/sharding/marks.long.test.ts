/** Runs marks.test.ts with more rounds of concurrent clients. */
import { tryMore } from '../../support/often.ts';

tryMore();
await import('./marks.test.ts');
