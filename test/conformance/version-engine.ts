/** The conformance suite for {@link VersionEngine}. Each implementation's test file runs this suite. */

import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { fromLatin1, toLatin1, textToLatin1, encodeUtf8 } from '../../src/lib/bytes.ts';
import { ALL_KEYS, type KeyRange } from '../../src/lib/key-range.ts';
import { Random } from '../../src/lib/random.ts';
import type { Version, VersionEngine } from '../../src/storage/version-engine.ts';
import {
  type EngineFactory,
  type EngineUnderTest,
  FullHistoryEngine,
  LATEST_REVISION,
  VersionWriter,
  collectResults,
  readHistory,
  describeVersion,
  finishBackgroundWork,
} from '../support/version-model.ts';
import { describeEngineEquivalence } from './engine-equivalence.ts';

const EMPTY_VALUE = new Uint8Array(0);
const UNUSUAL_KEYS = [
  '\0',
  '\0\0',
  '\0\xff',
  '\x01',
  '10',
  '2',
  '__proto__',
  'a',
  'a\0',
  'a\0\0',
  'aa',
  'constructor',
  '\x7f',
  '\x80',
  'é',
  '\xff',
  '\xff\0',
  '\xff\xff',
];

const createFullHistoryEngine: EngineFactory = () => ({
  engine: new FullHistoryEngine(),
  doBackgroundWork: () => {},
  close: () => {},
});

function listKeys(versions: Iterable<Version>): readonly string[] {
  return Array.from(versions, (version) => version.key);
}

function formatChanges(engine: VersionEngine, after: number, upTo: number): string {
  return Array.from(engine.changes(ALL_KEYS, after, upTo), ({ key, revision }) => key + revision).join(' ');
}

/** Declares the conformance tests for an engine. Each call of `createEngine` must return a new, empty engine. */
export function describeVersionEngine(
  name: string,
  createEngine: EngineFactory,
  size: { readonly sequences: number; readonly steps: number },
): void {
  describe(`VersionEngine conformance: ${name}`, () => {
    let subject: EngineUnderTest;
    let engine: VersionEngine;
    let writer: VersionWriter;

    beforeEach(() => {
      subject = createEngine(new Random(name));
      engine = subject.engine;
      writer = new VersionWriter([engine]);
    });
    afterEach(() => subject.close());

    /**
     * Runs a check before and after background work, because it must hold both for versions in memory and for flushed
     * versions.
     */
    const checkBeforeAndAfterFlush = (check: () => void): void => {
      check();
      for (let i = 0; i < 3; i++) {
        subject.doBackgroundWork();
        finishBackgroundWork(engine);
        check();
      }
    };
    const put = (key: string, text = key): Version => {
      writer.nextRevision();
      return writer.put(key, encodeUtf8(text));
    };
    const remove = (key: string): Version => {
      writer.nextRevision();
      return writer.delete(key);
    };

    test('an empty engine returns no versions', () => {
      checkBeforeAndAfterFlush(() => {
        expect(engine.get('a', LATEST_REVISION)).toBeUndefined();
        expect([...engine.scan(ALL_KEYS, LATEST_REVISION)]).toEqual([]);
        expect([...engine.changes(ALL_KEYS, 0, LATEST_REVISION)]).toEqual([]);
        expect(finishBackgroundWork(engine)).toBeLessThan(10);
        expect(engine.pressurePercent).toSatisfy((percent: number) => percent >= 0 && percent <= 100);
      });
    });

    test('get() returns all fields of the newest version at or below a revision, even if that version is a tombstone', () => {
      writer.nextRevision(4);
      writer.put('other', encodeUtf8('x'));
      const first = writer.put('a', encodeUtf8('1'), -(2n ** 63n));
      writer.nextRevision(3);
      const second = writer.put('a', EMPTY_VALUE, 2n ** 63n - 1n);
      writer.nextRevision(2);
      const tombstone = writer.delete('a');
      writer.nextRevision(LATEST_REVISION - writer.revision);
      const last = writer.put('a', encodeUtf8('again'));
      expect([first.subRevision, second.createRevision, second.version, last.createRevision]).toEqual([
        1,
        4,
        2,
        LATEST_REVISION,
      ]);
      const expectedByRevision: readonly (readonly [number, Version | undefined])[] = [
        [0, undefined],
        [3, undefined],
        [4, first],
        [6, first],
        [7, second],
        [8, second],
        [9, tombstone],
        [10, tombstone],
        [LATEST_REVISION - 1, tombstone],
        [LATEST_REVISION, last],
      ];
      checkBeforeAndAfterFlush(() => {
        for (const [revision, version] of expectedByRevision) {
          expect(describeVersion(engine.get('a', revision)), `at ${revision}`).toBe(describeVersion(version));
        }
        expect(engine.get('b', LATEST_REVISION)).toBeUndefined();
        expect(engine.get('', LATEST_REVISION)).toBeUndefined();
        expect(engine.get('A'.repeat(70_000), LATEST_REVISION)).toBeUndefined();
      });
    });

    test('keys may contain any bytes, and are sorted bytewise', () => {
      for (const key of UNUSUAL_KEYS.toReversed()) put(key);
      const sortedKeys = UNUSUAL_KEYS.toSorted((a, b) => Buffer.compare(fromLatin1(a), fromLatin1(b)));
      checkBeforeAndAfterFlush(() => {
        expect(listKeys(engine.scan(ALL_KEYS, LATEST_REVISION))).toEqual(sortedKeys);
        expect(listKeys(engine.changes(ALL_KEYS, 0, LATEST_REVISION))).toEqual(sortedKeys);
        for (const key of UNUSUAL_KEYS) expect(engine.get(key, LATEST_REVISION)?.value).toBe(textToLatin1(key));
        expect(engine.get('toString', LATEST_REVISION)).toBeUndefined();
      });
    });

    test('every range includes its start and excludes its end', () => {
      for (const key of UNUSUAL_KEYS) put(key);
      const bounds = ['', '\0', '\0\0\0', 'a', 'a\0', 'b', '\x80', '\xff', '\xff\xff', '\xff\xff\xff'];
      const model = new FullHistoryEngine();
      for (const version of engine.changes(ALL_KEYS, 0, LATEST_REVISION)) model.put(version);
      checkBeforeAndAfterFlush(() => {
        for (const start of bounds) {
          for (const end of [...bounds, undefined]) {
            const range: KeyRange = { start, end };
            const expected = listKeys(model.scan(range, LATEST_REVISION));
            expect(listKeys(engine.scan(range, LATEST_REVISION))).toEqual(expected);
            expect(listKeys(engine.changes(range, 0, LATEST_REVISION))).toEqual(expected);
          }
        }
      });
    });

    test('scan() returns the keys that exist at a revision, and never a tombstone', () => {
      put('a'); // 1
      put('b'); // 2
      remove('a'); // 3
      put('c'); // 4
      put('a', 'again'); // 5
      remove('c'); // 6
      remove('never'); // 7
      checkBeforeAndAfterFlush(() => {
        expect(
          [0, 1, 2, 3, 4, 5, 6, 7, LATEST_REVISION].map((revision) =>
            listKeys(engine.scan(ALL_KEYS, revision)).join(''),
          ),
        ).toEqual(['', 'a', 'ab', 'b', 'bc', 'abc', 'ab', 'ab', 'ab']);
        expect(Array.from(engine.scan(ALL_KEYS, 5), describeVersion)).toEqual(
          ['a', 'b', 'c'].map((key) => describeVersion(engine.get(key, 5))),
        );
      });
    });

    test('changes() returns every version after one revision and up to another, newest first within a key', () => {
      put('b'); // 1
      put('a'); // 2
      remove('b'); // 3
      put('b'); // 4
      put('a'); // 5
      checkBeforeAndAfterFlush(() => {
        expect(formatChanges(engine, 0, LATEST_REVISION)).toBe('a5 a2 b4 b3 b1');
        expect(formatChanges(engine, 1, 4)).toBe('a2 b4 b3');
        expect(formatChanges(engine, 2, 3)).toBe('b3');
        expect(formatChanges(engine, 3, 3)).toBe('');
        expect(formatChanges(engine, 4, 2)).toBe('');
        expect(formatChanges(engine, 5, LATEST_REVISION)).toBe('');
        expect([...engine.changes({ start: 'a', end: 'b' }, 0, 4)].map(describeVersion)).toEqual([
          describeVersion(engine.get('a', 2)),
        ]);
      });
    });

    test('keys and values may be empty or large', () => {
      const random = new Random('large');
      const largeValue = Uint8Array.from({ length: 2 ** 20 }, () => random.int(0, 255));
      const longKey = '\xff'.repeat(65_536);
      writer.nextRevision();
      writer.put('empty', EMPTY_VALUE);
      writer.put('large', largeValue);
      writer.put(longKey, largeValue.subarray(5, 100_000));
      checkBeforeAndAfterFlush(() => {
        expect(engine.get('empty', LATEST_REVISION)?.value.length).toBe(0);
        expect(engine.get('large', LATEST_REVISION)?.value === toLatin1(largeValue)).toBe(true);
        expect(engine.get(longKey, LATEST_REVISION)?.value.length).toBe(99_995);
        expect(listKeys(engine.scan(ALL_KEYS, LATEST_REVISION))).toEqual(['empty', 'large', longKey]);
      });
    });

    test('an iterator keeps reading its revision while the engine is written, flushed and compacted', () => {
      const model = new FullHistoryEngine();
      writer = new VersionWriter([engine, model]);
      const random = new Random('held');
      const randomKey = (): string => String(random.int(0, 999)).padStart(4, '0');
      const writeVersions = (count: number): void => {
        for (let i = 0; i < count; i++) {
          writer.nextRevision();
          if (random.chance(0.3)) writer.delete(randomKey());
          else writer.put(randomKey(), encodeUtf8(String(writer.revision)));
        }
      };
      writeVersions(1000);
      engine.compact(700);
      const { revision } = writer;
      const range: KeyRange = { start: '0050', end: '0950' };
      const openIterators = (source: VersionEngine): readonly IterableIterator<Version>[] => [
        source.scan(range, revision),
        source.scan(range, 700),
        source.changes(range, 700, revision),
      ];
      const expected = openIterators(model).map((versions) => Array.from(versions, describeVersion));
      const actual: string[][] = expected.map(() => []);
      const iterators = openIterators(engine);
      for (let hasMore = true; hasMore;) {
        hasMore = false;
        writeVersions(5);
        if (random.chance(0.1)) engine.compact(writer.revision);
        if (random.chance(0.1)) subject.doBackgroundWork();
        engine.doBackgroundWork();
        for (const [i, iterator] of iterators.entries()) {
          const next = iterator.next();
          if (next.done === true) continue;
          actual[i]?.push(describeVersion(next.value));
          hasMore = true;
        }
      }
      expect(actual).toEqual(expected);
      expect(iterators.map((iterator) => iterator.next().done)).toEqual([true, true, true]);
    });

    test('collectHistory() returns the versions that existed when it began, in the order in which they were written', () => {
      const model = new FullHistoryEngine();
      writer = new VersionWriter([engine, model]);
      const random = new Random('history');
      const writeVersions = (count: number): void => {
        for (let i = 0; i < count; i++) {
          if (random.chance(0.8)) writer.nextRevision();
          const key = `${writer.revision}/${random.int(0, 9)}/${i}`;
          writer.put(
            // Multiplying by a prime scatters the keys, so that key order differs from write order.
            random.chance(0.5) ? key : `k${(i * 7919) % 499}-${writer.revision}`,
            encodeUtf8('x'.repeat(i % 90)),
          );
          writer.nextRevision();
          writer.delete(`k${(i * 7919) % 499}-${writer.revision - 1}`);
          writer.put(`often ${i % 7}`, encodeUtf8(String(i)));
        }
      };
      writeVersions(1500);
      engine.compact(700);
      const expected = readHistory(model, 800);
      const steps = engine.collectHistory(800);
      for (let step = steps.next(); ; step = steps.next()) {
        if (step.done === true) {
          const history = step.value;
          expect(
            Array.from(history.versions(), (version) => `of ${history.keyCount} keys: ${describeVersion(version)}`),
          ).toEqual(expected);
          history.versions().return?.();
          history.close();
          break;
        }
        writeVersions(1);
        engine.compact(writer.revision - 3);
        subject.doBackgroundWork();
        engine.doBackgroundWork();
      }
    });

    test('collectHistory() ends early when the engine is closed, and leaks nothing when it is abandoned', () => {
      for (let i = 0; i < 5000; i++) put(`key ${i}`);
      const historySteps = engine.collectHistory(0);
      historySteps.next();
      for (const _ of engine.collectHistory(0)) break;
      subject.close();
      let step = historySteps.next();
      while (step.done !== true) step = historySteps.next();
      expect(step.value.keyCount).toBeLessThan(5000);
      step.value.close();
      // `afterEach` needs an open engine to close.
      subject = createEngine(new Random('another'));
    });

    test('an iterator protects its versions from compaction as soon as it is created, even before the first next()', () => {
      for (const text of ['1', '2', '3']) put('a', text);
      const scan = engine.scan(ALL_KEYS, 1);
      const changes = engine.changes(ALL_KEYS, 1, 3);
      engine.compact(3);
      checkBeforeAndAfterFlush(() => {});
      // The description begins with the key in hexadecimal (61 is "a") and the revision.
      expect(Array.from(scan, describeVersion)[0]).toMatch(/^61@1\./);
      expect(Array.from(changes, (version) => version.revision)).toEqual([3, 2]);
    });

    test('an iterator ends on return(), whether started or not, and when the engine is closed', () => {
      for (const key of ['a', 'b', 'c']) put(key);
      const startedIterator = engine.scan(ALL_KEYS, LATEST_REVISION);
      startedIterator.next();
      const unstartedIterator = engine.changes(ALL_KEYS, 0, LATEST_REVISION);
      for (const iterator of [startedIterator, unstartedIterator]) {
        iterator.return?.();
        iterator.return?.();
        expect(iterator.next()).toEqual({ done: true, value: undefined });
      }
      const openIterators = [engine.scan(ALL_KEYS, 3), engine.changes(ALL_KEYS, 0, 3)];
      openIterators[0]?.next();
      subject.close();
      for (const iterator of openIterators) expect(iterator.next().done).toBe(true);
      // `afterEach` needs an open engine to close.
      subject = createEngine(new Random('another'));
    });

    test('compact() keeps the versions that are visible at or after its revision, and does nothing if called with a lower revision', () => {
      const model = new FullHistoryEngine();
      writer = new VersionWriter([engine, model]);
      const random = new Random('compact');
      for (let i = 0; i < 1000; i++) {
        writer.nextRevision();
        const key = String(random.int(0, 100));
        if (random.chance(0.4)) writer.delete(key);
        else writer.put(key, encodeUtf8(String(i)));
      }
      for (const revision of [700, 300, 701, 999, 1000, 1000]) {
        engine.compact(revision);
        const oldestReadRevision = Math.max(701, revision);
        const expected = collectResults(model, oldestReadRevision);
        checkBeforeAndAfterFlush(() => expect(collectResults(engine, oldestReadRevision)).toEqual(expected));
      }
      put('later');
      remove('later');
      expect(engine.get('later', 1001)?.value).toBe('later');
    });

    test('many keys written in ascending, descending and random order can all be read', () => {
      const random = new Random('many');
      const keyGenerators: readonly ((i: number) => string)[] = [
        (i) => `a${String(i).padStart(6, '0')}`,
        (i) => `d${String(999_999 - i)}`,
        () => `r${random.uint32()}`,
      ];
      for (const createKey of keyGenerators) for (let i = 0; i < 3000; i++) put(createKey(i), '');
      checkBeforeAndAfterFlush(() => {
        const scannedKeys = listKeys(engine.scan(ALL_KEYS, LATEST_REVISION));
        expect(scannedKeys.length).toBe(new Set(scannedKeys).size);
        expect(scannedKeys.length).toBe(9000);
        for (let i = 1; i < scannedKeys.length; i++) {
          if ((scannedKeys[i - 1] ?? '') >= (scannedKeys[i] ?? '')) expect.fail(`unordered at ${i}`);
        }
      });
    });

    test('a key with many versions can be read at each of its revisions', () => {
      for (let i = 0; i < 5000; i++) put('hot', String(i));
      checkBeforeAndAfterFlush(() => {
        for (let revision = 1; revision <= 5000; revision += 37) {
          expect(engine.get('hot', revision)?.revision).toBe(revision);
        }
        expect(Array.from(engine.changes(ALL_KEYS, 0, LATEST_REVISION)).length).toBe(5000);
      });
      engine.compact(4990);
      checkBeforeAndAfterFlush(() => expect(engine.get('hot', 4990)?.revision).toBe(4990));
      expect(engine.get('hot', LATEST_REVISION)?.version).toBe(5000);
    });
  });

  describeEngineEquivalence(
    `${name} and a model that keeps all versions`,
    { a: createEngine, b: createFullHistoryEngine },
    size,
  );
}
