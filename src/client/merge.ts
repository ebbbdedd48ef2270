/** Helpers that merge asynchronous iterators, and cancel an iterator that is waiting. */
import { at } from '../lib/assert.ts';
import { rethrow } from './rethrow.ts';

/** Merges sources that are each sorted by `keyOf`, and keeps that order. */
export async function* mergeSorted<T>(
  sources: readonly AsyncIterator<T>[],
  keyOf: (item: T) => string,
): AsyncGenerator<T, void> {
  const heads: { readonly item: T; readonly from: AsyncIterator<T> }[] = [];
  const pull = async (from: AsyncIterator<T>): Promise<void> => {
    const next = await from.next();
    if (next.done !== true) heads.push({ item: next.value, from });
  };
  await Promise.all(sources.map(pull));
  while (heads.length > 0) {
    heads.sort((a, b) => (keyOf(a.item) < keyOf(b.item) ? -1 : 1));
    const { item, from } = at(heads.splice(0, 1), 0);
    yield item;
    await pull(from);
  }
}

/** Merges sources in order of arrival. Ends when all sources have ended; ending it early ends them too. */
export function mergeByArrival<T>(
  begun: Promise<readonly AsyncIterator<T>[]>,
  isWanted: (item: T) => boolean,
): AsyncIterableIterator<T> {
  // A failure is not lost here, because the iteration throws it.
  begun.catch(() => undefined);
  return addCleanup(interleave(begun, isWanted), async () => {
    await Promise.all((await begun).map(async (source) => source.return?.()));
  });
}

/**
 * Wraps a generator so that `end` is called as soon as the consumer stops. The generator itself cannot react to that while it
 * waits for its next item.
 */
export function addCleanup<T>(
  items: AsyncGenerator<T, void>,
  end: () => Promise<void> | void,
): AsyncIterableIterator<T> {
  return {
    next: () => items.next(),
    return: async () => {
      await end();
      return items.return();
    },
    [Symbol.asyncIterator]() {
      return this;
    },
  };
}

async function* interleave<T>(
  begun: Promise<readonly AsyncIterator<T>[]>,
  isWanted: (item: T) => boolean,
): AsyncGenerator<T, void> {
  const arrived: { readonly next: Promise<IteratorResult<T, unknown>>; readonly from: AsyncIterator<T> }[] =
    [];
  let wake: (() => void) | undefined;
  const pull = (from: AsyncIterator<T>): void => {
    const next = from.next();
    const arrive = (): void => {
      arrived.push({ next, from });
      wake?.();
    };
    next.then(arrive, arrive);
  };
  const sources = await begun.catch(rethrow);
  for (const source of sources) pull(source);
  for (let open = sources.length; open > 0;) {
    if (arrived.length === 0) await new Promise<void>((resolve) => (wake = resolve));
    const { next, from } = at(arrived.splice(0, 1), 0);
    const result = await next.catch(rethrow);
    if (result.done === true) open -= 1;
    else {
      if (isWanted(result.value)) yield result.value;
      pull(from);
    }
  }
}
