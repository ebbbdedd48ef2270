/**
 * Stops endless loops in the student's code. Unlike a time limit, an iteration limit stops a loop at the same point on
 * every machine.
 */

import { at } from '../../lib/assert.ts';
import { type Location, CodeErrorException } from './code-error.ts';

/** The limit on the iterations of all loops together during one event. */
const ITERATIONS_MAX = 100_000;
/**
 * Once a loop has been found to be endless, it is stopped at this lower limit. This saves time, because shrinking a
 * failing run repeats the failure hundreds of times.
 */
const KNOWN_ENDLESS_ITERATIONS_MAX = 1000;
/** The first iterations of an event, up to this number, are not reported to `onIteration`. Most events need fewer. */
const UNOBSERVED_ITERATIONS = 12;

export interface Token {
  /** The keyword or punctuation itself, or a class of tokens such as `name` or `string`. */
  readonly type: string;
  readonly text: string;
  readonly end: number;
  /** Whether the token disappears with the types. */
  readonly isType: boolean;
  readonly beginsLine: boolean;
}

/**
 * A loop or an arrow function. Arrow functions count as loops, because they may be callbacks of methods such as
 * `forEach`.
 */
interface Loop {
  readonly location: Location;
  readonly isCallback: boolean;
}

export class LoopCounter {
  readonly #loops: Loop[] = [];
  readonly #onIteration: (location: Location) => void;
  /**
   * The number of iterations of each loop, counted from the moment at which the current event reached half of
   * `ITERATIONS_MAX`.
   */
  readonly #recentIterationCounts = new Map<Loop, number>();
  #iterationCount = 0;
  #iterationsMax = ITERATIONS_MAX;
  #endlessLoop: Loop | undefined;

  constructor(onIteration: (location: Location) => void) {
    this.#onIteration = onIteration;
  }

  /**
   * Inserts a call of `__countIteration` into every loop of a file, and returns the new text. The inserted code relies
   * on that call returning undefined. Line numbers stay the same.
   */
  instrument(text: string, tokens: readonly Token[], locate: (offset: number) => Location): string {
    let result = '';
    let copiedUpTo = 0;
    const insertAfter = ({ end }: Token, keyword: Token, template: string): void => {
      const id = this.#loops.length;
      this.#loops.push({ location: locate(keyword.end), isCallback: keyword.type === '=>' });
      result += text.slice(copiedUpTo, end) + template.replace('COUNT', `__countIteration(${id})`);
      copiedUpTo = end;
    };

    // For each open parenthesis, this stack has the token before it.
    const tokensBeforeParens: (Token | undefined)[] = [];
    for (const [i, token] of tokens.entries()) {
      const previous = tokens[i - 1];
      if (token.type === '(') tokensBeforeParens.push(previous);
      const tokenBeforeParen = token.type === ')' ? tokensBeforeParens.pop() : undefined;

      // These insertions work without knowing where the body of the loop ends.
      if (tokenBeforeParen?.type === 'for') insertAfter(token, tokenBeforeParen, ' if (COUNT); else ');
      if (previous?.type === 'while' && token.type === '(') insertAfter(token, previous, 'COUNT, ');
      if (previous?.type === '=>' && token.type === '{') insertAfter(token, previous, 'COUNT;');
      if (token.type === '=>' && tokens[i + 1]?.type !== '{') insertAfter(token, token, ' COUNT ? 0 : ');
    }
    return result + text.slice(copiedUpTo);
  }

  beginEvent(limitFactor: number): void {
    this.#iterationsMax = ITERATIONS_MAX * limitFactor;
    if (this.#recentIterationCounts.size > 0) this.#recentIterationCounts.clear();
    this.#iterationCount = 0;
  }

  /** Counts an iteration of a loop, and returns an error once the event has reached its iteration limit. */
  countIteration(id: number): CodeErrorException | undefined {
    if (++this.#iterationCount <= UNOBSERVED_ITERATIONS) return undefined;
    const loop = at(this.#loops, id);
    this.#onIteration(loop.location);
    if (loop === this.#endlessLoop && this.#iterationCount >= KNOWN_ENDLESS_ITERATIONS_MAX) {
      return createEndlessLoopError(loop);
    }
    if (this.#iterationCount < this.#iterationsMax / 2) return undefined;
    this.#recentIterationCounts.set(loop, (this.#recentIterationCounts.get(loop) ?? 0) + 1);
    if (this.#iterationCount < this.#iterationsMax) return undefined;
    // Identifies the endless loop. Its enclosing loops no longer iterate, and its nested loops iterate more often than
    // it does. Among the loops that are still iterating, it is therefore the one with the fewest iterations.
    const [endlessLoopEntry] = [...this.#recentIterationCounts]
      .filter(([, iterations]) => iterations > 1)
      .toSorted(([a, aCount], [b, bCount]) => Number(a.isCallback) - Number(b.isCallback) || aCount - bCount);
    this.#endlessLoop = endlessLoopEntry?.[0] ?? loop;
    return createEndlessLoopError(this.#endlessLoop);
  }
}

function createEndlessLoopError({ location, isCallback }: Loop): CodeErrorException {
  const message = isCallback ? 'This function is called again and again, without end.' : 'This loop does not end.';
  const remedy = 'Check that every iteration brings it closer to its end. It cannot wait for a reply or a timer.';
  return new CodeErrorException({ kind: 'limit', message, remedy, location });
}
