/**
 * Tests power cuts. A scenario runs once on a disk that records every effect. The storage is then restarted from every disk state
 * that a power cut could have left. Some of those restarts are tested in the same way.
 */
import { Random } from '../../src/lib/random.ts';
import { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import { crashStates } from './crash-states.ts';
import { RecordingFileSystem } from './effects.ts';
import { type Image, diskOf, hashOf, imageOf } from './images.ts';
import { bounded, lineOf, restart } from './restart.ts';
import { type Legal, type Scenario, Story, judge } from './story.ts';

/** Limits how many crash states are tested. */
export interface CrashEffort {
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

export const CRASH_EVERYTHING: CrashEffort = {
  perPoint: 1000,
  statesMax: 40_000,
  nestedFactor: 4,
  restartPerPoint: 8,
};
export const CRASH_GATE: CrashEffort = { perPoint: 5, statesMax: 300, nestedFactor: 16, restartPerPoint: 1 };

export interface CrashRow {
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
export function preparedImage(scenario: Scenario): Image {
  const fs = new CrashFileSystem();
  scenario.setUp(fs);
  return imageOf(fs);
}

export function attackByCrashes(scenario: Scenario, effort: CrashEffort): CrashRow {
  return new CrashAttack(scenario, effort).run();
}

class CrashAttack {
  readonly #scenario: Scenario;
  readonly #effort: CrashEffort;
  readonly #random: Random;
  /** Caches the contents that a restart found, by the hash of the disk image. */
  readonly #found: Map<string, string> = new Map();
  readonly #bad: Set<string> = new Set();
  readonly #violations: Set<string> = new Set();
  #isNested = false;
  #nextNested = 16;

  constructor(scenario: Scenario, effort: CrashEffort) {
    this.#scenario = scenario;
    this.#effort = effort;
    this.#random = new Random(scenario.name);
  }

  run(): CrashRow {
    const scenario = this.#scenario;
    const image = preparedImage(scenario);
    const fs = diskOf(image);
    const recording = new RecordingFileSystem(fs, image.files.keys());
    const first = restart(scenario, diskOf(image));
    const story = new Story(first, (legal) => recording.told(legal));
    const callsBefore = fs.calls;
    bounded(fs);
    scenario.run(recording, story);
    const calls = fs.calls - callsBefore;
    const { perPoint, statesMax } = this.#effort;
    const share = Math.ceil(statesMax / recording.effects.length);
    this.#judgeAll(story, image, recording, Math.min(perPoint, share));
    return {
      scenario: scenario.name,
      calls,
      moments: recording.effects.length,
      states: this.#found.size + this.#bad.size,
      violations: [...this.#violations],
    };
  }

  #judgeAll(story: Story, image: Image, recording: RecordingFileSystem, perPoint: number): void {
    const initial = { image, inodes: recording.initial };
    const { isNeverSynced = false } = this.#effort;
    const effects = recording.effects.filter(
      ({ kind }) => !isNeverSynced || (kind !== 'sync' && kind !== 'syncDirectory'),
    );
    for (const state of crashStates(initial, effects, { random: this.#random, perPoint })) {
      if (this.#violations.size >= VIOLATIONS_MAX) return;
      this.#judge(story, state.image, state.legal);
    }
  }

  #judge(story: Story, image: Image, legal: Legal): void {
    const hash = hashOf(image);
    if (this.#bad.has(hash)) return;
    let found = this.#found.get(hash);
    if (found === undefined) {
      try {
        found = restart(this.#scenario, diskOf(image));
      } catch (error) {
        this.#bad.add(hash);
        this.#report(image, lineOf(error));
        return;
      }
      this.#found.set(hash, found);
      if (!this.#isNested && this.#found.size >= this.#nextNested) this.#attackNext(image, found);
    }
    const verdict = judge(story, legal, found);
    if (verdict !== undefined) this.#report(image, verdict);
  }

  #attackNext(image: Image, found: string): void {
    this.#nextNested = this.#found.size * this.#effort.nestedFactor;
    this.#isNested = true;
    this.#attackRestart(image, found);
    if (this.#scenario.isRunOnce !== true) this.#attackSecondLife(image, found);
    this.#isNested = false;
  }

  /** Cuts the power during a restart. The next restart must find the same contents that the interrupted one would have found. */
  #attackRestart(image: Image, found: string): void {
    const recording = new RecordingFileSystem(diskOf(image), image.files.keys());
    this.#scenario.recover(recording);
    this.#judgeAll(new Story(found), image, recording, this.#effort.restartPerPoint);
  }

  /** Runs the scenario again after a power cut, with further power cuts. Nothing that the first cut lost may reappear. */
  #attackSecondLife(image: Image, found: string): void {
    const fs = diskOf(image);
    const recording = new RecordingFileSystem(fs, image.files.keys());
    const story = new Story(found, (legal) => recording.told(legal));
    bounded(fs);
    try {
      this.#scenario.run(recording, story);
    } catch (error) {
      this.#report(image, `a life behind a power cut ends: ${lineOf(error)}`);
      return;
    }
    this.#judgeAll(story, image, recording, this.#effort.restartPerPoint);
  }

  #report(image: Image, what: string): void {
    if (this.#violations.size >= VIOLATIONS_MAX) return;
    const files = Array.from(image.files, ([path, bytes]) => `${path} ${bytes.length}`).toSorted();
    this.#violations.add(`${this.#scenario.name}: ${what} [${files.join(', ')}]`);
  }
}
