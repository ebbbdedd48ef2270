/**
 * Makes the nth file system call fail, for every n and with each kind of disk error. Either only that call fails, or
 * all later calls fail too. The storage may report the error or recover. It must never return wrong data, throw an
 * unexpected error, or lose anything that it has acknowledged. SQLite calls this "anomaly testing".
 */

import { Random } from '../../src/lib/random.ts';
import { type Call, type CrashFileSystem, type Fault, type CallInterceptor } from '../../src/sim/engine/disk.ts';
import { createInitialImage } from './crash-attack.ts';
import { type DiskImage, restoreDisk } from './images.ts';
import { type Scenario, Oracle, Violation, checkContents } from './oracle.ts';
import { isExpectedError, formatError, restartAndVerify } from './restart.ts';

/** A kind of disk error. `createFault` returns undefined for a call that cannot fail in this way. */
interface FaultKind {
  readonly name: string;
  readonly createFault: (call: Call) => Fault | undefined;
}

const FAULT_KINDS: readonly FaultKind[] = [
  {
    name: 'EIO',
    // A failed sync drops the pages that it should have written, and the next sync succeeds.
    createFault: ({ kind }) =>
      kind === 'sync' ? { kind: 'dropPages', errno: 'EIO' } : { kind: 'error', errno: 'EIO' },
  },
  { name: 'ENOSPC', createFault: () => ({ kind: 'error', errno: 'ENOSPC' }) },
  {
    name: 'short write',
    createFault: ({ kind, number }) =>
      kind === 'write' ? { kind: 'shortWrite', errno: 'ENOSPC', bytes: 1 + (number % 40) } : undefined,
  },
];

/**
 * A step that fails with a disk error is tried up to this many times. A real node also retries some steps, such as
 * writing a checkpoint.
 */
const TRIES_MAX = 3;
const VIOLATIONS_MAX = 20;

export interface FaultResult {
  readonly scenario: string;
  readonly callCount: number;
  /** The number of runs in which a call failed. */
  readonly runCount: number;
  /** The number of runs in which the scenario completed despite a failed call. */
  readonly completedCount: number;
  readonly violations: readonly string[];
}

/** @param stride the distance between the calls that are made to fail; 1 tests every call */
export function attackByFaults(scenario: Scenario, stride: number): FaultResult {
  return new FaultAttack(scenario).run(stride);
}

class FaultAttack {
  readonly #scenario: Scenario;
  readonly #image: DiskImage;
  readonly #initialContents: string;
  readonly #violations: string[] = [];
  #runCount = 0;
  #completedCount = 0;
  #callsMax = 0;

  constructor(scenario: Scenario) {
    this.#scenario = scenario;
    this.#image = createInitialImage(scenario);
    this.#initialContents = restartAndVerify(scenario, restoreDisk(this.#image));
  }

  run(stride: number): FaultResult {
    const fs = restoreDisk(this.#image);
    const callsBefore = fs.callCount;
    this.#scenario.run(fs, new Oracle(this.#initialContents));
    const callCount = fs.callCount - callsBefore;
    this.#callsMax = 20 * callCount + 1000;
    let passIndex = 0;
    for (const kind of FAULT_KINDS) {
      for (const isPermanent of [false, true]) {
        // Each pass starts at a different offset, so that a stride above 1 does not always hit the same calls.
        for (let n = 1 + (passIndex++ % stride); n <= callCount; n += stride) this.#runWithFault(n, kind, isPermanent);
      }
    }
    const { name } = this.#scenario;
    return {
      scenario: name,
      callCount,
      runCount: this.#runCount,
      completedCount: this.#completedCount,
      violations: this.#violations,
    };
  }

  #runWithFault(failingCallNumber: number, kind: FaultKind, isPermanent: boolean): void {
    if (this.#violations.length >= VIOLATIONS_MAX) return;
    const fs = restoreDisk(this.#image);
    const injector = new FaultInjector(kind, {
      firstFaultyCall: fs.callCount + failingCallNumber,
      isPermanent,
      callsMax: this.#callsMax,
    });
    fs.intercept = injector.intercept;
    const oracle = new Oracle(this.#initialContents, undefined, 1 + (failingCallNumber % TRIES_MAX));
    try {
      const hasFinished = this.#runScenario(fs, oracle);
      fs.intercept = undefined;
      if (injector.firstFailedCall === undefined) return;
      this.#runCount += 1;
      if (hasFinished) this.#completedCount += 1;
      if (!hasFinished && fs.openFileCount > 0 && this.#scenario.runsWholeNode !== true) {
        throw new Violation(`the scenario leaves ${fs.openFileCount} files open`);
      }
      const allowedCandidates = oracle.allowedCandidates;
      // Half of the runs also cut the power. In the others, the page cache still shows data that could not be written.
      const diskAtRestart = failingCallNumber % 2 === 0 ? fs.crash(new Random(failingCallNumber), 'loseAll') : fs;
      const contents = restartAndVerify(this.#scenario, diskAtRestart);
      const problem = checkContents(oracle, allowedCandidates, contents);
      if (problem !== undefined) throw new Violation(problem);
    } catch (error) {
      const faultDescription = `call ${failingCallNumber} (${injector.firstFailedCall}) fails with ${kind.name} ${isPermanent ? 'permanently' : 'once'}`;
      this.#violations.push(`${this.#scenario.name}: ${faultDescription}: ${formatError(error)}`);
    }
  }

  /**
   * Runs the scenario, and returns whether it finished. Rethrows any error that the storage is not allowed to throw.
   */
  #runScenario(fs: CrashFileSystem, oracle: Oracle): boolean {
    try {
      this.#scenario.run(fs, oracle);
      return true;
    } catch (error) {
      if (!isExpectedError(error)) throw error;
      if (error instanceof Error && error.name === 'CorruptionError') {
        throw new Violation(`a failed call is reported as corruption: ${error.message}`, { cause: error });
      }
      return false;
    }
  }
}

class FaultInjector {
  /** The first call that failed. */
  firstFailedCall: string | undefined;
  readonly intercept: CallInterceptor;

  constructor(
    kind: FaultKind,
    {
      firstFaultyCall,
      isPermanent,
      callsMax,
    }: { readonly firstFaultyCall: number; readonly isPermanent: boolean; readonly callsMax: number },
  ) {
    this.intercept = (call) => {
      if (call.number > firstFaultyCall + callsMax) throw new Violation(`more than ${callsMax} calls follow the fault`);
      if (call.number < firstFaultyCall || (call.number > firstFaultyCall && !isPermanent)) return undefined;
      const fault = kind.createFault(call);
      if (fault !== undefined) this.firstFailedCall ??= `${call.kind} ${call.path}`;
      return fault;
    };
  }
}
