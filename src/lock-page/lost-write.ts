/** Finds a lost write: another program has overwritten it after reading an older value. Pure. */
import { singleKeyOf } from '../lib/key-range.ts';
import type { Operation, TxnStep } from '../kv/operation.ts';
import { operationIn } from '../net/request-kinds.ts';
import { type LoggedEvent, foundIn, isLook, isRefused, shown } from '../sim/harness/event-log.ts';

/** A read or a write of a program, with its position in the log. */
export interface Access {
  readonly who: string;
  readonly key: string;
  /** Shortened for display; undefined for a deletion. */
  readonly value: string | undefined;
  /** The log index of a write; for a read, of the last entry that it has seen. */
  readonly index: number;
  /** Its index in the log of events. */
  readonly at: number;
  readonly kind: 'read' | 'write';
  /** The write had a condition on the key: nothing can get lost. */
  readonly isChecked: boolean;
  /** A read of a script: the program does not see it. */
  readonly isOfScript: boolean;
  /** The key expires, as locks do. */
  readonly isLeased: boolean;
}

export interface LostWrite {
  readonly lost: Access;
  /** The earlier read of the other program, whose `write` overwrites `lost`. */
  readonly read: Access;
  readonly write: Access;
}

/** All reads and writes of programs. */
export function accessesIn(entries: readonly LoggedEvent[]): readonly Access[] {
  return entries.flatMap(accessesOf);
}

/**
 * The first lost write in log order. Prefers a protected key to the lock's own key, where a lost write explains less.
 */
export function lostWriteIn(all: readonly Access[]): LostWrite | undefined {
  const writes = writesIn(all).toSorted((a, b) => a.index - b.index);
  const lost = writes.flatMap((write) => lostBy(write, writes, all) ?? []);
  const locks = new Set([...locksIn(all).map(({ key }) => key), ...framesIn(writes)]);
  return lost.find(({ write }) => !locks.has(write.key)) ?? lost[0];
}

/** The write that this one has overwritten unseen. A checked write does that only when its program had read an older value. */
function lostBy(write: Access, writes: readonly Access[], all: readonly Access[]): LostWrite | undefined {
  const before = all.findLast(
    (each) => each.at < write.at && isAlike(each, write) && (write.isChecked || !each.isOfScript),
  );
  if (before?.kind !== 'read') return undefined;
  const lost = writes.findLast(
    ({ who, key, index }) =>
      who !== write.who && key === write.key && index > before.index && index < write.index,
  );
  // The key of a lock may have expired before.
  const isKnown = write.isChecked && (lost?.value === before.value || lost?.isLeased === true);
  // Overwriting a deletion does no harm.
  return lost?.value === undefined || isKnown ? undefined : { lost, read: before, write };
}

/** Keys that a program writes first and last, around others: locks that programs build themselves. */
function framesIn(writes: readonly Access[]): readonly string[] {
  return [...new Set(writes.map(({ who }) => who))].flatMap((name) => {
    const own = writes.filter(({ who }) => who === name).map(({ key }) => key);
    const [first = ''] = own;
    return own.at(-1) === first && own.some((key) => key !== first) ? [first] : [];
  });
}

/** Keys whose writes could have got lost: a program has read and later written them. Locks are left out: they expire or are deleted. */
export function watchedKeys(all: readonly Access[]): readonly string[] {
  const locks = new Set(locksIn(all).map(({ key }) => key));
  const isWatched = (write: Access): boolean =>
    write.isChecked ||
    all.some(
      (each) => each.kind === 'read' && !each.isOfScript && each.at < write.at && isAlike(each, write),
    );
  const keys = writesIn(all).flatMap((write) => (isWatched(write) ? write.key : []));
  return [...new Set(keys)].filter((key) => !locks.has(key));
}

/** Whether a program has written anything. */
export function hasWritten(entries: readonly LoggedEvent[], name: string): boolean {
  return entries.some(
    (entry) => entry.who === name && accessesOf(entry, 0).some(({ kind }) => kind === 'write'),
  );
}

/** The number of writes to the most written key, apart from locks. */
export function mostWritten(entries: readonly LoggedEvent[]): number {
  const counts = new Map<string, number>();
  for (const { key, value, isLeased } of writesIn(accessesIn(entries)))
    if (value !== undefined && !isLeased) counts.set(key, (counts.get(key) ?? 0) + 1);
  return Math.max(0, ...counts.values());
}

/** Keys that were written without a condition: such a write can get lost. */
export function uncheckedKeys(all: readonly Access[]): readonly string[] {
  return [...new Set(writesIn(all).flatMap(({ key, isChecked }) => (isChecked ? [] : key)))];
}

/** Keys whose conditions did not hold, since another program had written first. */
export function refusedKeys(entries: readonly LoggedEvent[]): readonly string[] {
  return entries.flatMap(({ what }) => {
    if (what.kind !== 'step' || what.request === undefined || what.reply?.kind !== 'done') return [];
    const operation = isRefused(what.reply.result) ? operationIn(what.request)?.operation : undefined;
    if (operation?.kind === 'put') return [shown(operation.key)];
    return operation?.kind === 'txn'
      ? operation.compares.flatMap(({ range }) => singleKeyOf(range) ?? []).map(shown)
      : [];
  });
}

/** A key that serves as a lock: it is freed, or expires. */
export interface LockKey {
  readonly key: string;
  /** At times it had no time to live. */
  readonly isEndless: boolean;
  /** A program has deleted it. */
  readonly isFreed: boolean;
}

/** The locks that programs have used. */
export function locksIn(all: readonly Access[]): readonly LockKey[] {
  const writes = writesIn(all);
  const keys = new Set(
    writes.flatMap(({ key, value, isLeased }) => (value === undefined || isLeased ? key : [])),
  );
  const isEndless = (lock: string): boolean =>
    writes.some(({ key, value, isLeased }) => key === lock && value !== undefined && !isLeased);
  const isFreed = (lock: string): boolean =>
    writes.some(({ key, value }) => key === lock && value === undefined);
  return Array.from(keys, (key) => ({ key, isEndless: isEndless(key), isFreed: isFreed(key) }));
}

function writesIn(all: readonly Access[]): readonly Access[] {
  return all.filter(({ kind }) => kind === 'write');
}

function isAlike(one: Access, other: Access): boolean {
  return one.who === other.who && one.key === other.key;
}

function accessesOf({ who, what }: LoggedEvent, at: number): readonly Access[] {
  if (what.kind !== 'step' || what.request === undefined) return [];
  const { request, reply } = what;
  if (reply?.kind === 'read' && request.kind === 'query') {
    const { query } = request;
    const key =
      query.kind === 'row'
        ? query.key
        : query.kind === 'range' || query.kind === 'page'
          ? singleKeyOf(query.range)
          : undefined;
    if (key === undefined || key === '' || isLook(query)) return [];
    const access = { who, key: shown(key), value: foundIn(reply.result), index: reply.index, at } as const;
    const isOfScript = query.kind === 'range' && query.limit === 1;
    return [{ ...access, kind: 'read', isOfScript, isChecked: false, isLeased: false }];
  }
  const operation = operationIn(request)?.operation;
  if (operation === undefined || reply?.kind !== 'done' || isRefused(reply.result)) return [];
  // Nothing was there to delete.
  if (reply.result.kind === 'deleteRange' && reply.result.deleted === 0) return [];
  return writesOf(operation, new Set()).map((write) => ({
    ...write,
    who,
    index: reply.index,
    at,
    kind: 'write',
    isOfScript: false,
  }));
}

type Write = Pick<Access, 'key' | 'value' | 'isChecked' | 'isLeased'>;

/** @param compared keys on which the operation depends */
function writesOf(step: Operation | TxnStep, compared: ReadonlySet<string>): readonly Write[] {
  if (step.kind === 'txn') {
    const keys = step.compares.flatMap(({ range }) => singleKeyOf(range) ?? []);
    return step.success.flatMap((each) => writesOf(each, new Set([...compared, ...keys])));
  }
  const key =
    step.kind === 'put' ? step.key : step.kind === 'deleteRange' ? singleKeyOf(step.range) : undefined;
  // A renewed lease does not change the value.
  if (key === undefined || (step.kind === 'put' && step.ignoreValue)) return [];
  if (step.kind !== 'put')
    return [{ key: shown(key), value: undefined, isChecked: compared.has(key), isLeased: false }];
  const { value, onlyIf, lease } = step;
  const isChecked = compared.has(key) || onlyIf !== undefined;
  return [{ key: shown(key), value: shown(value), isChecked, isLeased: lease !== 0n }];
}
