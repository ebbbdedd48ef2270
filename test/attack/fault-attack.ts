/**
 * Makes the nth file system call fail, for every n and with each kind of disk error, either once or from then on. The storage may
 * report the error or recover. It must never return wrong data, fail in another way, or lose anything that it has acknowledged.
 * SQLite calls this "anomaly testing".
 */
import {
  type Call,
  type CrashFileSystem,
  type Fault,
  type CallInterceptor,
} from '../../src/sim/engine/disk.ts';
import { Random } from '../../src/lib/random.ts';
import { createInitialImage } from './crash-attack.ts';
import { type Image, restoreDisk } from './images.ts';
import { isExpectedError, formatError, restart } from './restart.ts';
import { type Scenario, Oracle, Violation, checkContents } from './oracle.ts';

/** A kind of disk error. `createFault` returns undefined for a call that cannot fail in this way. */
interface FaultKind {
  readonly name: string;
  readonly createFault: (call: Call) => Fault | undefined;
}

const KINDS: readonly FaultKind[] = [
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

/** A step that fails with a disk error is tried up to this many times, as a node retries a checkpoint. */
const TRIES_MAX = 3;
const VIOLATIONS_MAX = 20;

export interface FaultResult {
  readonly scenario: string;
  readonly calls: number;
  /** The number of runs in which a call failed. */
  readonly runs: number;
  /** The number of those runs in which the scenario still finished. */
  readonly survived: number;
  readonly violations: readonly string[];
}

/** @param stride the distance between the calls that are made to fail; 1 tests every call */
export function attackByFaults(scenario: Scenario, stride: number): FaultResult {
  return new FaultAttack(scenario).run(stride);
}

class FaultAttack {
  readonly #scenario: Scenario;
  readonly #image: Image;
  readonly #first: string;
  readonly #violations: string[] = [];
  #runs = 0;
  #survived = 0;
  #callsMax = 0;

  constructor(scenario: Scenario) {
    this.#scenario = scenario;
    this.#image = createInitialImage(scenario);
    this.#first = restart(scenario, restoreDisk(this.#image));
  }

  run(stride: number): FaultResult {
    const fs = restoreDisk(this.#image);
    const before = fs.callCount;
    this.#scenario.run(fs, new Oracle(this.#first));
    const calls = fs.callCount - before;
    this.#callsMax = 20 * calls + 1000;
    let shift = 0;
    for (const kind of KINDS) {
      for (const isPermanent of [false, true]) {
        // Each pass starts at a different offset, so that a stride above 1 does not always hit the same calls.
        for (let n = 1 + (shift++ % stride); n <= calls; n += stride) this.#attack(n, kind, isPermanent);
      }
    }
    const { name } = this.#scenario;
    return {
      scenario: name,
      calls,
      runs: this.#runs,
      survived: this.#survived,
      violations: this.#violations,
    };
  }

  #attack(n: number, kind: FaultKind, isPermanent: boolean): void {
    if (this.#violations.length >= VIOLATIONS_MAX) return;
    const fs = restoreDisk(this.#image);
    const faults = new FaultInjector(kind, {
      first: fs.callCount + n,
      isPermanent,
      callsMax: this.#callsMax,
    });
    fs.intercept = faults.intercept;
    const oracle = new Oracle(this.#first, undefined, 1 + (n % TRIES_MAX));
    try {
      const isDone = this.#runScenario(fs, oracle);
      fs.intercept = undefined;
      if (faults.firstFailedCall === undefined) return;
      this.#runs += 1;
      if (isDone) this.#survived += 1;
      if (!isDone && fs.openFileCount > 0 && this.#scenario.isProcess !== true)
        throw new Violation(`it leaves ${fs.openFileCount} files open`);
      const legal = oracle.legal;
      // Half of the runs also cut the power. In the others, the page cache still shows data that could not be written.
      const after = n % 2 === 0 ? fs.crash(new Random(n), 'worst') : fs;
      const found = restart(this.#scenario, after);
      const problem = checkContents(oracle, legal, found);
      if (problem !== undefined) throw new Violation(problem);
    } catch (error) {
      const faultDescription = `call ${n} (${faults.firstFailedCall}) fails with ${kind.name} ${isPermanent ? 'for ever' : 'once'}`;
      this.#violations.push(`${this.#scenario.name}: ${faultDescription}: ${formatError(error)}`);
    }
  }

  /** Runs the scenario, and returns whether it finished. Rethrows any error that the storage is not allowed to throw. */
  #runScenario(fs: CrashFileSystem, oracle: Oracle): boolean {
    try {
      this.#scenario.run(fs, oracle);
      return true;
    } catch (error) {
      if (!isExpectedError(error)) throw error;
      if (error instanceof Error && error.name === 'CorruptionError')
        throw new Violation(`it calls a refusal damage: ${error.message}`, { cause: error });
      return false;
    }
  }
}

/** Injects faults into file system calls. */
class FaultInjector {
  /** The first call that failed. */
  firstFailedCall: string | undefined;
  readonly intercept: CallInterceptor;

  constructor(
    kind: FaultKind,
    {
      first,
      isPermanent: isForEver,
      callsMax,
    }: { readonly first: number; readonly isPermanent: boolean; readonly callsMax: number },
  ) {
    this.intercept = (call) => {
      if (call.number > first + callsMax) throw new Violation(`more than ${callsMax} calls follow`);
      if (call.number < first || (call.number > first && !isForEver)) return undefined;
      const fault = kind.createFault(call);
      if (fault !== undefined) this.firstFailedCall ??= `${call.kind} ${call.path}`;
      return fault;
    };
  }
}
