/** Helpers to merge asynchronous iterators, and to cancel an iterator while it waits for its next item. */

import { at } from '../lib/assert.ts';
import { ignoreExpectedError } from '../lib/errors.ts';
import { rethrow } from './rethrow.ts';

/** Merges sources that are each sorted by `getKey`, and keeps that order. */
export async function* mergeSorted<T>(
  sources: readonly AsyncIterator<T>[],
  getKey: (item: T) => string,
): AsyncGenerator<T, void> {
  const heads: { readonly item: T; readonly source: AsyncIterator<T> }[] = [];
  const pull = async (source: AsyncIterator<T>): Promise<void> => {
    const next = await source.next();
    if (next.done !== true) heads.push({ item: next.value, source });
  };
  await Promise.all(sources.map(pull));
  while (heads.length > 0) {
    heads.sort((a, b) => (getKey(a.item) < getKey(b.item) ? -1 : 1));
    const { item, source } = at(heads.splice(0, 1), 0);
    yield item;
    await pull(source);
  }
}

/**
 * Merges sources in the order in which their items arrive. The result ends when all sources have ended. If the consumer
 * stops early or a source fails, the sources are ended too.
 */
export function mergeByArrival<T>(
  sourcesPromise: Promise<readonly AsyncIterator<T>[]>,
  isWanted: (item: T) => boolean,
): AsyncIterableIterator<T> {
  // This only prevents an unhandled rejection. The iteration still throws the error.
  sourcesPromise.catch(() => undefined);
  return addCleanup(interleave(sourcesPromise, isWanted), async () => {
    await Promise.all((await sourcesPromise).map(async (source) => source.return?.()));
  });
}

/**
 * Wraps a generator so that `cleanup` is called as soon as the consumer calls `return()`. A `finally` block in the
 * generator is not enough, because `return()` is queued while the generator waits for its next item.
 */
export function addCleanup<T>(
  items: AsyncGenerator<T, void>,
  cleanup: () => Promise<void> | void,
): AsyncIterableIterator<T> {
  return {
    next: () => items.next(),
    return: async () => {
      await cleanup();
      return items.return();
    },
    [Symbol.asyncIterator]() {
      return this;
    },
  };
}

async function* interleave<T>(
  sourcesPromise: Promise<readonly AsyncIterator<T>[]>,
  isWanted: (item: T) => boolean,
): AsyncGenerator<T, void> {
  const readyResults: {
    readonly resultPromise: Promise<IteratorResult<T, unknown>>;
    readonly source: AsyncIterator<T>;
  }[] = [];
  let wake: (() => void) | undefined;
  const pull = (source: AsyncIterator<T>): void => {
    const resultPromise = source.next();
    const onSettled = (): void => {
      readyResults.push({ resultPromise, source });
      wake?.();
    };
    resultPromise.then(onSettled, onSettled);
  };

  const sources = await sourcesPromise.catch(rethrow);
  for (const source of sources) pull(source);

  try {
    // Each source has one call of `next()` open, so a slow consumer slows all sources down and nothing piles up.
    for (let openCount = sources.length; openCount > 0;) {
      if (readyResults.length === 0) await new Promise<void>((resolve) => (wake = resolve));
      const { resultPromise, source } = at(readyResults.splice(0, 1), 0);
      const result = await resultPromise.catch(rethrow);
      if (result.done === true) {
        openCount -= 1;
      } else {
        if (isWanted(result.value)) yield result.value;
        pull(source);
      }
    }
  } finally {
    // A `for await` loop does not call `return()` after an error, so the other sources would stay open.
    for (const source of sources) source.return?.().catch(ignoreExpectedError);
  }
}
