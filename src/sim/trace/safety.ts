/**
 * Checks the five safety properties of Figure 3 of the Raft paper on each frame of a trace. The trace may come from any
 * Raft implementation.
 */

import type { Frame, LogEntry, SafetyProperty, ServerState, Violation } from './trace.ts';

/**
 * The checker remembers at most this many committed entries, applied entries and leaders. Older ones are no longer
 * checked.
 */
const TRACKED_ITEMS_MAX = 20_000;

/** An entry, with the first server that committed or applied it, and that server's term at the time. */
interface ObservedEntry {
  readonly entry: LogEntry;
  readonly server: number;
  readonly term: number;
}

type Finding = Pick<Violation, 'property' | 'servers' | 'entry' | 'text'>;

/** Checks a run frame by frame. A server whose state is the same object as in the previous frame is skipped. */
export class SafetyChecker {
  readonly #previousStates: Map<number, ServerState> = new Map();
  readonly #leadersByTerm: Map<number, number> = new Map();
  /** The maps of committed and applied entries are keyed by log index. */
  readonly #committedEntries: Map<number, ObservedEntry> = new Map();
  readonly #appliedEntries: Map<number, ObservedEntry> = new Map();

  /**
   * Checks the next frame, and returns the violations that it reveals. The violations of each server are in the order
   * of Figure 3.
   */
  check({ servers }: Frame, frameIndex: number): readonly Violation[] {
    const findings: (Finding | undefined)[] = [];
    for (const server of servers) {
      const previous = this.#previousStates.get(server.id);
      if (server === previous) continue;
      this.#previousStates.set(server.id, server);

      const isStillLeader = isLeader(server) && isLeader(previous) && previous?.currentTerm === server.currentTerm;
      const hasNewLog = server.log !== previous?.log;
      if (isLeader(server) && !isStillLeader) findings.push(this.#checkElection(server));
      if (isStillLeader && hasNewLog) findings.push(checkAppendOnly(previous, server));
      if (hasNewLog) findings.push(...servers.map((other) => checkLogMatching(server, other)));
      if (isLeader(server) && !isStillLeader) findings.push(checkCompleteness(server, this.#committedEntries.values()));
      if (server.status === 'crashed') continue;

      // commitIndex and lastApplied are volatile, so a server that has restarted is checked from the start of its log.
      const previousIfUp = previous?.status === 'crashed' ? undefined : previous;
      const newlyCommitted = this.#recordNewlyCommitted(server, previousIfUp?.commitIndex ?? 0);
      findings.push(...servers.filter(isLeader).map((leader) => checkCompleteness(leader, newlyCommitted, server.id)));
      findings.push(this.#checkApplied(server, previousIfUp?.lastApplied ?? 0));
    }

    return findings.flatMap((finding) => (finding === undefined ? [] : [{ ...finding, frameIndex, requests: [] }]));
  }

  /** Election Safety: at most one leader can be elected in a given term (§5.2). */
  #checkElection({ id, currentTerm }: ServerState): Finding | undefined {
    const firstLeader = setIfAbsent(this.#leadersByTerm, currentTerm, id);
    if (firstLeader === id) return undefined;
    const text = `n${firstLeader} and n${id} were both elected leader in term ${currentTerm}.`;
    return { property: 'Election Safety', servers: [id, firstLeader], entry: undefined, text };
  }

  /** Returns the entries that this server is the first to commit, or that conflict with what was committed first. */
  #recordNewlyCommitted(server: ServerState, afterIndex: number): readonly ObservedEntry[] {
    return listObservedEntries(server, afterIndex, server.commitIndex).filter((observedEntry) => {
      const first = setIfAbsent(this.#committedEntries, observedEntry.entry.index, observedEntry);
      return first === observedEntry || !isSameEntry(first.entry, observedEntry.entry);
    });
  }

  /**
   * State Machine Safety: if a server has applied an entry at an index, no other server ever applies a different one
   * there (§5.4.3).
   */
  #checkApplied(server: ServerState, afterIndex: number): Finding | undefined {
    let finding: Finding | undefined;
    for (const observedEntry of listObservedEntries(server, afterIndex, server.lastApplied)) {
      const { entry } = observedEntry;
      const firstApplied = setIfAbsent(this.#appliedEntries, entry.index, observedEntry);
      if (isSameEntry(firstApplied.entry, entry)) continue;
      const earlierText = `n${firstApplied.server} had applied ${describeEntry(firstApplied.entry)}`;
      const text = `n${server.id} applied ${describeEntry(entry)} at index ${entry.index}, where ${earlierText}.`;
      finding ??= createFinding('State Machine Safety', [server.id, firstApplied.server], firstApplied.entry, text);
    }
    return finding;
  }
}

/** Leader Append-Only: a leader never overwrites or deletes entries in its log (§5.3). */
function checkAppendOnly(previous: ServerState, leader: ServerState): Finding | undefined {
  const entry = previous.log.find((each) => !hasEntry(leader, each));
  if (entry === undefined) return undefined;
  const text = `n${leader.id} removed ${describeEntry(entry)} at index ${entry.index} from its log while it was the leader.`;
  return createFinding('Leader Append-Only', [leader.id], entry, text);
}

/**
 * Log Matching: if two logs contain an entry with the same index and term, they are identical up to that index (§5.3).
 */
function checkLogMatching(server: ServerState, other: ServerState): Finding | undefined {
  if (other === server) return undefined;
  const lastSharedEntry = server.log.findLast(({ index, term }) => findTerm(other, index) === term);
  if (lastSharedEntry === undefined) return undefined;
  const entry = server.log.find((each) => each.index <= lastSharedEntry.index && !hasEntry(other, each));
  if (entry === undefined) return undefined;
  const sharedText = `an entry of term ${lastSharedEntry.term} at index ${lastSharedEntry.index}`;
  const text = `n${server.id} and n${other.id} both have ${sharedText}, but their logs differ at index ${entry.index}.`;
  return createFinding('Log Matching', [server.id, other.id], entry, text);
}

/**
 * Leader Completeness: an entry that is committed in a given term is in the logs of the leaders of all higher terms
 * (§5.4).
 *
 * @param changedServerId the server whose change of state is being checked. It is listed first in the violation.
 */
function checkCompleteness(
  leader: ServerState,
  committedEntries: Iterable<ObservedEntry>,
  changedServerId = leader.id,
): Finding | undefined {
  for (const { entry, server, term } of committedEntries) {
    if (term >= leader.currentTerm || hasEntry(leader, entry)) continue;
    const entryText = `${describeEntry(entry)} at index ${entry.index}, which n${server} committed in term ${term}`;
    const text = `n${leader.id} is the leader of term ${leader.currentTerm} without ${entryText}.`;
    return createFinding('Leader Completeness', [changedServerId, leader.id, server], entry, text);
  }
  return undefined;
}

/**
 * Returns the entry at an index, or undefined if the index is past the end of the log or is covered by the snapshot.
 */
export function findEntry({ log }: ServerState, index: number): LogEntry | undefined {
  return log[index - (log[0]?.index ?? 0)];
}

/**
 * Returns the term at an index. The term is also known for the last index of the snapshot, and is 0 at index 0 if there
 * is no snapshot.
 */
export function findTerm(server: ServerState, index: number): number | undefined {
  const { lastIncludedIndex = 0, lastIncludedTerm = 0 } = server.snapshot ?? {};
  return index === lastIncludedIndex ? lastIncludedTerm : findEntry(server, index)?.term;
}

/** Whether two entries at one index are the same. */
export function isSameEntry(one: LogEntry, other: LogEntry | undefined): boolean {
  return one.term === other?.term && one.command === other.command;
}

/**
 * Whether a server has an entry. A snapshot is assumed to contain every entry that it replaces. The term is compared
 * only for the snapshot's last entry, because the snapshot records no other terms.
 */
function hasEntry(server: ServerState, entry: LogEntry): boolean {
  const { lastIncludedIndex = 0, lastIncludedTerm = 0 } = server.snapshot ?? {};
  if (entry.index > lastIncludedIndex) return isSameEntry(entry, findEntry(server, entry.index));
  return entry.index < lastIncludedIndex || entry.term === lastIncludedTerm;
}

function listObservedEntries(
  { id, log, currentTerm }: ServerState,
  afterIndex: number,
  upToIndex: number,
): readonly ObservedEntry[] {
  const baseIndex = (log[0]?.index ?? 1) - 1;
  const entries = log.slice(Math.max(0, afterIndex - baseIndex), Math.max(0, upToIndex - baseIndex));
  return entries.map((entry) => ({ entry, server: id, term: currentTerm }));
}

/**
 * Stores a value if the key is absent, and returns the key's current value. If the map is full, its oldest key is
 * evicted.
 */
function setIfAbsent<T>(map: Map<number, T>, key: number, value: T): T {
  const existingValue = map.get(key);
  if (existingValue !== undefined) return existingValue;
  map.set(key, value);
  if (map.size > TRACKED_ITEMS_MAX) map.delete(map.keys().next().value ?? key);
  return value;
}

function isLeader(server: ServerState | undefined): boolean {
  return server?.role === 'leader' && server.status !== 'crashed';
}

function createFinding(property: SafetyProperty, servers: readonly number[], entry: LogEntry, text: string): Finding {
  return { property, servers: [...new Set(servers)], entry, text };
}

function describeEntry({ command, term }: LogEntry): string {
  return `${command} of term ${term}`;
}
