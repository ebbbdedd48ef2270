/**
 * Tests that responses are checked as they arrive, in bounded memory, and that writes of other programs cause no false
 * violations.
 */

import { describe, expect, test } from 'vitest';
import type { Clock } from '../../../src/client/clock.ts';
import { createPut } from '../../../src/kv/operation.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import { Random } from '../../../src/lib/random.ts';
import type { Request } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { ClientHistory } from '../../../src/sim/linearizability/client-history.ts';
import { type Operation, listSteps } from '../../../src/sim/linearizability/history.ts';
import { RequestRecorder } from '../../../src/sim/trace/request-recorder.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { createPutReply } from '../../support/requests.ts';
import { LONG } from '../../support/tags.ts';
import { generateCorrectHistory, REALISTIC_HISTORY_PARAMS, parseHistoryScript } from './history-script.ts';

const CLOCK: Clock = { nowMs: () => 0, runSoon: (run) => run(), runEvery: () => () => undefined };

function createHistory(): ClientHistory {
  return new ClientHistory(CLOCK);
}

/** Records operations in a history, in the order in which they began and ended. */
function recordAll(history: ClientHistory, operations: readonly Operation[]): void {
  const events = operations.flatMap((operation) => {
    const step = at(listSteps(operation.action), 0);
    let recording: ReturnType<ClientHistory['begin']> | undefined;
    const begin = { at: operation.start, run: () => void (recording = history.begin('user', step)) };
    const end = {
      at: operation.end ?? operation.start + 1n,
      run: () => defined(recording, 'recording').end(operation.outcome, step),
    };
    return [begin, end];
  });
  for (const { run } of events.toSorted((a, b) => (a.at < b.at ? -1 : 1))) run();
}

describe('the verdict', () => {
  test('lists exactly the responses that contradict each other', () => {
    const history = createHistory();
    recordAll(history, parseHistoryScript('1 set a x 0-1 \n 1 set k red 2-3 \n 1 set k blue 4-5 \n 1 set b x 6-7'));
    expect(history.status).toEqual({ responseCount: 4, violation: undefined, uncheckableKeys: [] });
    recordAll(history, parseHistoryScript('1 get k red 8-9'));
    const violation = defined(history.status.violation, 'violation');
    expect(violation.lines.map(({ text }) => text)).toEqual(['set "k" to "blue"', 'get "k" saw "red"']);
  });

  test('assumes that a pending write may have taken effect, until the write fails', () => {
    const history = createHistory();
    recordAll(history, parseHistoryScript('1 set k red 0-1'));
    const write = history.begin('user', { kind: 'set', key: 'k', value: 'blue' });
    recordAll(history, parseHistoryScript('1 get k blue 0-1 \n 1 get k blue 2-3'));
    expect(history.status.violation).toBeUndefined();
    write.end('fail', { kind: 'set', key: 'k', value: 'blue' });
    recordAll(history, parseHistoryScript('1 get k blue 0-1'));
    expect(history.status.violation).toBeDefined();
  });

  test('reports no violation if the writes of other programs are not recorded', () => {
    const history = createHistory();
    history.noteUnrecordedWrite();
    recordAll(history, parseHistoryScript('1 set k red 0-1 \n 1 get k blue 2-3 \n 1 set a x 4-5 \n 1 get a x 6-7'));
    expect(history.status).toEqual({ responseCount: 4, violation: undefined, uncheckableKeys: ['k'] });
  });
});

describe('a long history', () => {
  test('has no violation for a correct store, and a contradiction at its end is still detected', () => {
    for (let seed = 1; seed <= scaleIterations(40); seed++) {
      const random = new Random(`long ${seed}`);
      const operations = generateCorrectHistory(random, {
        ...REALISTIC_HISTORY_PARAMS,
        processCount: 3,
        valueCount: seed % 2 === 0 ? 3 : 0,
      });
      const history = createHistory();
      recordAll(history, operations);
      expect(history.status, `seed ${seed}`).toMatchObject({ violation: undefined, uncheckableKeys: [] });
      const { key } = at(listSteps(at(operations, 0).action), 0);
      recordAll(history, parseHistoryScript(`1 set ${key} new 0-1 \n 1 get ${key} old 2-3`));
      expect(history.status.violation, `seed ${seed}`).toBeDefined();
    }
  });

  test('is checked with bounded work after heavy load, even if half of the writes have unknown outcomes', LONG, () => {
    const history = createHistory();
    for (let i = 0; i < 20_000; i++) {
      const write = { kind: 'set', key: `k${i % 5}`, value: `${i}` } as const;
      history.begin('load', write).end(i % 40 < 20 ? 'ok' : 'unknown', write);
    }
    history.begin('load', { kind: 'get', key: 'k1', value: undefined });
    // A key whose search exceeded the limit on steps would be listed as uncheckable.
    expect(history.status).toMatchObject({ violation: undefined, uncheckableKeys: [] });

    // The input of the search is bounded too. Old writes have been dropped, so an unknown value no longer proves a
    // violation.
    recordAll(history, parseHistoryScript('1 set k1 new 0-1 \n 1 get k1 other 2-3'));
    expect(history.status).toMatchObject({ violation: undefined, uncheckableKeys: ['k1'] });
  });
});

describe('requests of a traced run', () => {
  const defaultSession = { id: 7, seq: 1, ackedBelow: 1 };
  const createSet = (value: string, session = defaultSession): Request =>
    createWriteRequest(createPut('k', value), session);

  test('are recorded, so that a later read of their value is not a violation', () => {
    const history = createHistory();
    recordAll(history, parseHistoryScript('1 set k red 0-1'));
    new RequestRecorder(history).begin(createSet('blue'))?.end(createPutReply(2));
    recordAll(history, parseHistoryScript('1 get k blue 0-1'));
    expect(history.status).toEqual({ responseCount: 3, violation: undefined, uncheckableKeys: [] });
  });

  test('count as one write, however often they are retried', () => {
    const history = createHistory();
    const recorder = new RequestRecorder(history);
    recorder.begin(createSet('red'))?.end('lost');
    recordAll(history, parseHistoryScript('1 get k red 0-1 \n 1 set k blue 2-3'));
    recorder.begin(createSet('red'))?.end(createPutReply(2));
    recordAll(history, parseHistoryScript('1 get k blue 0-1'));
    expect(history.status.violation).toBeUndefined();
  });

  test('may take effect if they were rejected and then retried', () => {
    const history = createHistory();
    const recorder = new RequestRecorder(history);
    recorder.begin(createSet('red'))?.end({ kind: 'error', code: 'not_leader', message: '' });
    recordAll(history, parseHistoryScript('1 set k blue 2-3'));
    recorder.begin(createSet('red'))?.end(createPutReply(2));
    recordAll(history, parseHistoryScript('1 get k red 0-1'));
    expect(history.status.violation).toBeUndefined();
  });

  test('make keys uncheckable if the history cannot express their effect', () => {
    const history = createHistory();
    recordAll(history, parseHistoryScript('1 set k red 0-1'));
    new RequestRecorder(history).begin(createWriteRequest({ kind: 'leaseRevoke', id: 1n }));
    recordAll(history, parseHistoryScript('1 get k blue 0-1'));
    expect(history.status).toMatchObject({ violation: undefined, uncheckableKeys: ['k'] });
  });
});
