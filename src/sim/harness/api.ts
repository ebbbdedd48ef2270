/** The public types of `simulate()`. */
import type { RemoteClient } from '../../client/connect.ts';

export interface SimulateOptions {
  /**
   * Number of runs, however long they take. The first runs have no faults. Then each run has one: a process is paused, is killed
   * or loses an answer, at one of the places where it waits. Later runs have several random faults, drawn from their seed.
   * Default: enough runs to try all such places, and more if there is time.
   */
  readonly seeds?: number;
  /**
   * The test's timeout in real time; ignored with `seeds`. If some places are still untried shortly before it, the simulation
   * rejects with the code `simulation_incomplete`. Default 5000, as in test runners.
   */
  readonly timeoutMs?: number;
  /** Nodes of the store, 1 to 9. Default 3. */
  readonly nodes?: number;
  /** Whether to inject faults. Default true. */
  readonly faults?: boolean;
  /** How long the body may wait without progress, in virtual time, before the run fails as hanging. Default ten minutes. */
  readonly hangTimeoutMs?: number;
  /** Aborts the simulation. Pass the test runner's timeout signal: `({ signal }) => simulate({ signal }, …)`. */
  readonly signal?: AbortSignal;
}

/** The result of a simulation without a failure. */
export interface SimulationReport {
  readonly runs: number;
  /** Virtual time of all runs. */
  readonly virtualMs: number;
  /** A hash of the events of all runs: identical simulations have the same hash. */
  readonly hash: string;
}

/** Injects faults by hand, into a process or a node of the store. */
export interface FaultControls {
  /** Kills it: no timer and no answer resumes it, and no `finally` runs. */
  crash(): void;
  /** Starts it again from the beginning. One that still runs is killed first. */
  restart(): void;
  /** Pauses it, like a long garbage collection: its clocks keep running. */
  freeze(): void;
  thaw(): void;
  /** Disconnects a process from the store, or a node from the other nodes. */
  isolate(): void;
  rejoin(): void;
}

/** The argument that the function of a process gets. */
export interface ProcessContext {
  readonly name: string;
  /** The process's own client. In a simulation, `connect()` also returns a client of the simulated store. */
  readonly client: RemoteClient;
}

export interface SpawnOptions {
  /**
   * Whether a supervisor restarts the process after it is killed or calls `process.exit()`, as for a server. The simulation kills
   * only such processes. Default false.
   */
  readonly restarts?: boolean;
}

/** A process of a simulation. */
export interface SimulatedProcess extends FaultControls {
  readonly name: string;
  /** Resolves when its function has returned. */
  readonly done: Promise<void>;
}

/** A node of the simulated store. */
export interface SimulatedNode extends FaultControls {
  readonly id: number;
  readonly isLeader: boolean;
}

/** The argument of a simulation's body. No faults are injected into the body itself. */
export interface Simulation extends ProcessContext {
  /**
   * Starts a process, with timers, a clock and random numbers of its own. An error that it throws fails the run, and so does a
   * `process.exit()` with a code other than 0, unless it restarts. Processes share all global state of the program.
   */
  readonly spawn: (
    name: string,
    run: (context: ProcessContext) => unknown,
    options?: SpawnOptions,
  ) => SimulatedProcess;
  /**
   * Wraps an object, such as a fake database, as an external service: its methods run to completion even if the caller is killed.
   * Like answers of the store, their asynchronous results wait for a paused caller, and never reach a killed one.
   */
  readonly service: <T extends object>(object: T) => T;
  /** Ends all faults, and injects no more. Resolves when the store answers. */
  readonly settle: () => Promise<void>;
  readonly nodes: readonly SimulatedNode[];
}
