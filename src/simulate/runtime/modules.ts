/** Detects whether modules are being loaded, which Node.js reveals through neither promises nor async hooks. */
import { getValueAtPath } from '../../lib/validate.ts';

/** The resources that the module loader uses: files, or the thread of a custom loader. */
const LOADER_RESOURCES = /^(?:FSReq|MessagePort)/;

function countLoaderResources(): number {
  return process.getActiveResourcesInfo().filter((name) => LOADER_RESOURCES.test(name)).length;
}

/**
 * Detects module loading by counting the loader's resources. An instance must be created while no module is loading.
 */
export class ModuleLoadDetector {
  readonly #initialResourceCount: number = countLoaderResources();

  get isLoading(): boolean {
    // Vitest has a second loader.
    const resolvingModules = getValueAtPath(globalThis, '__vitest_worker__', 'resolvingModules');
    return (
      (resolvingModules instanceof Set && resolvingModules.size > 0) ||
      countLoaderResources() > this.#initialResourceCount
    );
  }
}
