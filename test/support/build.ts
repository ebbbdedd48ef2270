/** Builds dist/ before the tests, because they run the built worker threads and the built modules of src/. */
import { execFileSync } from 'node:child_process';
import type { TestProject } from 'vitest/node';

export default function setup(project: TestProject): void {
  build();
  // In watch mode, every rerun builds again.
  project.onTestsRerun(build);
}

/** Builds, unless the build is newer than all sources. */
function build(): void {
  if (process.env['OXIDE_KV_SKIP_BUILD'] === '1') return;
  execFileSync(process.execPath, ['bin/setup.mjs'], { stdio: 'inherit' });
}
