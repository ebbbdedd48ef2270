/** Tests that a write through the single address of the test server survives a leader that stops answering. */
import { test } from 'vitest';
import { expectWriteAppliedOnce } from './proxied-store.ts';

test.each(['freeze', 'isolate'] as const)(
  'a write in flight is applied once and seen once by a watch, no matter when the fault "%s" hits the leader',
  expectWriteAppliedOnce,
);
