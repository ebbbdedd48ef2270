/**
 * Random ids of simulated processes, and a comparison of runs that ignores them.
 *
 * Random ids are the only values of a run that do not depend on the seed alone. Libraries remember ids from one run to
 * the next, so an id must not repeat when a seed is run again.
 */
import { Random } from '../../lib/random.ts';

/**
 * A 16-byte mask that is XORed into the ids of a run, so that they differ from those of other runs with the same seed.
 */
export type IdMask = Uint8Array;

/**
 * The run counter starts at a random value, because an earlier test process may have left files that are named after
 * the ids that it generated.
 */
let runNumber = Math.floor(Math.random() * 4096 ** 4);

/**
 * Creates the mask for a new run. The run's number is split into four 12-bit digits, least significant first, and each
 * digit goes into the low bits of a 4-byte word. Even a short id, or the prefix of a long one, therefore differs
 * between runs. The high bits still come from the seed alone, so ids sort in the same order in every run.
 */
export function createIdMask(): IdMask {
  runNumber = (runNumber + 1) % 4096 ** 4;
  const mask = new DataView(new ArrayBuffer(16));
  for (let i = 0; i < 4; i++) mask.setUint32(4 * i, Math.floor(runNumber / 4096 ** i) % 4096);
  return new Uint8Array(mask.buffer);
}

/**
 * Generates the random ids of a process. It has its own random number generator, so that a library that generates ids
 * in advance does not change the process's other random numbers.
 */
export class IdGenerator {
  readonly #random: Random;
  readonly #mask: IdMask;

  constructor(seed: string, mask: IdMask) {
    this.#random = new Random(`${seed}/ids`);
    this.#mask = mask;
  }

  fill(bytes: Uint8Array): void {
    for (let i = 0; i < bytes.length; i++) {
      bytes[i] = this.#random.int(0, 255) ^ (this.#mask[i % this.#mask.length] ?? 0);
    }
  }
}

/**
 * Matches text that may contain a random id. The capturing group matches text that is certainly random: padded base64,
 * and names of temporary files. The second alternative matches any word of at least 8 characters.
 */
const ID_CANDIDATE = /([\w+/-]{10,99}={1,2}|(?<=[/\\](?:tmp|[Tt]emp|T)[/\\]+)[\w.-]+)|[\w-]{8,}/g;
/** Typical ids of nanoid and base64url. */
const MIXED_CASE_ID = /^(?=.*[a-z])(?=.*[A-Z]).{20}/;
/**
 * Matches hexadecimal ids, UUIDs and their prefixes. A time in milliseconds does not match, because it has 13 digits.
 */
const HEX_ID = /(?<![\da-f])(?:[\da-f]{2}){4,}(?![\da-f])(?:-(?:[\da-f]{2}){2,})*/gi;

/** Replaces each random id by a number, in order of appearance. Texts that differ only in their ids become equal. */
export class IdNormalizer {
  readonly #numbers: Map<string, number> = new Map();

  normalize(text: string): string {
    return text.replaceAll(ID_CANDIDATE, (word: string, certainId?: string) =>
      certainId !== undefined || MIXED_CASE_ID.test(word)
        ? this.#toPlaceholder(word)
        : word.replaceAll(HEX_ID, (id) => this.#toPlaceholder(id)),
    );
  }

  #toPlaceholder(id: string): string {
    const number = this.#numbers.get(id) ?? this.#numbers.size + 1;
    this.#numbers.set(id, number);
    return `#${number}`;
  }
}

/** Matches the result of `Math.random()`, and a word that a report has cut off. */
const FRACTION_OR_CUT_WORD = /\b0\.\d{10,}|[\w-]+…/g;
/** Matches most random numbers in base 36, and the placeholders of `IdNormalizer`. */
const BASE_36_OR_PLACEHOLDER = /\b(?=[a-z\d]*\d[a-z])[a-z\d]{6,}|#\d+/g;

/** Returns the same text for all lines of a report that differ only in what looks like random ids. */
export function removeIds(line: string): string {
  const normalizedLine = new IdNormalizer().normalize(line.replaceAll(FRACTION_OR_CUT_WORD, '#'));
  return normalizedLine.replaceAll(BASE_36_OR_PLACEHOLDER, '#');
}
