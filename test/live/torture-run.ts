/**
 * Repeatedly injects faults into a store while clients use it, until the time is up. There are two checks:
 *
 * 1. Some writers each use their own keys, and record the outcome of every write in a ledger. After every fault, the
 *    data of every node is compared with that ledger.
 * 2. Other clients share their keys, and their history is checked for linearizability.
 */

import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ClusterClient } from '../../src/client/api.ts';
import { at } from '../../src/lib/assert.ts';
import { getErrorMessage } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import { HistoryClients, readGroup } from './clients.ts';
import { HistoryChecker } from './history-checker.ts';
import { Ledger } from './ledger.ts';
import { type OutageReport, OutageTracker } from './outages.ts';
import { type OperationCounts, Recorder } from './recorder.ts';
import { type Percentiles, computePercentiles } from './report.ts';
import type { FaultCounts, TortureTarget } from './target.ts';
import { type TargetMode, createTarget } from './targets.ts';
import { Writers, checkLedger } from './writers.ts';

export interface TortureOptions {
  readonly mode: TargetMode;
  readonly nodes: number;
  readonly seconds: number;
  /** The run stops early after this many faults. 0 means no limit. */
  readonly cycles: number;
  /** The number of clients whose operations are recorded and checked. */
  readonly clients: number;
  readonly seed: number;
  readonly snapshotEntries: number;
  /**
   * The parent of the data directory. If this option is empty, a temporary directory is used, which is kept only after
   * a violation.
   */
  readonly dataDir: string;
  /** The path of the history file. If this option is empty, the file is created in the data directory. */
  readonly historyPath: string;
}

export interface TortureResult {
  readonly seconds: number;
  /** The number of faults that were injected and repaired. */
  readonly faultCycles: number;
  /** The number of injected faults of each kind. */
  readonly faultCounts: FaultCounts;
  /** The operations in the recorded history. */
  readonly operations: OperationCounts;
  /** How many of those operations were checked as part of a complete history. */
  readonly checkedOperations: number;
  /** The number of key groups on which the checker gave up. It should be 0. */
  readonly undecidedGroups: number;
  /** The number of acknowledged writes in the ledger. They were verified after each fault and at the end. */
  readonly ledgerWrites: number;
  /**
   * Descriptions of lost or duplicated writes, of reads that returned a stale or never written value, and of unexpected
   * exits. The list must be empty.
   */
  readonly violations: readonly string[];
  /** The time from the repair of a fault to the first acknowledged write of a new client. */
  readonly recoveryMs: Percentiles;
  readonly outages: OutageReport;
  /** The paths that were kept for inspection, because of a violation or on request. */
  readonly keptPaths: readonly string[];
}

/** Receives the output of a run in progress. */
export interface ProgressListener {
  /** Reports an event. */
  readonly log: (line: string) => void;
  /** Reports the current status, several times a second. */
  readonly showStatus: (line: string) => void;
}

const CLIENT_TIMEOUT_MS = 2000;
/**
 * The request timeouts that are assigned round-robin to the history clients. Short ones produce many unknown outcomes,
 * and long ones exercise failover.
 */
const HISTORY_TIMEOUTS_MS: readonly number[] = [200, 400, 800, 2000];
const CHECK_TIMEOUT_MS = 30_000;
const LEDGER_WRITER_COUNT = 2;
const FAULT_INTERVAL_MS_MAX = 600;
const STATUS_INTERVAL_MS = 250;
const VIOLATIONS_MAX = 100;
/** After a recovery that takes longer than this, the store's recent events are printed. */
const SLOW_RECOVERY_MS = 5000;
const EVENTS_MAX = 400;
/**
 * The delay between retiring a group of keys and reading it for the last time. Faults during this delay test that the
 * group's last writes are durable.
 */
const FINAL_READ_DELAY_MS = 10_000;

/**
 * Runs until the time is up or the first violation is found.
 *
 * @param signal ends the run early, with a partial result
 * @param createStore creates the store under test
 */
export async function torture(
  options: TortureOptions,
  listener: ProgressListener,
  signal: AbortSignal = new AbortController().signal,
  createStore: typeof createTarget = createTarget,
): Promise<TortureResult> {
  const isTemporary = options.dataDir === '';
  const parent = isTemporary ? tmpdir() : options.dataDir;
  mkdirSync(parent, { recursive: true });
  // The directory is always new, because the checks know nothing of what an earlier run wrote.
  const directory = mkdtempSync(join(parent, 'oxide-kv-torture-'));
  const historyPath = options.historyPath === '' ? join(directory, 'history.jsonl') : options.historyPath;
  const { nodes: nodeCount, seed, snapshotEntries } = options;
  const target = createStore(options.mode, { nodeCount, directory, seed, snapshotEntries });
  let shouldKeepDirectory = !isTemporary;
  try {
    await target.start();
    const tortureRun = new TortureRun({ options, target, historyPath, listener, signal });
    const result = await tortureRun.run();
    shouldKeepDirectory ||= result.violations.length > 0;
    const keptPaths = [
      ...(options.historyPath === '' && !shouldKeepDirectory ? [] : [historyPath]),
      ...(shouldKeepDirectory ? [directory] : []),
    ];
    return { ...result, keptPaths };
  } finally {
    await target.stop();
    if (!shouldKeepDirectory) rmSync(directory, { recursive: true, force: true });
  }
}

class TortureRun {
  readonly #options: TortureOptions;
  readonly #target: TortureTarget;
  readonly #listener: ProgressListener;
  readonly #signal: AbortSignal;
  readonly #recorder: Recorder;
  readonly #checker = new HistoryChecker();
  readonly #ledger = new Ledger();
  readonly #violations: string[] = [];
  readonly #recoveryTimesMs: number[] = [];
  readonly #startedMs: number = performance.now();
  readonly #outages: OutageTracker = new OutageTracker(this.#startedMs);
  #faultCycles = 0;
  #activity = 'starting';

  constructor(parts: {
    readonly options: TortureOptions;
    readonly target: TortureTarget;
    readonly historyPath: string;
    readonly listener: ProgressListener;
    readonly signal: AbortSignal;
  }) {
    this.#options = parts.options;
    this.#target = parts.target;
    this.#listener = parts.listener;
    this.#signal = parts.signal;
    this.#recorder = new Recorder(parts.historyPath);
  }

  async run(): Promise<Omit<TortureResult, 'keptPaths'>> {
    const statusTimer = setInterval(() => this.#listener.showStatus(this.#formatStatus()), STATUS_INTERVAL_MS);
    const onAcknowledged = (): void => this.#outages.recordWrite(performance.now());
    try {
      const seed = String(this.#options.seed);
      const clients = new HistoryClients({
        recorder: this.#recorder,
        clients: await this.#createClients(),
        seed,
        onAcknowledged,
      });
      const writers = new Writers({
        ledger: this.#ledger,
        clients: await Promise.all(
          Array.from({ length: LEDGER_WRITER_COUNT }, (_, i) => this.#target.createClient(CLIENT_TIMEOUT_MS, i)),
        ),
        seed,
        onAcknowledged,
      });
      await this.#injectFaultsUntilDone(writers);
      const outages = this.#outages.report(performance.now());
      this.#activity = 'final reads';
      await Promise.all([clients.stop(), writers.stop()]);
      this.#recordViolations(writers.violations);
      await this.#runStep('the final checks', () => this.#runFinalChecks());
      await this.#recorder.close();
      return this.#buildResult(outages);
    } finally {
      clearInterval(statusTimer);
    }
  }

  /** Half of the clients are pinned to one node, and the others fail over. */
  #createClients(): Promise<readonly ClusterClient[]> {
    const { clients: count, nodes } = this.#options;
    return Promise.all(
      Array.from({ length: count }, async (_, i) => {
        const timeoutMs = at(HISTORY_TIMEOUTS_MS, (i >> 1) % HISTORY_TIMEOUTS_MS.length);
        if (i % 2 === 0) return this.#target.createClient(timeoutMs, i);
        return this.#target.connectToNode((i >> 1) % nodes, timeoutMs);
      }),
    );
  }

  async #injectFaultsUntilDone(writers: Writers): Promise<void> {
    const { seconds, cycles, seed } = this.#options;
    const random = new Random(seed);
    while (!this.#shouldStop(seconds, cycles)) {
      this.#activity = 'between faults';
      await this.#pause(random.int(50, FAULT_INTERVAL_MS_MAX));
      await this.#runStep('a fault cycle', () => this.#runFaultCycle(random.fork(String(this.#faultCycles))));
      this.#recordViolations(writers.violations);
      if (this.#violations.length > 0) return;
    }
  }

  #shouldStop(seconds: number, cycles: number): boolean {
    if (this.#signal.aborted || (cycles > 0 && this.#faultCycles >= cycles)) return true;
    return performance.now() - this.#startedMs >= seconds * 1000;
  }

  async #runFaultCycle(random: Random): Promise<void> {
    this.#activity = 'injecting a fault';
    const faultStartMs = performance.now();
    const faultDescription = await this.#target.injectFault(random, (ms) => this.#pause(ms));
    const repairedMs = performance.now();
    this.#activity = `recovering from ${faultDescription}`;
    await this.#waitUntilWritable();
    const availableAtMs = performance.now();
    const recoveryMs = availableAtMs - repairedMs;
    this.#recoveryTimesMs.push(recoveryMs);
    this.#faultCycles += 1;
    this.#activity = 'reading';
    const violations = await this.#checkLedger();
    await this.#checkRetiredGroups(availableAtMs - FINAL_READ_DELAY_MS);
    const seconds = ((availableAtMs - this.#startedMs) / 1000).toFixed(1);
    this.#listener.log(
      `${seconds} s  ${faultDescription}; repaired after ${Math.round(repairedMs - faultStartMs)} ms, writable ${Math.round(recoveryMs)} ms later`,
    );
    this.#recordViolations(violations);
    if (recoveryMs > SLOW_RECOVERY_MS) this.#logRecentEvents();
  }

  /** Resolves once a write from a new client is acknowledged. */
  async #waitUntilWritable(): Promise<void> {
    const client = await this.#target.createClient(CHECK_TIMEOUT_MS);
    try {
      await client.set('alive', String(performance.now()));
    } finally {
      await client.close();
    }
  }

  /** Checks the store against the ledger, reading through each node. */
  async #checkLedger(): Promise<readonly string[]> {
    const results = await this.#readThroughEveryNode((reader) => checkLedger(reader, this.#ledger));
    return results.flat();
  }

  /**
   * Takes the groups that were retired before `untilMs`, reads their keys one last time, and checks their histories.
   */
  async #checkRetiredGroups(untilMs: number): Promise<void> {
    const groups = this.#recorder.takeCompleteGroups(untilMs);
    if (groups.length === 0) return;
    await this.#readThroughEveryNode(async (reader, node) => {
      // The final readers get negative process numbers, which cannot collide with those of the clients.
      for (const group of groups) await readGroup(this.#recorder, group, reader, -1 - node);
    });
    for (const group of groups) this.#recordViolations(this.#checker.check(group));
  }

  async #runFinalChecks(): Promise<void> {
    this.#recordViolations(await this.#checkLedger());
    const groups = this.#recorder.takeAllGroups();
    await this.#readThroughEveryNode(async (reader, node) => {
      for (const group of groups) await readGroup(this.#recorder, group, reader, -1 - node);
    });
    this.#activity = 'checking';
    for (const group of groups) this.#recordViolations(this.#checker.check(group));
    this.#recordViolations(this.#checker.checkDeferred(() => this.#signal.aborted));
  }

  async #readThroughEveryNode<T>(read: (reader: ClusterClient, node: number) => Promise<T>): Promise<readonly T[]> {
    const nodes = Array.from({ length: this.#options.nodes }, (_, node) => node);
    const readers = await Promise.all(nodes.map((node) => this.#target.connectToNode(node, CHECK_TIMEOUT_MS)));
    try {
      return await Promise.all(readers.map(read));
    } finally {
      await Promise.all(readers.map((reader) => reader.close()));
    }
  }

  /**
   * Runs one step. A failure, such as a store that does not recover, is recorded as a violation, so that the run still
   * ends with a report.
   */
  async #runStep(description: string, run: () => Promise<void>): Promise<void> {
    try {
      await run();
    } catch (error) {
      this.#recordViolations([`${description} (${this.#activity}) failed: ${getErrorMessage(error)}`]);
    }
    this.#recordViolations(this.#target.unexpectedExits.filter((exit) => !this.#violations.includes(exit)));
  }

  #recordViolations(violations: readonly string[]): void {
    const newViolations = violations.filter((text) => !this.#violations.includes(text));
    if (newViolations.length === 0) return;
    const isFirst = this.#violations.length === 0;
    this.#violations.push(...newViolations);
    for (const text of newViolations.slice(0, VIOLATIONS_MAX)) this.#listener.log(`VIOLATION: ${text}`);
    if (isFirst) this.#logRecentEvents();
  }

  #logRecentEvents(): void {
    for (const line of this.#target.getRecentEvents().slice(-EVENTS_MAX)) this.#listener.log(`  ${line}`);
  }

  #formatStatus(): string {
    const { kills, restarts, suspensions, partitions } = this.#target.faultCounts;
    const { ok, failed, unknown } = this.#recorder.counts;
    const seconds = Math.round((performance.now() - this.#startedMs) / 1000);
    return (
      `${seconds}/${this.#options.seconds} s  ${kills} kills, ${restarts} restarts, ${suspensions} suspensions, ` +
      `${partitions} partitions  ${ok} ok, ${failed} failed, ${unknown} unknown, ${this.#checker.checkedCount} checked  ${this.#activity}`
    );
  }

  #buildResult(outages: OutageReport): Omit<TortureResult, 'keptPaths'> {
    return {
      seconds: Math.round((performance.now() - this.#startedMs) / 1000),
      faultCycles: this.#faultCycles,
      faultCounts: this.#target.faultCounts,
      operations: this.#recorder.counts,
      checkedOperations: this.#checker.checkedCount,
      undecidedGroups: this.#checker.undecidedCount,
      ledgerWrites: this.#ledger.totals.acknowledged,
      violations: this.#violations.slice(0, VIOLATIONS_MAX),
      recoveryMs: computePercentiles(this.#recoveryTimesMs),
      outages,
    };
  }

  /** Waits, and returns early if the run is aborted. */
  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const finish = (): void => {
        clearTimeout(timer);
        this.#signal.removeEventListener('abort', finish);
        resolve();
      };
      const timer = setTimeout(finish, this.#signal.aborted ? 0 : ms);
      this.#signal.addEventListener('abort', finish);
    });
  }
}
