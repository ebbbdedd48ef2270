/** Reads the state of Figure 2 from the student's object, and accepts the common ways of representing it. */

import { computeEditDistance } from '../../lib/nearest.ts';
import { isNatural, isObject, getValueAtPath } from '../../lib/validate.ts';
import { spell } from '../languages.ts';
import type { Entry, NodeState } from '../protocol.ts';
import { CodeErrorException, truncateAndSanitize, createConventionError, formatValue } from './code-error.ts';
import type { SourceLines } from './source-lines.ts';

export type StudentNode = Readonly<Record<string, unknown>>;

const REQUIRED_FIELDS = ['role', 'currentTerm', 'votedFor', 'log', 'commitIndex'];
const ROLES = ['follower', 'candidate', 'leader'] as const;
const LOG_ENTRIES_MAX = 10_000;

/**
 * Returns the text of a command, or null for a no-op. Students represent a no-op by a missing command or by a string
 * such as `'noop'`.
 */
export function readCommand(command: unknown): string | null {
  if (typeof command !== 'string') return null;
  // This fast path covers the lab's own commands, which are short.
  if (/^[a-z\d]{1,2}$/.test(command)) return command;
  return /^\W*(?:no[-_ ]?o?p\W*)?$/i.test(command.replaceAll('__', '')) ? null : truncateAndSanitize(command);
}

/**
 * Reads the state of a solution's nodes. The constructor inspects one node to infer how the solution indexes its log.
 */
export class StateReader {
  readonly #sources: SourceLines;
  /** The number of placeholder entries at the start of the log, which is 0 or 1. */
  readonly #placeholderCount: number;
  readonly #placeholderTerm: unknown;
  /**
   * Adding this offset to one of the student's log indexes gives the 1-based index of the paper. The offset is 1 if the
   * student's log is indexed from 0, which the lab recognizes by an initial commitIndex of -1.
   */
  readonly indexOffset: number;
  readonly #hasSnapshots: boolean;

  /** @param node an object that was constructed without saved state */
  constructor(node: StudentNode, sources: SourceLines, hasSnapshots: boolean) {
    this.#sources = sources;
    const missingField = REQUIRED_FIELDS.find((field) => !(field in node));
    if (missingField !== undefined) {
      throw createConventionError(
        `The node has no field ${missingField}, which the lab reads after every step.`,
        `Give the class a public field or a getter for each of ${REQUIRED_FIELDS.join(', ')}.`,
        sources.findLines(new RegExp(`#${missingField}\\b`))[0] ?? sources.findClass(),
      );
    }
    const { log, commitIndex } = node;
    this.#placeholderCount = Array.isArray(log) ? Math.min(log.length, 1) : 0;
    this.#placeholderTerm = Array.isArray(log) ? getValueAtPath(log[0], 'term') : undefined;
    this.indexOffset = commitIndex === -1 && this.#placeholderCount === 0 ? 1 : 0;
    this.#checkRoleSpellings();

    this.#hasSnapshots = hasSnapshots;
    const initialIndex = this.indexOffset === 0 ? 0 : -1;
    if (this.#hasSnapshots && node['snapshotIndex'] !== initialIndex) {
      const remedy = `A class with onSnapshot needs the public field snapshotIndex. Start it at ${initialIndex}.`;
      throw this.#createFieldError('snapshotIndex', node['snapshotIndex'], remedy);
    }
  }

  /** @param previousState the node's last state, whose unchanged log entries are reused */
  read(node: StudentNode, peers: readonly number[], previousState: NodeState | undefined, limitFactor = 1): NodeState {
    const { role, currentTerm, votedFor, log, commitIndex, matchIndex } = node;
    if (!isNatural(currentTerm)) {
      throw this.#createFieldError('currentTerm', currentTerm, 'Keep it a whole number, and start at 0.');
    }
    if (typeof commitIndex !== 'number' || !isNatural(commitIndex + 1)) {
      throw this.#createFieldError(
        'commitIndex',
        commitIndex,
        'Keep it a whole number. Start at 0, or at -1 if your first entry has index 0.',
      );
    }
    const vote = Number(votedFor ?? 0);
    if (!Number.isInteger(vote)) {
      throw this.#createFieldError('votedFor', votedFor, 'Keep it the id of a node, or null.');
    }

    const entriesMax = LOG_ENTRIES_MAX * limitFactor;
    const snapshot = this.#hasSnapshots ? this.#readSnapshot(node, entriesMax) : undefined;
    const state = {
      role: this.#readRole(role),
      currentTerm,
      // Ids start at 1, so 0 and -1 also mean that the node has not voted.
      votedFor: vote > 0 ? vote : null,
      log: this.#readLog(log, previousState?.log ?? [], entriesMax, snapshot !== undefined),
      commitIndex: this.#toCount(commitIndex),
    };
    if (snapshot !== undefined) Object.assign(state, { snapshot });
    const matchIndexByPeer = this.#readMatchIndex(matchIndex, peers, previousState?.matchIndex);
    return matchIndexByPeer === undefined ? state : Object.assign(state, { matchIndex: matchIndexByPeer });
  }

  #readSnapshot({ snapshotIndex, snapshotTerm, log }: StudentNode, entriesMax: number): NodeState['snapshot'] {
    const index = typeof snapshotIndex === 'number' ? snapshotIndex + this.indexOffset : undefined;
    if (!isNatural(index) || index > entriesMax) {
      const remedy = 'Keep it the index of the last entry that the snapshot covers.';
      throw this.#createFieldError('snapshotIndex', snapshotIndex, remedy);
    }
    if (index === 0) return undefined;

    const placeholder: unknown = this.#placeholderCount > 0 && Array.isArray(log) ? log[0] : undefined;
    const term = snapshotTerm ?? getValueAtPath(placeholder, 'term');
    return isNatural(term) ? { index, term } : { index };
  }

  #readRole(role: unknown): NodeState['role'] {
    if (role === 'follower' || role === 'candidate' || role === 'leader') return role;
    const name = typeof role === 'string' ? role.toLowerCase() : '';
    // A pre-candidate has neither raised its term nor voted (dissertation, section 9.6), so to the lab it is a
    // follower.
    const knownRole =
      ROLES.find((each) => each === name) ?? (/^pre[-_ ]?(?:cand|vot|elect)/.test(name) ? 'follower' : undefined);
    if (knownRole !== undefined) return knownRole;
    const remedy = "Use the strings 'follower', 'candidate' and 'leader'. An enum needs them as its values.";
    const pattern = /^[\w -]+$/.test(name) ? new RegExp(`['"\`]${name}['"\`]`, 'i') : /\benum\b/;
    throw this.#createFieldError('role', role, remedy, pattern);
  }

  /**
   * Rejects source code that spells a role in two ways. With two spellings, a comparison fails silently, which would
   * look like a bug in the Raft logic.
   */
  #checkRoleSpellings(): void {
    const roleUsagePattern = /(?<!#)\brole\s*[!=]{1,3}\s*['"](\w+)['"]/g;
    const spellings = new Map<string, string>();
    for (const location of this.#sources.findLines(/\brole\b/)) {
      for (const [, spelling = ''] of location.source.replace(/(?:\/\/|# ).*/, '').matchAll(roleUsagePattern)) {
        const role = ROLES.find((each) => computeEditDistance(spelling.toLowerCase(), each) <= 1);
        if (role === undefined) continue;
        const expected = spellings.get(role) ?? (spelling.toLowerCase() === role ? spelling : role);
        spellings.set(role, expected);
        if (spelling !== expected) {
          throw createConventionError(
            `The role '${expected}' is spelled '${spelling}' here.`,
            `Write '${role}' everywhere.`,
            location,
          );
        }
      }
    }
  }

  #readLog(log: unknown, previousLog: readonly Entry[], entriesMax: number, hasSnapshot: boolean): readonly Entry[] {
    const remedy = 'Keep the log an array of { term, command } without gaps.';
    if (!Array.isArray(log)) throw this.#createFieldError('log', log, remedy);
    if (log.length > entriesMax) {
      const message = `The log has grown to more than ${entriesMax} entries.`;
      throw new CodeErrorException({
        kind: 'limit',
        message,
        remedy: 'Look for entries that are appended again and again.',
      });
    }
    // After a snapshot, the placeholder stands for the last entry that the snapshot covers, and has its term.
    const hasPlaceholder = log.length > 0 && (hasSnapshot || log[0]?.term === this.#placeholderTerm);
    if (this.#placeholderCount > 0 && !hasPlaceholder) {
      throw this.#createFieldError('log', log, 'Keep the placeholder at index 0 when you truncate or restore the log.');
    }

    // Some solutions start with an empty array and store their first entry at index 1, which leaves a hole at index 0.
    const firstIndex = 0 in log ? this.#placeholderCount : 1;
    // An unchanged log is returned as the same array, so a copy is made only from the first difference on.
    let entries: Entry[] | undefined;
    for (let i = firstIndex; i < log.length; i++) {
      const entry: unknown = log[i];
      if (!isObject(entry) || !isNatural(entry['term'])) throw this.#createFieldError(`log[${i}]`, entry, remedy);
      const oldEntry = previousLog[i - firstIndex];
      const command =
        oldEntry && oldEntry.command === entry['command'] ? oldEntry.command : readCommand(entry['command']);
      if (entries === undefined && oldEntry?.term === entry['term'] && oldEntry.command === command) continue;
      entries ??= previousLog.slice(0, i - firstIndex);
      entries.push({ term: entry['term'], command });
    }

    const length = Math.max(0, log.length - firstIndex);
    return entries ?? (length === previousLog.length ? previousLog : previousLog.slice(0, length));
  }

  /**
   * Reads `matchIndex` if it is clearly indexed by the ids of the peers. Otherwise returns undefined, because a wrong
   * guess about its layout would cause a false violation.
   */
  #readMatchIndex(
    matchIndex: unknown,
    peers: readonly number[],
    previous: NodeState['matchIndex'],
  ): NodeState['matchIndex'] {
    if (!isObject(matchIndex) && !Array.isArray(matchIndex)) return undefined;
    // An entry for 0 but none for the highest id means that the student indexes by position instead of by id.
    if (getItem(matchIndex, 0) !== undefined && getItem(matchIndex, peers.length + 1) === undefined) return undefined;

    // Few events change `matchIndex`, so an unchanged one is not copied again.
    let isUnchanged = true;
    for (const peer of peers) {
      const match = getItem(matchIndex, peer);
      if (!Number.isInteger(match)) return undefined;
      isUnchanged &&= previous?.[peer] === this.#toCount(match);
    }
    if (isUnchanged) return previous;

    const matchIndexByPeer: Record<number, number> = {};
    for (const peer of peers) matchIndexByPeer[peer] = this.#toCount(getItem(matchIndex, peer));
    return matchIndexByPeer;
  }

  /** Returns the number of entries up to one of the student's indexes. */
  #toCount(index: unknown): number {
    return Math.max(0, Number(index) + this.indexOffset);
  }

  /**
   * Creates the error for an invalid field. The lab sees a wrong value only after the step, so it does not know which
   * line assigned the value. The error names a source line if exactly one line matches `pattern`. For `role`, it names
   * the first matching line.
   */
  #createFieldError(
    field: string,
    value: unknown,
    remedy: string,
    pattern = new RegExp(`\\b${spell(field.replace(/\W.*/, ''), this.#sources.language)}\\b`),
  ): CodeErrorException {
    const lines = this.#sources.findLines(pattern);
    return createConventionError(
      `${field} is ${formatValue(value)}.`,
      remedy,
      lines.length === 1 || field === 'role' ? lines[0] : undefined,
    );
  }
}

/** Reads from a Map, an array or an object. This runs after every event, and `Reflect.get` would be much slower. */
function getItem(items: Readonly<Record<number, unknown>>, id: number): unknown {
  return items instanceof Map ? items.get(id) : items[id];
}

/**
 * Rejects a new entry that stores its command in a field other than `command`. The lab would read such an entry as a
 * no-op, and the command would seem to be lost.
 */
export function checkCommandField(log: unknown, command: string): void {
  const entry: unknown = Array.isArray(log) ? log.at(-1) : undefined;
  const lacksCommandField = isObject(entry) && typeof entry['command'] !== 'string';
  if (lacksCommandField && JSON.stringify(entry).includes(`:${JSON.stringify(command)}`)) {
    throw createConventionError(
      `The new log entry is ${formatValue(entry)}.`,
      'Store an entry as { term, command }, with the command as onCommand got it.',
    );
  }
}
