/** Checks, without a browser, that the figures of logs draw the cause of every change, and nothing that distracts. */

import { expect, test } from 'vitest';
import { ALL_SECTIONS, listRuns } from '../../../src/learn/lessons/parts.ts';
import { MESSAGE_WIDTH, placeFault, placeMessage } from '../../../src/learn/web/essay/log-figure-layout.ts';
import { findStepStart, recordSection } from '../../../src/learn/web/essay/recording.ts';
import { findCauses, findClientCall, listLinks } from '../../../src/learn/web/pictures/causes.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import type { ServerState } from '../../../src/sim/trace/trace.ts';

/** Each run of each figure, as a figure of its own. */
const RUNS = ALL_SECTIONS.flatMap(listRuns);
const LOG_SECTIONS = RUNS.filter(({ shows }) => shows.includes('logs'));

/** Returns what each still of a section draws. */
async function listDrawings(name: string) {
  const section = defined(
    RUNS.find((each) => each.name === name),
    'section',
  );
  const recording = await recordSection(section);
  const { trace, stills, exchanges } = recording;
  return stills.map((still) => ({
    ...findCauses(trace, exchanges, still, findStepStart(recording, still), section.shows),
    caption: still.caption,
    links: listLinks(at(trace, still.frameIndex), section.shows),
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

function summarize({ role, currentTerm, log, commitIndex, progress }: ServerState, showsNextIndex: boolean): string {
  return JSON.stringify([role, currentTerm, log, commitIndex, showsNextIndex && progress.at(-1)?.nextIndex]);
}

/** Lists the messages of a section in the order in which they appear. */
async function listMessages(name: string): Promise<string[]> {
  const messages = (await listDrawings(name)).flatMap(({ flights }) => flights.map(({ message }) => message));
  return [...new Set(messages)].map(({ from, to, kind, rpc }) => `${from}>${to} ${kind === 'request' ? rpc : kind}`);
}

test.each(LOG_SECTIONS)('every change in $name has a cause', async ({ name, shows }) => {
  const showsNextIndex = shows.includes('nextIndex');
  const drawings = await listDrawings(name);
  const changes = drawings.slice(1).flatMap(({ servers }, i) => {
    const before = at(drawings, i);
    return servers.flatMap((server, row) => {
      const old = at(before.servers, row);
      const hasTakenSnapshot = server.role === 'leader' && old.snapshot === undefined && server.snapshot !== undefined;
      const isOwnDoing = server.status !== old.status || server.role === 'candidate' || hasTakenSnapshot;
      if (isOwnDoing || summarize(server, showsNextIndex) === summarize(old, showsNextIndex)) return [];
      const hasMessage = before.flights.some(({ message, progress }) => message.to === server.id && progress > 0.9);
      const hasCommand = drawings
        .slice(Math.max(0, i - 2), i + 1)
        .some(({ call }) => call?.phase === 'sending' && call.server === server.id);
      return { still: i, server: server.id, hasCause: hasMessage || hasCommand };
    });
  });
  // In these runs, a read is answered and no server changes.
  expect(changes.length === 0).toBe(name === 'stale-read' || name === 'no-op');
  expect(changes.filter(({ hasCause }) => !hasCause)).toEqual([]);
});

test.each(LOG_SECTIONS)('no message in $name covers another one, a mark or a server', async ({ name }) => {
  const overlaps = (await listDrawings(name)).flatMap(({ flights, links }, still) => {
    const messages = flights.map((flight) => ({ ...placeMessage(flight), width: MESSAGE_WIDTH }));
    const marks = links.flatMap(({ to, fault }) => (fault ? { center: placeFault(to), width: 30, height: 12 } : []));
    const rows = { center: [500, 0], width: 1000, height: 1000 } as const;
    return messages.flatMap((a, i) =>
      [...messages.slice(i + 1), ...marks, rows]
        .filter((b) => Math.abs(a.center[0] - b.center[0]) < (a.width + b.width) / 2)
        .filter((b) => Math.abs(a.center[1] - b.center[1]) < (a.height + b.height) / 2)
        .map((b) => ({ still, a, b })),
    );
  });
  expect(overlaps.slice(0, 1)).toEqual([]);
});

test.each(LOG_SECTIONS)('$name outlines one comparison at a time', async ({ name }) => {
  const counts = (await listDrawings(name)).map(({ comparedCells }) => comparedCells.length);
  expect(counts.find((count) => count !== 0 && count !== 2)).toBeUndefined();
});

test('a cut is drawn only while it stops the requests of a running server to another one', async () => {
  const texts = (await listDrawings('figure-8-overwritten')).map(({ links, servers }) => {
    const { status, role } = at(servers, 0);
    const cuts = links.filter(({ fault }) => fault === 'cut').map(({ from, to }) => `${from}>${to}`);
    return [status === 'running' ? role : status, ...cuts].join(' ');
  });
  expect([...new Set(texts)]).toEqual(['leader 1>4', 'crashed', 'follower']);
});

test('the replies of one step are gone when the next caption appears', async () => {
  const drawings = await listDrawings('figure-8-overwritten');
  const firstDrawings = drawings.filter(({ caption }, i) => caption !== drawings[i - 1]?.caption);
  expect(drawings.flatMap(({ answers }) => answers)).not.toEqual([]);
  expect(firstDrawings.flatMap(({ answers }) => answers)).toEqual([]);
});

test('the question about a request shows that request, and no other', async () => {
  const { flights } = at(await listDrawings('consistency-check'), 0);
  expect(flights.map(({ message }) => message)).toMatchObject([{ from: 2, to: 5, rpc: 'AppendEntries' }]);
});

test('messages that change nothing in the picture are left out', async () => {
  expect(await listMessages('conflicting-entries')).toEqual([
    '1>2 AppendEntries',
    '2>1 rejected',
    '2>1 AppendEntries',
    '1>2 accepted',
  ]);
  // The new leader n1 first probes n2 and n3 with empty requests.
  expect((await listMessages('figure-8-old-entry')).filter((text) => text.endsWith('AppendEntries'))).toEqual([
    '1>3 AppendEntries',
  ]);
});

test.each([
  ['replicated-log', ['x=1 sending', 'x=1 waiting', 'x=1 returning', 'x=1 answered']],
  ['applying', []],
  ['figure-8-old-entry', ['x=7 waiting', 'x=7 unanswered', 'x=9 sending', 'x=9 waiting', 'x=9 unanswered']],
])('the client of %s gets the answer that the trace has', async (name, expected) => {
  const phases = (await listDrawings(name)).flatMap(({ call }) => (call ? `${call.command} ${call.phase}` : []));
  expect([...new Set(phases)]).toEqual(expected);
});

test('the consistency check compares the cells at prevLogIndex, once the text has introduced it', async () => {
  expect(await listComparisons('consistency-check')).toEqual(['n2@2 n5@2', 'n2@2 n5@2!', 'n2@1 n5@1']);
  expect(await listComparisons('conflicting-entries')).toEqual([]);
});

test('a vote compares the last entries, unless the voter has already voted', async () => {
  expect(await listComparisons('election-restriction')).toEqual(['n3@2 n5@1', 'n3@2! n5@1']);
  const outlined = (await listDrawings('figure-8-overwritten')).find(({ comparedCells }) => comparedCells.length > 0);
  expect(outlined?.caption).toContain('wins term 5');
});

test('both cases of the safety argument compare the candidate with the server that the majorities share', async () => {
  const drawings = await listDrawings('leader-completeness');
  for (const name of ['Equal last term', 'Higher last term']) {
    const rest = drawings.findLast(({ caption }) => caption.includes(name));
    expect(rest?.comparedCells.map(({ server }) => server)).toEqual([5, 3]);
  }
});
