/**
 * Splits the tests of a file between `npm test` and `npm run test:long`, according to the options from long.ts. Files named
 * `*.long.test.ts` are not split.
 *
 * Vitest's tags are not used, because they would report the excluded tests as skipped. In this project, a skipped test means that
 * the machine lacks a requirement.
 */
import { type RunnerTask, type RunnerTestFile, TestRunner } from 'vitest';

/** Returns only the long tests or only the quick ones. Suites that become empty are dropped, so that their hooks do not run. */
function selectTasks(tasks: readonly RunnerTask[], wantsLong: boolean): RunnerTask[] {
  return tasks.filter((task) => {
    const { longTitlePattern } = task.meta;
    if (longTitlePattern !== undefined && new RegExp(longTitlePattern).test(task.name)) return wantsLong;
    if (task.type === 'test') return !wantsLong;
    // A suite that never had a test stays, so that Vitest reports it.
    if (task.tasks.length === 0) return true;
    task.tasks = selectTasks(task.tasks, wantsLong);
    return task.tasks.length > 0;
  });
}

/** Lists the tests and suites that were given a pattern. Those that only inherit the pattern of their suite are left out. */
function listMarkedTasks(tasks: readonly RunnerTask[], inheritedPattern?: string): RunnerTask[] {
  return tasks.flatMap((task) => {
    const pattern = task.meta.longTitlePattern;
    const markedChildren = task.type === 'test' ? [] : listMarkedTasks(task.tasks, pattern);
    return pattern === undefined || pattern === inheritedPattern ? markedChildren : [task, ...markedChildren];
  });
}

/** Throws if a pattern matches none of the variants that carry it. Otherwise, rewording a title could silently remove a mark. */
function checkPatternsMatch(file: RunnerTestFile): void {
  const markedTasks = listMarkedTasks(file.tasks);
  for (const pattern of new Set(markedTasks.flatMap(({ meta }) => meta.longTitlePattern ?? []))) {
    const titles = markedTasks.filter(({ meta }) => meta.longTitlePattern === pattern).map(({ name }) => name);
    if (!titles.some((title) => new RegExp(pattern).test(title)))
      throw new Error(
        `${file.name}: markMatchingTestsAsLong(/${pattern}/) matches none of these titles:\n${titles.join('\n')}`,
      );
  }
}

export default class LongTestFilterRunner extends TestRunner {
  /** Vitest sets this to the function that reports the collected tests. */
  declare onCollected: (files: RunnerTestFile[]) => Promise<void>;

  override onCollectStart(file: RunnerTestFile): void {
    super.onCollectStart(file);
    const mode = process.env['MODE'];
    if ((mode !== 'quick' && mode !== 'long') || file.filepath.includes('.long.test.')) return;
    // Vitest reports the tests before it calls a subclass's onCollected(), so the selection has to wrap its function.
    const report = this.onCollected;
    this.onCollected = (files) => {
      this.onCollected = report;
      checkPatternsMatch(file);
      file.tasks = selectTasks(file.tasks, mode === 'long');
      return report(files);
    };
  }
}
