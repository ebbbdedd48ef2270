/** Finds files of this package, wherever it is installed. */

import { pathToFileURL } from 'node:url';
import { getErrorCode } from '../lib/errors.ts';

/** Some CommonJS bundles have no `import.meta.url`. */
const meta: Partial<ImportMeta> = import.meta;
const modulePath = meta.url ?? __filename;

/**
 * Resolves an import specifier to a URL. It avoids `import.meta.resolve`, which does not work in Vitest for a linked
 * package.
 */
export function resolvePackageFile(name: string): URL {
  // The bundler of a user's program would rewrite calls of an imported `createRequire`.
  const { createRequire } = process.getBuiltinModule('node:module');
  const ownRequire = createRequire(modulePath);
  try {
    return pathToFileURL(ownRequire.resolve(name));
  } catch (error) {
    if (getErrorCode(error) !== 'MODULE_NOT_FOUND') throw error;
  }

  // This code was bundled into another package, so the file is looked up in the installed oxide-kv package.
  try {
    return pathToFileURL(createRequire(ownRequire.resolve('oxide-kv/package.json')).resolve(name));
  } catch (cause) {
    const remedy = 'build the clone, or install the package oxide-kv where the bundle runs, or use only connect()';
    throw new Error(`The files that run a cluster are missing: ${remedy}`, { cause });
  }
}
