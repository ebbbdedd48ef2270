/** Runs before each test file, and fails it if the build has failed in watch mode (see build.ts). */

import { inject } from 'vitest';

declare module 'vitest' {
  interface ProvidedContext {
    buildError: string | undefined;
  }
}

const buildError = inject('buildError');
if (buildError !== undefined) throw new Error(buildError);
