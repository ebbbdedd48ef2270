/** Finds files of this package, wherever it is installed. */

import { pathToFileURL } from 'node:url';

/**
 * The ways to learn where this code is, each of which fails in some bundles. webpack replaces `import.meta.url` with
 * the path at the time of the build, so the stack comes first. But the stack names no file if the code runs in `eval`,
 * as in a build for development.
 */
const LOCATORS: readonly (() => string | undefined)[] = [
  () => process.getBuiltinModule('node:util').getCallSites(1, { sourceMap: false })[0]?.scriptName,
  () => import.meta.url,
  () => __filename,
  () => process.argv[1],
];

/**
 * Resolves an import specifier to a URL. It avoids `import.meta.resolve`, which does not work in Vitest for a linked
 * package.
 */
export function resolvePackageFile(name: string): URL {
  // The bundler of a user's program would rewrite calls of an imported `createRequire`.
  const { createRequire } = process.getBuiltinModule('node:module');
  const lookups = LOCATORS.flatMap((locate) => {
    const resolve = (specifier: string): string => createRequire(locate() ?? '').resolve(specifier);
    // If this code was bundled into another package, the file is in the installed oxide-kv package.
    return [() => resolve(name), () => createRequire(resolve('oxide-kv/package.json')).resolve(name)];
  });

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
