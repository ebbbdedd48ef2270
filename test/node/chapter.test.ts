/** Compares the examples in src/node/README.md with what a node does. */

import { describe, expect, test } from 'vitest';
import { createPut } from '../../src/kv/operation.ts';
import { at } from '../../src/lib/assert.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';
import { FORBIDDEN_ACTIVITIES } from '../../src/node/conditions.ts';
import { createNodeScript } from '../support/node-script.ts';
import { findCodeBlocks, readPage } from '../support/readme.ts';
import { runScript } from '../support/script-parsing.ts';
import { SoloNode } from './solo.ts';

const PAGE = readPage('src/node/README.md');

describe('the chapter on the node', () => {
  test('draws the messages, syncs and replies of two turns in their real order', () => {
    const solo = new SoloNode().completeHandshakes();
    const term = solo.becomeLeader();
    solo.deliverRaft(2, { kind: 'appendReply', term, match: 1, round: 0 });
    solo.runTurns();

    const steps: string[] = [];
    solo.onSend = (to, envelope) => {
      if (to !== 2 || envelope.kind !== 'raft' || envelope.message.kind !== 'append') return;
      const indexes = envelope.message.entries.map(({ index }) => index);
      steps.push(`leader->>follower: append ${indexes.length === 1 ? 'entry' : 'entries'} ${indexes.join(', ')}`);
    };
    solo.fs.intercept = ({ kind }) => {
      if (kind === 'sync') steps.push('leader->>disk: write and sync');
      return undefined;
    };
    const confirm = (key: string): void => {
      const isAfterReply = steps.at(-1)?.startsWith('leader->>clients') === true;
      steps.push(isAfterReply ? `${steps.pop()}, ${key}` : `leader->>clients: confirm ${key}`);
    };
    const put = (...keys: readonly string[]): void => {
      steps.push(`clients->>leader: put ${keys.join(', ')}`);
      for (const key of keys) {
        solo.node.submit(createWriteRequest(createPut(key, '')), { forward: false }, ({ kind }) => {
          if (kind === 'done') confirm(key);
        });
      }
    };
    const runTurn = (ordinal: string): void => {
      steps.push(`Note over leader: ${ordinal} turn`);
      solo.node.turn(solo.nowMs);
    };

    put('a', 'b', 'c');
    runTurn('first');
    put('d');
    steps.push('follower->>leader: acknowledge entry 4');
    solo.deliverRaft(2, { kind: 'appendReply', term, match: 4, round: 0 });
    runTurn('second');

    expect(PAGE.match(/(?<=^ {2})(?:\w+->>|Note ).*/gm)).toEqual(steps);
  });

  test('shows what each condition forbids', () => {
    const section = PAGE.slice(PAGE.indexOf('## When a node may not serve'));
    const rows = [...section.matchAll(/^\| `(\w+)` +\|[^|]+\| (.+?) +\|$/gm)];
    const expectedRows = Object.entries(FORBIDDEN_ACTIVITIES).map(([condition, activities]) => [
      condition,
      activities.includes('work') ? 'everything' : activities.map((each) => `\`${each}\``).join(', '),
    ]);
    expect(rows.map((row) => row.slice(1))).toEqual(expectedRows);
  });

  test('quotes the output of a restart', () => {
    const source = at(findCodeBlocks('restart', PAGE), 0);
    const script = createNodeScript();
    expect(source).toBe(runScript(source, (command) => script.run(command)));
  });
});
