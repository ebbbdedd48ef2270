/**
 * Tests power cuts. A scenario runs once on a disk that records every effect (each write, sync, rename and so on). The storage is
 * then restarted from every disk state that a power cut could have left. Some of those restarts are interrupted by further,
 * nested power cuts.
 */
import { Random } from '../../src/lib/random.ts';
import { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import { generateCrashStates } from './crash-states.ts';
import { RecordingFileSystem } from './effects.ts';
import { type Image, restoreDisk, hashImage, captureImage } from './images.ts';
import { limitCalls, formatError, restart } from './restart.ts';
import { type AllowedStateRange, type Scenario, Oracle, checkContents } from './oracle.ts';

/** Limits how many crash states are tested. */
export interface CrashLimits {
  /** The maximum number of states for each effect. */
  readonly statesPerEffect: number;
  /** The approximate maximum number of states for a whole scenario. */
  readonly statesMax: number;
  /**
   * Controls how often a restart, and the run that follows it, get nested power cuts. The restarts that get them are number 16,
   * 16 × factor, 16 × factor², and so on.
   */
  readonly nestedFactor: number;
  /** The maximum number of states for each effect of such a nested restart or run. */
  readonly nestedStatesPerEffect: number;
  /**
   * Whether to ignore all syncs of the scenario. The attack must then find violations, which proves that it can detect missing
   * syncs.
   */
  readonly shouldIgnoreSyncs?: boolean;
}

export const CRASH_EVERYTHING: CrashLimits = {
  statesPerEffect: 1000,
  statesMax: 40_000,
  nestedFactor: 4,
  nestedStatesPerEffect: 8,
};
export const CRASH_SAMPLE: CrashLimits = {
  statesPerEffect: 5,
  statesMax: 300,
  nestedFactor: 16,
  nestedStatesPerEffect: 1,
};

export interface CrashResult {
  readonly scenario: string;
  /** The number of file system calls that the scenario makes. */
  readonly callCount: number;
  /** The number of effects. The power is cut after each one. */
  readonly effectCount: number;
  /** The number of distinct disk states from which the storage was restarted. */
  readonly stateCount: number;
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
  readonly #recoveredByHash: Map<string, string> = new Map();
  readonly #unrecoverableHashes: Set<string> = new Set();
  readonly #violations: Set<string> = new Set();
  #isNested = false;
  #nextNestedRestart = 16;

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
    const initialContents = restart(scenario, restoreDisk(image));
    const oracle = new Oracle(initialContents, (allowedStates) => recording.recordAllowedStates(allowedStates));
    const callsBefore = fs.callCount;
    limitCalls(fs);
    scenario.run(recording, oracle);
    const callCount = fs.callCount - callsBefore;
    const { statesPerEffect, statesMax } = this.#limits;
    const budgetPerEffect = Math.ceil(statesMax / recording.effects.length);
    this.#checkCrashStates(oracle, image, recording, Math.min(statesPerEffect, budgetPerEffect));
    return {
      scenario: scenario.name,
      callCount,
      effectCount: recording.effects.length,
      stateCount: this.#recoveredByHash.size + this.#unrecoverableHashes.size,
      violations: [...this.#violations],
    };
  }

  #checkCrashStates(oracle: Oracle, image: Image, recording: RecordingFileSystem, statesPerEffect: number): void {
    const initial = { image, inodes: recording.initialInodes };
    const { shouldIgnoreSyncs = false } = this.#limits;
    const effects = recording.effects.filter(
      ({ kind }) => !shouldIgnoreSyncs || (kind !== 'sync' && kind !== 'syncDirectory'),
    );
    for (const state of generateCrashStates(initial, effects, { random: this.#random, statesPerEffect })) {
      if (this.#violations.size >= VIOLATIONS_MAX) return;
      this.#checkState(oracle, state.image, state.allowedStates);
    }
  }

  #checkState(oracle: Oracle, image: Image, allowedStates: AllowedStateRange): void {
    const hash = hashImage(image);
    if (this.#unrecoverableHashes.has(hash)) return;
    let contents = this.#recoveredByHash.get(hash);
    if (contents === undefined) {
      try {
        contents = restart(this.#scenario, restoreDisk(image));
      } catch (error) {
        this.#unrecoverableHashes.add(hash);
        this.#report(image, formatError(error));
        return;
      }
      this.#recoveredByHash.set(hash, contents);
      if (!this.#isNested && this.#recoveredByHash.size >= this.#nextNestedRestart)
        this.#runNestedAttacks(image, contents);
    }
    const problem = checkContents(oracle, allowedStates, contents);
    if (problem !== undefined) this.#report(image, problem);
  }

  #runNestedAttacks(image: Image, contents: string): void {
    this.#nextNestedRestart = this.#recoveredByHash.size * this.#limits.nestedFactor;
    this.#isNested = true;
    this.#attackRestart(image, contents);
    if (this.#scenario.isRunOnce !== true) this.#attackSecondRun(image, contents);
    this.#isNested = false;
  }

  /** Cuts the power during a restart. The next restart must find the same contents that the interrupted one would have found. */
  #attackRestart(image: Image, contents: string): void {
    const recording = new RecordingFileSystem(restoreDisk(image), image.files.keys());
    this.#scenario.recover(recording);
    this.#checkCrashStates(new Oracle(contents), image, recording, this.#limits.nestedStatesPerEffect);
  }

  /**
   * Runs the scenario again after a power cut, with further power cuts. Data that was lost in the first power cut must not
   * reappear.
   */
  #attackSecondRun(image: Image, contents: string): void {
    const fs = restoreDisk(image);
    const recording = new RecordingFileSystem(fs, image.files.keys());
    const oracle = new Oracle(contents, (allowedStates) => recording.recordAllowedStates(allowedStates));
    limitCalls(fs);
    try {
      this.#scenario.run(recording, oracle);
    } catch (error) {
      this.#report(image, `the run after a power cut fails: ${formatError(error)}`);
      return;
    }
    this.#checkCrashStates(oracle, image, recording, this.#limits.nestedStatesPerEffect);
  }

  #report(image: Image, description: string): void {
    if (this.#violations.size >= VIOLATIONS_MAX) return;
    const files = Array.from(image.files, ([path, bytes]) => `${path} ${bytes.length}`).toSorted();
    this.#violations.add(`${this.#scenario.name}: ${description} [${files.join(', ')}]`);
  }
}
