/** The keys that the page passes to a session. */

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
