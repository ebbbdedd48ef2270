/** A reporter for Vitest that prints the progress of a run in at most ten lines, and says why tests were skipped. */
import type { Reporter, TestModule, TestSpecification, Vitest } from 'vitest/node';

const PROGRESS_LINES_MAX = 10;

export default class ProgressReporter implements Reporter {
  #logger: Vitest['logger'] | undefined;
  #fileCount = 0;
  #finishedCount = 0;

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
    if (slowTests.length > 0) {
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
