/**
 * The watches of a witness, which has no state and therefore reads changes from the leader. Its own log shows when there are new
 * ones. After each batch of entries, one query finds the watches that have new changes. Only those watches then fetch their
 * changes.
 */
import type { Changes, HistoryPosition, OperationRefusal } from '../kv/operation.ts';
import type { StateMachine } from '../kv/state-machine.ts';
import { EVERYTHING } from '../lib/key-range.ts';
import {
  ENDED_WATCH,
  type ErrorReply,
  type ReadRequest,
  type Reply,
  type Watch,
  type WatchEvent,
  type WatchRequest,
  failed,
} from '../net/protocol.ts';
import { NEWEST } from './requests.ts';
import { type OpenWatch, WatchSet, sendChanges } from './watch-set.ts';

const WATCHES_MAX = 10_000;
/**
 * After this many revisions an idle watch gets a progress notification, so that its client can resume after a lost connection.
 */
const UNSENT_REVISIONS_MAX = 1000;
const UNEXPECTED = failed('unavailable', 'The leader sent an unexpected reply to a request for changes');

interface RelayOptions {
  readonly machine: Pick<StateMachine, 'applied'>;
  /** Sends a request to the leader. */
  readonly submit: (request: ReadRequest, done: (reply: Reply) => void) => void;
  /** Why the leader cannot be queried; undefined if it can. */
  readonly obstacle: () => ErrorReply | undefined;
}

interface RelayedWatch extends OpenWatch {
  /** All changes before it were sent. */
  position: HistoryPosition;
  /** Whether there may be changes for it after its position. */
  isDue: boolean;
  isReading: boolean;
}

/** The open watches of a witness. */
export class RelayedWatches {
  readonly #options: RelayOptions;
  readonly #open: WatchSet<RelayedWatch>;
  /** All changes before this position were matched with the watches; undefined while there is no watch. */
  #seen: HistoryPosition | undefined;
  /** The applied index at the last query. */
  #queriedAt = 0;
  #isQuerying = false;
  /** The last revision that was sent to idle watches. */
  #sentRevision = 0;

  constructor(options: RelayOptions) {
    this.#options = options;
    this.#open = new WatchSet({ countMax: WATCHES_MAX, obstacle: options.obstacle });
  }

  /** When {@link advance} next has something to do without being woken. */
  get deadlineMs(): number {
    return this.#open.deadlineMs;
  }

  /** Whether any watch is open. */
  get isAwaited(): boolean {
    return !this.#open.isEmpty;
  }

  /** See `NodeService.watch`. */
  open(request: WatchRequest, onEvent: (event: WatchEvent) => void): Watch {
    const position = { after: request.after ?? 0, skip: request.skip ?? 0 };
    const watch: RelayedWatch = {
      request,
      onEvent,
      position,
      isDue: false,
      isReady: false,
      isReading: false,
    };
    if (!this.#open.add(watch)) return ENDED_WATCH;
    this.#options.submit(NEWEST, (reply) => {
      const why = reply.kind === 'error' ? reply : this.#options.obstacle();
      if (why !== undefined) this.#open.end(watch, why);
      else if (reply.kind === 'read') this.#begin(watch, reply.result.revision);
      else this.#open.end(watch, UNEXPECTED);
    });
    const revision = (): number => this.#revisionOf(watch);
    return {
      get revision() {
        return revision();
      },
      more: (from) => this.#more(watch, from),
      cancel: () => this.#open.cancel(watch),
    };
  }

  /** To be called after each turn: queries the changes if entries were applied since the last time. */
  advance(nowMs: number): void {
    this.#open.endIfUnserved(nowMs);
    if (this.#open.isEmpty) this.#seen = undefined;
    this.#queryIfBehind();
  }

  #queryIfBehind(): void {
    const { applied } = this.#options.machine;
    if (this.#seen === undefined || this.#isQuerying || applied === this.#queriedAt) return;
    this.#queriedAt = applied;
    this.#query(this.#seen);
  }

  #begin(watch: RelayedWatch, revision: number): void {
    if (!this.#open.has(watch)) return;
    if (this.#seen === undefined) {
      this.#seen = { after: revision };
      this.#sentRevision = revision;
    }
    if (watch.request.after === undefined) watch.position = { after: revision };
    watch.isDue = watch.position.after !== Math.max(revision, this.#newest);
    this.#open.begin(watch, revision);
    watch.isReady = true;
    this.#readOn(watch);
  }

  /** Queries the changes after a position until there are no more, and matches them with the watches. */
  #query(position: HistoryPosition): void {
    this.#isQuerying = true;
    this.#read({ range: EVERYTHING, prevKv: false, ...position }, (found) => {
      this.#isQuerying = false;
      if (this.#open.isEmpty) return;
      if (found.kind === 'error') return this.#open.endAll(found);
      const { revision } = found;
      // The history is compacted there: each watch gets the error when it reads.
      if (found.kind === 'refused') for (const watch of this.#open) this.#markDue(watch, position.after + 1);
      else
        for (const { key, modRevision } of found.changes)
          for (const watch of this.#open.at(key)) this.#markDue(watch, modRevision);
      const skip = found.kind === 'changes' ? (found.skip ?? 0) : 0;
      this.#seen = { after: revision, skip };
      this.#sendRevision(revision);
      if (revision !== position.after || skip !== (position.skip ?? 0)) this.#query(this.#seen);
      else this.#queryIfBehind();
    });
  }

  #sendRevision(revision: number): void {
    if (revision - this.#sentRevision < UNSENT_REVISIONS_MAX) return;
    this.#sentRevision = revision;
    for (const watch of this.#open) {
      if (watch.isDue || watch.isReading || !watch.isReady) continue;
      watch.position = { after: Math.max(revision, watch.position.after) };
      sendChanges(watch, { kind: 'changes', revision: watch.position.after, changes: [] });
    }
  }

  /** There is a change at `revision` for this watch, unless it has read it already. */
  #markDue(watch: RelayedWatch, revision: number): void {
    if (watch.isDue || revision <= watch.position.after) return;
    watch.position = { after: revision - 1 };
    watch.isDue = true;
    this.#readOn(watch);
  }

  #readOn(watch: RelayedWatch): void {
    if (!watch.isDue || !watch.isReady || watch.isReading || !this.#open.has(watch)) return;
    const { range, prevKv } = watch.request;
    watch.isReading = true;
    this.#read({ range, prevKv, ...watch.position }, (found) => {
      watch.isReading = false;
      if (!this.#open.has(watch)) return;
      if (found.kind !== 'changes') return this.#open.end(watch, found);
      const { revision, skip = 0, changes } = found;
      watch.position = { after: revision, skip };
      watch.isDue = skip > 0 || revision < this.#newest;
      if (changes.length > 0) sendChanges(watch, found);
      else this.#readOn(watch);
    });
  }

  #read(
    query: Omit<WatchRequest, 'after'> & HistoryPosition,
    done: (found: Changes | OperationRefusal | ErrorReply) => void,
  ): void {
    this.#options.submit({ kind: 'query', query: { kind: 'changes', ...query } }, (reply) => {
      const found = reply.kind === 'read' ? reply.result : reply;
      const isExpected = found.kind === 'changes' || found.kind === 'refused' || found.kind === 'error';
      done(isExpected ? found : UNEXPECTED);
    });
  }

  /** The newest revision of which any change was matched. */
  get #newest(): number {
    const { after = 0, skip = 0 } = this.#seen ?? {};
    return skip > 0 ? after + 1 : after;
  }

  #revisionOf({ position, isDue }: RelayedWatch): number {
    return isDue ? position.after : Math.max(position.after, this.#seen?.after ?? 0);
  }

  /** The listener is ready for more changes. */
  #more(watch: RelayedWatch, from?: HistoryPosition): void {
    if (watch.isReady) return;
    watch.isReady = true;
    if (from !== undefined) {
      watch.position = from;
      watch.isDue = true;
    }
    this.#readOn(watch);
  }

  /** See {@link WatchSet.close}. */
  close(why: ErrorReply): void {
    this.#open.close(why);
  }
}
