/**
 * Reads a JSON report of Vitest for `.ci/run`. It prints "PASSED FAILED", and appends failures and skipped tests to the
 * summary. As root everything can be installed, so a skipped test counts as failed unless the kernel refused what it
 * needs. The seconds of each file are appended to TIMES.
 *
 * Usage: node count-tests.mjs REPORT SUMMARY TIMES [TAG…], where the tags are those that the run has left out
 */
import { appendFileSync, readFileSync } from 'node:fs';
import { relative } from 'node:path';

const [reportPath, summaryPath, timesPath, ...omittedTags] = process.argv.slice(2);
const isRoot = process.getuid() === 0;
const summarize = (text) => appendFileSync(summaryPath, `${text}\n`);

let passed = 0;
let failed = 0;
for (const file of JSON.parse(readFileSync(reportPath, 'utf8')).testResults) {
  const path = relative('.', file.name);
  appendFileSync(timesPath, `${Math.round((file.endTime - file.startTime) / 1000)} s\t${path}\n`);
  for (const { status, fullName, failureMessages, meta, tags } of file.assertionResults) {
    if (status === 'passed') {
      passed++;
    } else if (status === 'failed') {
      failed++;
      summarize(`FAILED ${path}: ${fullName}\n${failureMessages.join('\n').slice(0, 3000)}\n`);
    } else if (!tags.some((tag) => omittedTags.includes(tag))) {
      const isAllowed = !isRoot || meta?.isUnavoidable === true;
      if (!isAllowed) failed++;
      const label = isAllowed ? 'SKIPPED' : 'FAILED (skipped as root)';
      summarize(`${label} ${path}: ${fullName} (${meta?.skipReason ?? 'no reason given'})`);
    }
  }
  // A file that could not be loaded, or whose hook threw, has no failed test.
  if (file.status === 'failed' && !file.assertionResults.some((test) => test.status === 'failed')) {
    failed++;
    summarize(`FAILED ${path}: ${file.message}\n`);
  }
}
console.log(`${passed} ${failed}`);
