/** A pool of threads for jobs that take and return plain data. */

import type { Piscina } from 'piscina';
import { resolvePackageFile } from './package-files.ts';

/**
 * Starts a pool. Piscina is loaded on demand, because loading it would slow down every node's start, and most nodes
 * need no pool.
 */
export async function openPool<Job, Result>(
  worker: 'compaction' | 'seeds',
  options: { readonly minThreads: number; readonly maxThreads: number; readonly idleTimeout?: number },
): Promise<Piscina<Job, Result>> {
  const { Piscina: Pool } = await import('piscina');
  return new Pool({ filename: resolvePackageFile(`#workers/${worker}`).href, ...options });
}
