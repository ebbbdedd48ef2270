/** Finds files of this package, wherever it is installed. */

import { pathToFileURL } from 'node:url';

/** Some CommonJS bundles have no `import.meta.url`. */
const meta: Partial<ImportMeta> = import.meta;

/**
 * Lists the paths at which this code may be. webpack replaces `import.meta.url` with the path at the time of the build,
 * so the stack comes first. But the stack names no file if the code runs in `eval`, as in a build for development.
 */
function listOwnPaths(): readonly string[] {
  const [callSite] = process.getBuiltinModule('node:util').getCallSites(1, { sourceMap: false });
  const paths = [callSite?.scriptName, meta.url, typeof __filename === 'string' ? __filename : undefined];
  return paths.filter((path) => path !== undefined);
}

/**
 * Resolves an import specifier to a URL. It avoids `import.meta.resolve`, which does not work in Vitest for a linked
 * package.
 */
export function resolvePackageFile(name: string): URL {
  // The bundler of a user's program would rewrite calls of an imported `createRequire`.
  const { createRequire } = process.getBuiltinModule('node:module');
  const lookups = listOwnPaths().flatMap((path) => [
    () => createRequire(path).resolve(name),
    // If this code was bundled into another package, the file is in the installed oxide-kv package.
    () => createRequire(createRequire(path).resolve('oxide-kv/package.json')).resolve(name),
  ]);

  const errors: unknown[] = [];
  for (const lookUp of lookups) {
    try {
      return pathToFileURL(lookUp());
    } catch (error) {
      errors.push(error);
    }
  }
  const remedy = 'build the clone, or install the package oxide-kv where the bundle runs, or use only connect()';
  throw new Error(`The files that run a cluster are missing: ${remedy}`, { cause: new AggregateError(errors) });
}
