/** Checks, without a browser, that the figures of logs draw the cause of every change. */
import { expect, test } from 'vitest';
import { SECTIONS } from '../../../src/demo/lessons/essay.ts';
import { findCauses, findClientCall } from '../../../src/demo/web/causes.ts';
import { recordSection } from '../../../src/demo/web/recording.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import type { ServerState } from '../../../src/sim/time-travel/trace.ts';

/** Returns what each still of a section draws. */
async function listDrawings(name: string) {
  const section = defined(
    SECTIONS.find((each) => each.name === name),
    'section',
  );
  const { trace, stills, exchanges } = await recordSection(section);
  return stills.map((still) => ({
    ...findCauses(trace, exchanges, still, section.shows),
    call: findClientCall(trace, at(stills, 0).frameIndex, still),
    servers: at(trace, still.frameIndex).servers,
  }));
}

/** Lists the sets of outlined cells in the order in which they appear. `n5@2!` is a failed check at index 2 of n5. */
async function listComparisons(name: string): Promise<string[]> {
  const texts = (await listDrawings(name)).map(({ comparedCells }) => {
    const cells = comparedCells.map(({ server, index, hasFailed }) => `n${server}@${index}${hasFailed ? '!' : ''}`);
    return [...new Set(cells)].toSorted().join(' ');
  });
  return [...new Set(texts)].filter((text) => text !== '');
}

function summarize({ role, currentTerm, log, commitIndex, progress }: ServerState): string {
  return JSON.stringify([role, currentTerm, log, commitIndex, progress]);
}

test.each(SECTIONS.filter(({ shows }) => shows.includes('logs')))(
  'every change in $title has a cause',
  async ({ name }) => {
    const drawings = await listDrawings(name);
    const changes = drawings.slice(1).flatMap(({ servers }, i) => {
      const before = at(drawings, i);
      return servers.flatMap((server, row) => {
        const old = at(before.servers, row);
        const isOwnDoing = server.status !== old.status || server.role === 'candidate';
        if (isOwnDoing || summarize(server) === summarize(old)) return [];
        const hasMessage = before.flights.some(({ message, progress }) => message.to === server.id && progress > 0.9);
        const hasCommand = drawings
          .slice(Math.max(0, i - 2), i + 1)
          .some(({ call }) => call?.phase === 'sending' && call.server === server.id);
        return { still: i, server: server.id, hasCause: hasMessage || hasCommand };
      });
    });
    expect(changes).not.toEqual([]);
    expect(changes.filter(({ hasCause }) => !hasCause)).toEqual([]);
  },
);

test('messages that change nothing are left out', async () => {
  const messages = (await listDrawings('tour-12')).flatMap(({ flights }) => flights.map(({ message }) => message));
  expect([...new Set(messages)].map(({ from, to, kind }) => `${from}>${to} ${kind}`)).toEqual([
    '1>2 request',
    '2>1 rejected',
    '2>1 request',
    '1>2 accepted',
    '2>1 request',
    '1>2 accepted',
  ]);
});

test.each([
  ['tour-6', ['x=1 sending', 'x=1 waiting', 'x=1 returning', 'x=1 answered']],
  ['tour-8', []],
  ['tour-15', ['x=7 waiting', 'x=7 unanswered', 'x=9 sending', 'x=9 waiting', 'x=9 unanswered']],
])('the client of %s gets the answer that the trace has', async (name, expected) => {
  const phases = (await listDrawings(name)).flatMap(({ call }) => (call ? `${call.command} ${call.phase}` : []));
  expect([...new Set(phases)]).toEqual(expected);
});

test('the consistency check compares the cells at prevLogIndex, once the text has introduced it', async () => {
  expect((await listComparisons('tour-13')).slice(-3)).toEqual(['n2@2 n5@2', 'n2@2 n5@2!', 'n2@1 n5@1']);
  expect(await listComparisons('tour-12')).toEqual([]);
});

test('a vote compares the last entries, unless the voter has already voted', async () => {
  expect((await listComparisons('tour-10')).at(-1)).toBe('n2@2! n3@2! n4@1 n5@1');
  expect((await listComparisons('tour-16')).slice(0, 2)).toEqual(['n4@1 n5@2', 'n2@2 n3@2 n4@1 n5@2']);
});
