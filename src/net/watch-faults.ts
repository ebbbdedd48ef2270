/** Faults that a test injects between the watches of a node and their clients, in every protocol. */
import { ENDED_WATCH, type NodeService, type Watch, type WatchEvent, createErrorReply } from './protocol.ts';

const DISCONNECTED = createErrorReply('unavailable', 'The test has disconnected all watches');

export type WatchFault = 'disconnect' | 'hold' | 'release';

interface OpenWatch {
  source: Watch;
  readonly onEvent: (event: WatchEvent) => void;
  /** The last revision that the client had when the watch was held; undefined while it is not held. */
  heldAfter: number | undefined;
  /** The event that waits for the release. The node sends no further one until the client has taken it. */
  heldEvent: WatchEvent | undefined;
}

export class WatchFaults {
  readonly #openWatches: Set<OpenWatch> = new Set();
  #isHolding = false;

  /** Returns a service whose watches are subject to the faults. `submit` replaces that of the service. */
  wrap(service: NodeService, submit: NodeService['submit'] = service.submit.bind(service)): NodeService {
    const isHolding = (): boolean => this.#isHolding;
    return {
      get facts() {
        return service.facts;
      },
      get metrics() {
        return service.metrics;
      },
      get areWatchesHeld() {
        return isHolding();
      },
      tests: service.tests,
      backup: service.backup?.bind(service),
      submit,
      watch: (request, options, onEvent) =>
        options.isInternal === true
          ? service.watch(request, options, onEvent)
          : this.#watch(request.after, onEvent, (listener) => service.watch(request, options, listener)),
    };
  }

  /**
   * `disconnect` ends all watches with `unavailable`, after which clients resume them. `hold` withholds changes from all watches,
   * including those opened later, until `release`. A held watch is like one that has fallen behind in etcd: if the revision that
   * it needs next is below `compactedRevision` at the release, it ends with the compaction error.
   */
  inject(fault: WatchFault, compactedRevision: number): void {
    if (fault !== 'disconnect') this.#isHolding = fault === 'hold';
    // A listener may open or cancel watches.
    for (const watch of Array.from(this.#openWatches)) {
      if (fault === 'disconnect') this.#deliver(watch, DISCONNECTED);
      else if (fault === 'hold') watch.heldAfter ??= watch.source.revision;
      else this.#release(watch, compactedRevision);
    }
  }

  #watch(
    after: number | undefined,
    onEvent: OpenWatch['onEvent'],
    open: (listener: OpenWatch['onEvent']) => Watch,
  ): Watch {
    const heldAfter = this.#isHolding ? after : undefined;
    const watch: OpenWatch = { source: ENDED_WATCH, onEvent, heldAfter, heldEvent: undefined };
    this.#openWatches.add(watch);
    watch.source = open((event) => {
      if (this.#isHolding && event.kind === 'begun') watch.heldAfter = after ?? event.revision;
      if (this.#isHolding && (event.kind === 'changes' || event.kind === 'refused')) watch.heldEvent = event;
      else this.#deliver(watch, event);
    });
    return {
      get revision() {
        return watch.heldAfter ?? watch.source.revision;
      },
      more: (from) => watch.source.more(from),
      cancel: () => this.#cancel(watch),
    };
  }

  #release(watch: OpenWatch, compactedRevision: number): void {
    const { heldAfter = Infinity, heldEvent, source } = watch;
    watch.heldAfter = undefined;
    watch.heldEvent = undefined;
    // The node would still serve recent changes from memory, so whether the watch fails would depend on their size.
    if (heldAfter + 1 < compactedRevision) {
      const revision = Math.max(source.revision, compactedRevision);
      this.#deliver(watch, { kind: 'refused', reason: 'compacted', revision, compactedRevision });
    } else if (heldEvent !== undefined) this.#deliver(watch, heldEvent);
  }

  #deliver(watch: OpenWatch, event: WatchEvent): void {
    if (!this.#openWatches.has(watch)) return;
    if (event.kind === 'error' || event.kind === 'refused') this.#cancel(watch);
    watch.onEvent(event);
  }

  #cancel(watch: OpenWatch): void {
    this.#openWatches.delete(watch);
    watch.source.cancel();
  }
}
