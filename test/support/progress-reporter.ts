/** A reporter for Vitest that prints the progress of a run in at most ten lines, and says what the run left out. */

import type { Reporter, TestModule, TestSpecification, Vitest } from 'vitest/node';

const PROGRESS_LINES_MAX = 10;

export default class ProgressReporter implements Reporter {
  readonly #longFileCount: number | undefined;
  #logger: Vitest['logger'] | undefined;
  #fileCount = 0;
  #finishedCount = 0;

  /**
   * @param options.longFileCount the number of `*.long.test.ts` files, if the run excludes them. Vitest never sees
   *   them.
   */
  constructor(options: { readonly longFileCount?: number } = {}) {
    this.#longFileCount = options.longFileCount;
  }

  onInit({ logger }: Vitest): void {
    this.#logger = logger;
  }

  onTestRunStart(files: readonly TestSpecification[]): void {
    this.#fileCount = files.length;
    this.#finishedCount = 0;
  }

  onTestModuleEnd(): void {
    this.#finishedCount += 1;
    const filesPerLine = Math.ceil(this.#fileCount / PROGRESS_LINES_MAX);
    if (this.#finishedCount % filesPerLine === 0) {
      this.#logger?.log(` ${this.#finishedCount} of ${this.#fileCount} test files have run`);
    }
  }

  /** Prints the reasons that requirements.ts has recorded. Tests that a name filter has left out have none. */
  onTestRunEnd(files: readonly TestModule[]): void {
    const slowTests = files
      .flatMap((file) => [...file.children.allTests('skipped')])
      .filter(({ tags }) => tags.length > 0);
    if (this.#longFileCount !== undefined) {
      this.#logger?.log(
        ` Left out: ${slowTests.length} slow tests in these files, and all ${this.#longFileCount} files of long tests.\n` +
          ' No test used a browser, a real etcd, Python or Go, and random tests ran only a sample.\n' +
          ' "npm run test:long" runs most of the rest, and "npm run test:deep" all slow and long tests.',
      );
    } else if (slowTests.length > 0) {
      this.#logger?.log(` Skipped ${slowTests.length} slow tests, which "npm run test:deep" runs`);
    }

    for (const file of files) {
      const reasons = Array.from(file.children.allTests('skipped'), (test) => test.meta().skipReason);
      for (const reason of new Set(reasons)) {
        if (reason === undefined) continue;
        const count = reasons.filter((each) => each === reason).length;
        this.#logger?.log(` Skipped ${count} in ${file.relativeModuleId}: ${reason}`);
      }
    }
  }
}
