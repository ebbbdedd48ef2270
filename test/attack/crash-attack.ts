/**
 * Tests power cuts. A scenario runs once on a disk that records every effect (each write, sync, rename and so on). The
 * storage is then restarted from every disk image that a power cut could have left. In a nested attack, such a restart
 * is itself interrupted by a power cut.
 */

import { Random } from '../../src/lib/random.ts';
import { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import { generateCrashStates } from './crash-states.ts';
import { RecordingFileSystem } from './effects.ts';
import { type DiskImage, restoreDisk, hashImage, captureImage } from './images.ts';
import { type CandidateRange, type Scenario, Oracle, checkContents } from './oracle.ts';
import { limitCalls, formatError, restartAndVerify } from './restart.ts';

/** Limits how many disk images are tested. */
export interface CrashLimits {
  /** The maximum number of disk images for a power cut after one effect. */
  readonly imagesPerEffect: number;
  /** The approximate maximum number of disk images for a whole scenario. */
  readonly imagesMax: number;
  /**
   * Nested attacks are slow, so only some restarts get one: the 16th, and then each restart whose number is this factor
   * times that of the previous one.
   */
  readonly nestedAttackSpacingFactor: number;
  /** Replaces `imagesPerEffect` during a nested attack. */
  readonly nestedImagesPerEffect: number;
  /**
   * Whether to ignore all syncs of the scenario. The attack must then find violations, which proves that it can detect
   * missing syncs.
   */
  readonly shouldIgnoreSyncs?: boolean;
}

export const FULL_CRASH_LIMITS: CrashLimits = {
  imagesPerEffect: 1000,
  imagesMax: 40_000,
  nestedAttackSpacingFactor: 4,
  nestedImagesPerEffect: 8,
};
export const SAMPLE_CRASH_LIMITS: CrashLimits = {
  imagesPerEffect: 5,
  imagesMax: 300,
  nestedAttackSpacingFactor: 16,
  nestedImagesPerEffect: 1,
};

export interface CrashResult {
  readonly scenario: string;
  /** The number of file system calls that the scenario makes. */
  readonly callCount: number;
  /** The number of effects. The power is cut after each one. */
  readonly effectCount: number;
  /** The number of distinct disk images from which the storage was restarted. */
  readonly imageCount: number;
  readonly violations: readonly string[];
}

const VIOLATIONS_MAX = 20;

/** Returns the disk image with which a scenario begins. */
export function createInitialImage(scenario: Scenario): DiskImage {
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
    const initialContents = restartAndVerify(scenario, restoreDisk(image));
    const oracle = new Oracle(initialContents, (allowedCandidates) =>
      recording.recordAllowedCandidates(allowedCandidates),
    );
    const callsBefore = fs.callCount;
    limitCalls(fs);
    scenario.run(recording, oracle);
    const callCount = fs.callCount - callsBefore;
    const { imagesPerEffect, imagesMax } = this.#limits;
    const budgetPerEffect = Math.ceil(imagesMax / recording.effects.length);
    this.#checkCrashStates(oracle, image, recording, Math.min(imagesPerEffect, budgetPerEffect));
    return {
      scenario: scenario.name,
      callCount,
      effectCount: recording.effects.length,
      imageCount: this.#recoveredByHash.size + this.#unrecoverableHashes.size,
      violations: [...this.#violations],
    };
  }

  #checkCrashStates(oracle: Oracle, image: DiskImage, recording: RecordingFileSystem, imagesPerEffect: number): void {
    const initial = { image, inodes: recording.initialInodes };
    const { shouldIgnoreSyncs = false } = this.#limits;
    const effects = recording.effects.filter(
      ({ kind }) => !shouldIgnoreSyncs || (kind !== 'sync' && kind !== 'syncDirectory'),
    );
    for (const state of generateCrashStates(initial, effects, { random: this.#random, imagesPerEffect })) {
      if (this.#violations.size >= VIOLATIONS_MAX) return;
      this.#checkImage(oracle, state.image, state.allowedCandidates);
    }
  }

  #checkImage(oracle: Oracle, image: DiskImage, allowedCandidates: CandidateRange): void {
    const hash = hashImage(image);
    if (this.#unrecoverableHashes.has(hash)) return;
    let contents = this.#recoveredByHash.get(hash);
    if (contents === undefined) {
      try {
        contents = restartAndVerify(this.#scenario, restoreDisk(image));
      } catch (error) {
        this.#unrecoverableHashes.add(hash);
        this.#report(image, formatError(error));
        return;
      }
      this.#recoveredByHash.set(hash, contents);
      if (!this.#isNested && this.#recoveredByHash.size >= this.#nextNestedRestart) {
        this.#runNestedAttacks(image, contents);
      }
    }
    const problem = checkContents(oracle, allowedCandidates, contents);
    if (problem !== undefined) this.#report(image, problem);
  }

  #runNestedAttacks(image: DiskImage, contents: string): void {
    this.#nextNestedRestart = this.#recoveredByHash.size * this.#limits.nestedAttackSpacingFactor;
    this.#isNested = true;
    this.#attackRestart(image, contents);
    if (this.#scenario.needsInitialDisk !== true) this.#attackSecondRun(image, contents);
    this.#isNested = false;
  }

  /**
   * Cuts the power during a restart. The next restart must find the same contents that the interrupted one would have
   * found.
   */
  #attackRestart(image: DiskImage, contents: string): void {
    const recording = new RecordingFileSystem(restoreDisk(image), image.files.keys());
    this.#scenario.recover(recording);
    this.#checkCrashStates(new Oracle(contents), image, recording, this.#limits.nestedImagesPerEffect);
  }

  /**
   * Runs the scenario again after a power cut, with further power cuts. Data that was lost in the first power cut must
   * not reappear.
   */
  #attackSecondRun(image: DiskImage, contents: string): void {
    const fs = restoreDisk(image);
    const recording = new RecordingFileSystem(fs, image.files.keys());
    const oracle = new Oracle(contents, (allowedCandidates) => recording.recordAllowedCandidates(allowedCandidates));
    limitCalls(fs);
    try {
      this.#scenario.run(recording, oracle);
    } catch (error) {
      this.#report(image, `the run after a power cut fails: ${formatError(error)}`);
      return;
    }
    this.#checkCrashStates(oracle, image, recording, this.#limits.nestedImagesPerEffect);
  }

  #report(image: DiskImage, description: string): void {
    if (this.#violations.size >= VIOLATIONS_MAX) return;
    const files = Array.from(image.files, ([path, bytes]) => `${path} ${bytes.length}`).toSorted();
    this.#violations.add(`${this.#scenario.name}: ${description} [${files.join(', ')}]`);
  }
}
