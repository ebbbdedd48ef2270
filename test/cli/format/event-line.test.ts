/** Tests how a server formats the lines of its console log. */

import { expect, test } from 'vitest';
import { printWarnings } from '../../../src/cli/format/event-line.ts';
import type { ClusterEvent } from '../../../src/cluster/view.ts';
import { createFakeContext } from '../fake-context.ts';

test("printWarnings() prints the time and node for a node's warning, and only the text for a warning about the machine", () => {
  const events: readonly ClusterEvent[] = [
    {
      atMs: 0,
      node: 0,
      level: 1,
      kind: 'disk',
      text: 'The disk of "data" cannot sync directories',
      detail: { kind: 'notice' },
    },
    {
      atMs: 1500,
      node: 2,
      level: 1,
      kind: 'disk',
      text: 'cannot write, the disk is full',
      detail: { kind: 'notice' },
    },
    { atMs: 1600, node: 2, level: 1, kind: 'role', text: 'leader ⇒ follower', detail: { kind: 'notice' } },
  ];
  const { err, errSink } = createFakeContext({});
  const source = {
    onEvent(listener: (event: ClusterEvent) => void) {
      for (const event of events) listener(event);
      return () => undefined;
    },
  };
  printWarnings(source, Date.UTC(2026, 0, 31, 12), err);
  expect(errSink.text).toBe(
    'Warning: The disk of "data" cannot sync directories\n' +
      '2026-01-31T12:00:01.500Z n2 cannot write, the disk is full\n',
  );
});
