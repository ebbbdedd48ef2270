/**
 * A strict JSON parser (RFC 8259). It rejects duplicate names, deep nesting, lone surrogates, and numbers out of range.
 */

import { OxideError } from '../lib/errors.ts';
import { parseJson as parseJsonText, describeValue } from '../lib/validate.ts';

/** A JSON value. In objects, `__proto__` is treated like any other property name. */
type JsonValue = string | number | boolean | null | readonly JsonValue[] | { readonly [name: string]: JsonValue };

export const JSON_DEPTH_MAX = 32;
/**
 * The maximum number of values in one text, which limits the memory for input such as `[[],[],…`. A typical request has
 * about a dozen values.
 */
export const JSON_VALUES_MAX = 1024;

const NUMBER = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
const NUMBER_CHARS_MAX = 64;
// oxlint-disable-next-line no-control-regex -- RFC 8259 §7 requires these characters to be escaped
const CONTROL_CHAR = /[\u0000-\u001f]/;

interface JsonOptions {
  /** Overrides {@link JSON_VALUES_MAX}. */
  readonly valuesMax?: number;
  /** Returns integers beyond the safe range as strings, instead of rounding them. */
  readonly largeIntegersAsStrings?: boolean;
}

/** Parses one JSON text. @throws OxideError `bad_request` with the position of the error, in UTF-16 units */
export function parseJson(text: string, options: JsonOptions = {}): JsonValue {
  return new Parser(text, options).parse();
}

class Parser {
  readonly #text: string;
  #position = 0;
  #depth = 0;
  #valueCount = 0;
  readonly #valuesMax: number;
  readonly #largeIntegersAsStrings: boolean;

  constructor(text: string, { valuesMax = JSON_VALUES_MAX, largeIntegersAsStrings = false }: JsonOptions) {
    this.#text = text;
    this.#valuesMax = valuesMax;
    this.#largeIntegersAsStrings = largeIntegersAsStrings;
  }

  parse(): JsonValue {
    const value = this.#parseValue();
    this.#skipSpace();
    if (this.#position < this.#text.length) this.#fail('text after the end of the value');
    return value;
  }

  #parseValue(): JsonValue {
    this.#valueCount += 1;
    if (this.#valueCount > this.#valuesMax) this.#fail(`more than ${this.#valuesMax} values`);

    this.#skipSpace();
    switch (this.#text.charAt(this.#position)) {
      case '{':
        return this.#parseNested(() => this.#parseObject());
      case '[':
        return this.#parseNested(() => this.#parseArray());
      case '"':
        return this.#parseString();
      case 't':
        return this.#parseLiteral('true', true);
      case 'f':
        return this.#parseLiteral('false', false);
      case 'n':
        return this.#parseLiteral('null', null);
      default:
        return this.#parseNumber();
    }
  }

  #parseNested(read: () => JsonValue): JsonValue {
    this.#depth += 1;
    if (this.#depth > JSON_DEPTH_MAX) this.#fail(`nested deeper than ${JSON_DEPTH_MAX}`);
    this.#position += 1;
    const value = read();
    this.#depth -= 1;
    return value;
  }

  #parseObject(): JsonValue {
    const members = new Map<string, JsonValue>();
    if (this.#consume('}')) return {};
    do {
      this.#skipSpace();
      const start = this.#position;
      const name = this.#parseString();
      if (members.has(name)) this.#fail(`duplicate field ${describeValue(name)}`, start);
      if (!this.#consume(':')) this.#fail('":" expected');
      members.set(name, this.#parseValue());
    } while (this.#consume(','));
    if (!this.#consume('}')) this.#fail('"," or "}" expected');
    return Object.fromEntries(members);
  }

  #parseArray(): JsonValue {
    const elements: JsonValue[] = [];
    if (this.#consume(']')) return elements;
    do elements.push(this.#parseValue());
    while (this.#consume(','));
    if (!this.#consume(']')) this.#fail('"," or "]" expected');
    return elements;
  }

  #parseString(): string {
    const start = this.#position;
    if (this.#text[start] !== '"') this.#fail('a string expected');
    let end = this.#text.indexOf('"', start + 1);
    while (end > 0 && this.#isEscaped(end)) end = this.#text.indexOf('"', end + 1);
    if (end < 0) this.#fail('a string without its closing quote', start);
    this.#position = end + 1;
    const raw = this.#text.slice(start + 1, end);
    if (!raw.includes('\\')) return CONTROL_CHAR.test(raw) ? this.#fail('a control character in a string', start) : raw;
    // `JSON.parse` decodes the escape sequences.
    const value = parseJsonText(`"${raw}"`);
    if (typeof value !== 'string') return this.#fail('a control character or an invalid escape in a string', start);
    // The text itself is well-formed, so only an escape sequence can produce half of a surrogate pair.
    return value.isWellFormed() ? value : this.#fail('a lone surrogate in a string', start);
  }

  /**
   * Whether the quote at `index` follows an odd number of backslashes. Each run of backslashes is counted once, so
   * parsing stays linear.
   */
  #isEscaped(index: number): boolean {
    let first = index;
    while (this.#text[first - 1] === '\\') first -= 1;
    return (index - first) % 2 === 1;
  }

  #parseNumber(): number | string {
    const start = this.#position;
    NUMBER.lastIndex = start;
    const match = NUMBER.exec(this.#text);
    if (match === null) {
      return this.#fail(start === this.#text.length ? 'unexpected end of input' : 'a JSON value expected');
    }
    const digits = match[0];
    this.#position += digits.length;
    const value = Number(digits);
    if (digits.length > NUMBER_CHARS_MAX || !Number.isFinite(value)) this.#fail('a number out of range', start);
    const isRounded = Number.isInteger(value) && !Number.isSafeInteger(value);
    return this.#largeIntegersAsStrings && isRounded ? digits : value;
  }

  #parseLiteral<T extends JsonValue>(word: string, value: T): T {
    if (!this.#text.startsWith(word, this.#position)) this.#fail('a JSON value expected');
    this.#position += word.length;
    return value;
  }

  /** Skips whitespace, and consumes the next character if it is `expected`. */
  #consume(expected: string): boolean {
    this.#skipSpace();
    if (this.#text[this.#position] !== expected) return false;
    this.#position += 1;
    return true;
  }

  #skipSpace(): void {
    for (;;) {
      const c = this.#text.charCodeAt(this.#position);
      if (c !== 0x20 && c !== 0x09 && c !== 0x0a && c !== 0x0d) return;
      this.#position += 1;
    }
  }

  #fail(problem: string, position: number = this.#position): never {
    throw new OxideError('bad_request', `Cannot parse JSON: ${problem} at position ${position}`);
  }
}
