/** Runs the scripts in ./scripts, each of which is a scenario for a cluster of Raft cores. */

import { describe, expect, test } from 'vitest';
import { testClusterScripts } from '../support/golden-scripts.ts';
import { createRaftScript } from '../support/raft-script.ts';
import { findCodeBlocks, readPage } from '../support/readme.ts';

describe('raft scripts', () => {
  testClusterScripts(new URL('scripts', import.meta.url), createRaftScript);
});

test("the example in the tests' README is a recorded script", () => {
  const script = readPage('test/raft/scripts/persistence/leader-counts-itself-only-when-durable');
  expect(findCodeBlocks('script', readPage('test/README.md'))).toEqual([script]);
});
