/**
 * Tests power cuts. A scenario runs once on a disk that records every effect. The storage is then restarted from every disk state
 * that a power cut could have left. Some of those restarts are tested in the same way.
 */
import { Random } from '../../src/lib/random.ts';
import { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import { generateCrashStates } from './crash-states.ts';
import { RecordingFileSystem } from './effects.ts';
import { type Image, restoreDisk, hashImage, captureImage } from './images.ts';
import { limitCalls, formatError, restart } from './restart.ts';
import { type LegalRange, type Scenario, Oracle, checkContents } from './oracle.ts';

/** Limits how many crash states are tested. */
export interface CrashLimits {
  /** The maximum number of states for each effect. */
  readonly perPoint: number;
  /** The approximate maximum number of states for a whole scenario. */
  readonly statesMax: number;
  /**
   * The 16th restart, and the run that follows it, get power cuts too. That number is then multiplied by this factor, and so on.
   */
  readonly nestedFactor: number;
  /** The maximum number of states for each effect of such a nested restart or run. */
  readonly restartPerPoint: number;
  /** Ignores all syncs of the scenario, which must then cause violations. */
  readonly isNeverSynced?: boolean;
}

export const CRASH_EVERYTHING: CrashLimits = {
  perPoint: 1000,
  statesMax: 40_000,
  nestedFactor: 4,
  restartPerPoint: 8,
};
export const CRASH_SAMPLE: CrashLimits = {
  perPoint: 5,
  statesMax: 300,
  nestedFactor: 16,
  restartPerPoint: 1,
};

export interface CrashResult {
  readonly scenario: string;
  /** The number of file system calls that the scenario makes. */
  readonly calls: number;
  /** The number of effects. The power is cut after each one. */
  readonly moments: number;
  /** The number of distinct disk states that were restarted. */
  readonly states: number;
  readonly violations: readonly string[];
}

const VIOLATIONS_MAX = 20;

/** Returns the disk image with which a scenario begins. */
export function createInitialImage(scenario: Scenario): Image {
  const fs = new CrashFileSystem();
  scenario.setUp(fs);
  return captureImage(fs);
}

export function attackByCrashes(scenario: Scenario, limits: CrashLimits): CrashResult {
  return new CrashAttack(scenario, limits).run();
}

class CrashAttack {
  readonly #scenario: Scenario;
  readonly #limits: CrashLimits;
  readonly #random: Random;
  /** Caches the contents that a restart found, by the hash of the disk image. */
  readonly #found: Map<string, string> = new Map();
  readonly #bad: Set<string> = new Set();
  readonly #violations: Set<string> = new Set();
  #isNested = false;
  #nextNested = 16;

  constructor(scenario: Scenario, limits: CrashLimits) {
    this.#scenario = scenario;
    this.#limits = limits;
    this.#random = new Random(scenario.name);
  }

  run(): CrashResult {
    const scenario = this.#scenario;
    const image = createInitialImage(scenario);
    const fs = restoreDisk(image);
    const recording = new RecordingFileSystem(fs, image.files.keys());
    const first = restart(scenario, restoreDisk(image));
    const oracle = new Oracle(first, (legal) => recording.recordLegalRange(legal));
    const callsBefore = fs.callCount;
    limitCalls(fs);
    scenario.run(recording, oracle);
    const calls = fs.callCount - callsBefore;
    const { perPoint, statesMax } = this.#limits;
    const share = Math.ceil(statesMax / recording.effects.length);
    this.#checkCrashStates(oracle, image, recording, Math.min(perPoint, share));
    return {
      scenario: scenario.name,
      calls,
      moments: recording.effects.length,
      states: this.#found.size + this.#bad.size,
      violations: [...this.#violations],
    };
  }

  #checkCrashStates(oracle: Oracle, image: Image, recording: RecordingFileSystem, perPoint: number): void {
    const initial = { image, inodes: recording.initial };
    const { isNeverSynced = false } = this.#limits;
    const effects = recording.effects.filter(
      ({ kind }) => !isNeverSynced || (kind !== 'sync' && kind !== 'syncDirectory'),
    );
    for (const state of generateCrashStates(initial, effects, { random: this.#random, perPoint })) {
      if (this.#violations.size >= VIOLATIONS_MAX) return;
      this.#checkState(oracle, state.image, state.legal);
    }
  }

  #checkState(oracle: Oracle, image: Image, legal: LegalRange): void {
    const hash = hashImage(image);
    if (this.#bad.has(hash)) return;
    let found = this.#found.get(hash);
    if (found === undefined) {
      try {
        found = restart(this.#scenario, restoreDisk(image));
      } catch (error) {
        this.#bad.add(hash);
        this.#report(image, formatError(error));
        return;
      }
      this.#found.set(hash, found);
      if (!this.#isNested && this.#found.size >= this.#nextNested) this.#attackNext(image, found);
    }
    const problem = checkContents(oracle, legal, found);
    if (problem !== undefined) this.#report(image, problem);
  }

  #attackNext(image: Image, found: string): void {
    this.#nextNested = this.#found.size * this.#limits.nestedFactor;
    this.#isNested = true;
    this.#attackRestart(image, found);
    if (this.#scenario.isRunOnce !== true) this.#attackSecondRun(image, found);
    this.#isNested = false;
  }

  /** Cuts the power during a restart. The next restart must find the same contents that the interrupted one would have found. */
  #attackRestart(image: Image, found: string): void {
    const recording = new RecordingFileSystem(restoreDisk(image), image.files.keys());
    this.#scenario.recover(recording);
    this.#checkCrashStates(new Oracle(found), image, recording, this.#limits.restartPerPoint);
  }

  /** Runs the scenario again after a power cut, with further power cuts. Nothing that the first cut lost may reappear. */
  #attackSecondRun(image: Image, found: string): void {
    const fs = restoreDisk(image);
    const recording = new RecordingFileSystem(fs, image.files.keys());
    const oracle = new Oracle(found, (legal) => recording.recordLegalRange(legal));
    limitCalls(fs);
    try {
      this.#scenario.run(recording, oracle);
    } catch (error) {
      this.#report(image, `a life behind a power cut ends: ${formatError(error)}`);
      return;
    }
    this.#checkCrashStates(oracle, image, recording, this.#limits.restartPerPoint);
  }

  #report(image: Image, what: string): void {
    if (this.#violations.size >= VIOLATIONS_MAX) return;
    const files = Array.from(image.files, ([path, bytes]) => `${path} ${bytes.length}`).toSorted();
    this.#violations.add(`${this.#scenario.name}: ${what} [${files.join(', ')}]`);
  }
}
