/** Detects whether modules are being loaded. Neither promises nor hooks of Node.js show that. */
import { getValueAtPath } from '../../lib/validate.ts';

/** The resources that the module loader uses: files, or the thread of a custom loader. */
const LOADER_RESOURCES = /^(?:FSReq|MessagePort)/;

function countLoaderResources(): number {
  return process.getActiveResourcesInfo().filter((name) => LOADER_RESOURCES.test(name)).length;
}

/** Detects module loading by counting the loader's resources. An instance must be created while no module is loading. */
export class ModuleLoadDetector {
  readonly #openBefore: number = countLoaderResources();

  get areLoading(): boolean {
    // Vitest has a second loader.
    const resolving = getValueAtPath(globalThis, '__vitest_worker__', 'resolvingModules');
    return (resolving instanceof Set && resolving.size > 0) || countLoaderResources() > this.#openBefore;
  }
}
