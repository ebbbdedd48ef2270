/** More clients that come at once: see marks.test.ts. */
import { tryMore } from '../../support/often.ts';

tryMore();
await import('./marks.test.ts');
