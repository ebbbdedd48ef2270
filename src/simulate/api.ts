/** The public types of `simulate()`. */
import type { RemoteClient } from '../client/connect.ts';

export interface SimulateOptions {
  /**
   * The number of runs, regardless of how long they take. By default, all planned faults are tried, and 20 runs with
   * random faults follow. The runs are the same on every machine.
   *
   * The first runs have no faults. Each of the following runs pauses a process, kills it or drops its response at one
   * fault point, which is a place where a process waits. Then come runs with one failed read or write, and runs with
   * one long pause. The remaining runs have several random faults, which are generated from the run's seed.
   */
  readonly seeds?: number;
  /**
   * The test's timeout in real milliseconds, which is ignored if `seeds` is set. If some fault points have not been
   * tried shortly before the timeout, the simulation rejects with the code `simulation_incomplete`. If only failed
   * requests, long pauses and random faults are left, it passes with a warning. Both say which timeout would suffice.
   * More time never adds runs.
   *
   * The default is 5000 in Vitest and Jest, which end a test after that time. Elsewhere there is no limit by default.
   */
  readonly timeoutMs?: number;
  /** The number of nodes in the store, from 1 to 9. The default is 3. */
  readonly nodes?: number;
  /** Whether to inject faults. The default is true. */
  readonly faults?: boolean;
  /**
   * Whether the requests of processes fail. Each read, watch and `connect()` fails once with the code `unavailable`.
   * Each write fails with `unavailable`, with `unknown` although the store has executed it, and with `unknown` and no
   * effect. A run that merely ends with that error passes. The default is true.
   */
  readonly requestFailures?: boolean;
  /**
   * How many virtual milliseconds the test body may wait without progress before the run fails. The default is 600,000
   * (ten minutes).
   */
  readonly hangTimeoutMs?: number;
  /** Aborts the simulation. Pass the test runner's timeout signal: `({ signal }) => simulate({ signal }, …)`. */
  readonly signal?: AbortSignal;
}

/** The result of a simulation without a failure. */
export interface SimulationReport {
  readonly runs: number;
  /** For each spawned process, the number of faults that were injected into it in all runs. */
  readonly faults: Readonly<Record<string, number>>;
  /** The total virtual time of all runs. */
  readonly virtualMs: number;
  /** A hash of the events of all runs. Identical simulations have the same hash. */
  readonly hash: string;
}

/** Injects faults manually into a process or into a node of the store. */
export interface FaultControls {
  /** Kills the target. No timer or response resumes its code, and no `finally` block runs. */
  crash(): void;
  /** Starts the target again from the beginning. If it is still running, it is killed first. */
  restart(): void;
  /** Pauses the target until `thaw()`, like a long garbage collection. Its clocks keep running. */
  freeze(): void;
  thaw(): void;
  /** Disconnects a process from the store, or a node from the other nodes, until `rejoin()`. */
  isolate(): void;
  rejoin(): void;
}

/** The argument that `spawn()` passes to the function that a process runs. */
export interface ProcessContext {
  readonly name: string;
  /** The process's own client. In a simulation, `connect()` also returns a client of the simulated store. */
  readonly client: RemoteClient;
}

export interface SpawnOptions {
  /**
   * Whether a supervisor restarts the process after it is killed or calls `process.exit()`, as it would restart a
   * server. Automatic fault injection kills only processes that have this option. The default is false.
   */
  readonly restarts?: boolean;
}

export interface SimulatedProcess extends FaultControls {
  readonly name: string;
  /** Resolves when the function that was passed to `spawn()` has returned. */
  readonly done: Promise<void>;
}

/** A node of the simulated store. */
export interface SimulatedNode extends FaultControls {
  readonly id: number;
  readonly isLeader: boolean;
}

/**
 * The argument of the test body, which is the function passed to `simulate()`. No faults are injected into the body
 * itself.
 */
export interface Simulation extends ProcessContext {
  /**
   * Starts a process with its own timers, clock and random numbers. The run fails if the process throws. It also fails
   * if a process without the `restarts` option calls `process.exit()` with a code other than 0. Processes share all
   * global state of the program.
   *
   * @throws OxideError `bad_request` if the name is `test` or is already in use
   */
  readonly spawn: (name: string, run: (context: ProcessContext) => unknown, options?: SpawnOptions) => SimulatedProcess;
  /**
   * Wraps an object, such as a fake database, as an external service. Its methods run to completion even if the caller
   * is killed. Their asynchronous results behave like the store's responses: they are delayed while the caller is
   * paused, and never reach a killed caller. A function among the arguments runs as the caller, and dies with it.
   */
  readonly service: <T extends object>(object: T) => T;
  /** Ends all faults and injects no more. Resolves when the store responds again. */
  readonly settle: () => Promise<void>;
  readonly nodes: readonly SimulatedNode[];
}
