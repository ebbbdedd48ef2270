/**
 * Decodes a terminal's input into keys. Chunks may end anywhere: inside of an arrow key, a UTF-8 character or a paste.
 * Reports (mouse, focus, replies to queries) are dropped as a whole. `node:readline` would pass on the digits of a mouse
 * report as keys, and in the demo a digit selects a node.
 */
import { displayText, fromLatin1, latin1 } from '../../lib/bytes.ts';

/** Keys that type no character. */
export type KeyName =
  | 'enter'
  | 'escape'
  | 'tab'
  | 'shiftTab'
  | 'backspace'
  | 'delete'
  | 'up'
  | 'down'
  | 'left'
  | 'right'
  | 'home'
  | 'end'
  | 'pageUp'
  | 'pageDown';

export type Key =
  | { readonly kind: 'char'; readonly char: string }
  | { readonly kind: 'named'; readonly name: KeyName }
  /** Ctrl with a lower-case letter. */
  | { readonly kind: 'ctrl'; readonly letter: string }
  /** Text pasted as a whole (bracketed paste); may hold anything. */
  | { readonly kind: 'paste'; readonly text: string };

/** A key in one word: `a`, `escape`, `ctrl-c`, `paste`. */
export function keyName(key: Key): string {
  if (key.kind === 'char') return key.char;
  if (key.kind === 'ctrl') return `ctrl-${key.letter}`;
  return key.kind === 'paste' ? key.kind : key.name;
}

/** How long a lone ESC may wait for the rest of its sequence before it counts as the Esc key. */
export const ESCAPE_WAIT_MS = 40;

/** Bytes of an unfinished sequence that are kept; a longer one is dropped. */
const SEQUENCE_BYTES_MAX = 4096;
const PASTE_BYTES_MAX = 65_536;
const PASTE_BEGIN = '\u001b[200~';
const PASTE_END = '\u001b[201~';

const CONTROLS: ReadonlyMap<string, KeyName> = new Map([
  ['\r', 'enter'],
  ['\n', 'enter'],
  ['\t', 'tab'],
  ['\b', 'backspace'],
  ['\u007f', 'backspace'],
]);

/** By the characters after `ESC [` or `ESC O`. */
const SEQUENCES: ReadonlyMap<string, KeyName> = new Map([
  ['A', 'up'],
  ['B', 'down'],
  ['C', 'right'],
  ['D', 'left'],
  ['H', 'home'],
  ['F', 'end'],
  ['Z', 'shiftTab'],
  ['1~', 'home'],
  ['3~', 'delete'],
  ['4~', 'end'],
  ['5~', 'pageUp'],
  ['6~', 'pageDown'],
  ['7~', 'home'],
  ['8~', 'end'],
]);

/* oxlint-disable no-control-regex -- control characters are what terminals send */

/** A character in UTF-8, or invalid bytes up to where one can begin. */
const CHARACTER =
  /[^\u001b\u0080-\u00ff]|[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[\x80-\xc1\xf5-\xff]|[\xc2-\xf4][\x80-\xbf]*(?=[^\x80-\xbf])/;

/**
 * The forms of input, a character for each byte, with the key that the group makes. The first match counts; without one, the
 * sequence is unfinished.
 */
const FORMS: readonly (readonly [form: RegExp, keyOf?: (group: string) => Key | undefined])[] = [
  [/^\u001b\[200~([^]*?)\u001b\[201~/, (text) => ({ kind: 'paste', text: decoded(text) })],
  [/^\u001b(?=\u001b)/, () => named('escape')],
  // The oldest form of a mouse report has three more raw bytes.
  [/^\u001b\[M[^]{3}/],
  // A sequence that the next one cuts short.
  [/^\u001b\[[^@-~\u001b]*(?=\u001b)/],
  [/^\u001b\[(?!M|200~)([^@-~\u001b]*[@-~])/, sequenceKey],
  [/^\u001bO([^])/, sequenceKey],
  // OSC, DCS, SOS, PM, APC: an answer to a query; it ends with BEL or ESC \.
  [/^\u001b[\]PX^_][^]*?(?:\u0007|\u001b\\)/],
  // Alt with a key is not that key: "Alt-c" must not crash a node.
  [new RegExp(`^\u001b(?![[O\\]PX^_])(?:${CHARACTER.source})`)],
  [new RegExp(`^(${CHARACTER.source})`), characterKey],
];

/* oxlint-enable no-control-regex */

/** Decodes the input of one terminal. Holds at most one unfinished sequence. */
export class KeyDecoder {
  /** The input that is not decoded yet, a character for each byte. */
  #rest = '';

  /** Whether an unfinished sequence waits; after {@link ESCAPE_WAIT_MS} without input call {@link flush}. */
  get isPending(): boolean {
    return this.#rest !== '';
  }

  /** The keys completed by these bytes, in order. */
  push(bytes: Uint8Array): readonly Key[] {
    this.#rest += latin1(bytes);
    const keys: Key[] = [];
    for (let found = this.#take(); found !== undefined; found = this.#take()) keys.push(...found);
    if (this.#rest.startsWith(PASTE_BEGIN)) {
      // Keeps the beginning of a longer paste, and a few bytes in which its end may have begun.
      if (this.#rest.length > 2 * PASTE_BYTES_MAX)
        this.#rest = `${this.#rest.slice(0, PASTE_BYTES_MAX + PASTE_BEGIN.length)} ${this.#rest.slice(-PASTE_END.length)}`;
    } else if (this.#rest.length > SEQUENCE_BYTES_MAX) this.#rest = '';
    return keys;
  }

  /** Call it when no more input came: a lone ESC is the Esc key; any other unfinished sequence is dropped. */
  flush(): readonly Key[] {
    if (this.#rest.startsWith(PASTE_BEGIN)) return [];
    const isEscape = this.#rest === '\u001b';
    this.#rest = '';
    return isEscape ? [named('escape')] : [];
  }

  /** Decodes the next key; undefined if its sequence is unfinished. */
  #take(): readonly Key[] | undefined {
    for (const [form, keyOf] of FORMS) {
      const found = form.exec(this.#rest);
      if (found === null) continue;
      this.#rest = this.#rest.slice(found[0].length);
      const key = keyOf?.(found[1] ?? '');
      return key === undefined ? [] : [key];
    }
    return undefined;
  }
}

function named(name: KeyName): Key {
  return { kind: 'named', name };
}

function sequenceKey(body: string): Key | undefined {
  const name = SEQUENCES.get(body);
  return name && named(name);
}

function characterKey(bytes: string): Key | undefined {
  const name = CONTROLS.get(bytes);
  if (name !== undefined) return named(name);
  const char = decoded(bytes);
  const code = char.codePointAt(0) ?? 0;
  if (code >= 1 && code <= 26) return { kind: 'ctrl', letter: String.fromCharCode(code + 0x60) };
  const isText = code >= 0x20 && (code < 0x7f || code > 0x9f) && code !== 0xfffd;
  return isText ? { kind: 'char', char } : undefined;
}

function decoded(bytes: string): string {
  return displayText(fromLatin1(bytes.slice(0, PASTE_BYTES_MAX)));
}
