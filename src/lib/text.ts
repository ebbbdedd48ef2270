/**
 * Makes untrusted text safe for terminals, where it could otherwise move the cursor, fake links, or write to the
 * clipboard, and for logs, where it could reveal a secret.
 */

/*
 * These characters are unsafe: C0, DEL and C1; the Arabic letter mark; zero-width and bidi controls; line and paragraph
 * separators; invisible operators; the byte order mark; interlinear annotations; tag characters; and lone surrogates.
 * Joiners and variation selectors only change how the preceding character looks, and Persian, Hindi and emoji need
 * them. They are therefore safe after a character whose look they can change, and unsafe elsewhere, where they would be
 * invisible.
 */
const UNSAFE_CHARACTER =
  // oxlint-disable-next-line no-control-regex -- matching control characters is the purpose
  /[\u0000-\u001f\u007f-\u009f\u00ad\u061c\u180e\u200b\u200e\u200f\u2028-\u202e\u2060-\u206f\ufeff\ufff9-\ufffb\u{e0000}-\u{e00ff}\u{e01f0}-\u{e0fff}]|(?:(?<![\p{L}\p{M}\p{S}])|(?<=\p{ASCII}))[\u200c\u200d]|(?:(?<![\p{L}\p{N}\p{P}\p{S}])|(?<=[A-Za-z]))\p{Variation_Selector}|\p{Surrogate}/gu;

/**
 * Replaces each character that could control a terminal with a visible form: ESC with ␛, others like ⟨U+202E⟩. It is
 * idempotent.
 */
export function sanitize(text: string): string {
  return replaceUnsafe(text, (c) => {
    const code = c.codePointAt(0) ?? 0;
    if (code < 0x20) return String.fromCharCode(0x2400 + code);
    if (code === 0x7f) return '\u2421';
    return `⟨U+${code.toString(16).toUpperCase().padStart(4, '0')}⟩`;
  });
}

/** Replaces each character that could control a terminal. A character may be two UTF-16 units long. */
export function replaceUnsafe(text: string, replacer: (character: string) => string): string {
  // Compiling the full pattern takes longer than most commands need for their output.
  return /[^ -~]/.test(text) ? text.replace(UNSAFE_CHARACTER, replacer) : text;
}

/** A key that was cut short ends with the quotation that it stands in. */
const PRIVATE_KEY = /-----BEGIN [A-Z\d ]*PRIVATE KEY-----.*?(?:-----END [A-Z\d ]*-----|(?=["'])|$)/gs;
/** These two patterns match only from the start of a word, which keeps their work linear. */
const PASSWORD_IN_URL = /(?<!\S)([^\s:]*:\/\/[^\s:/]*:)\S*@/g;
const PASSWORD_BEFORE_ADDRESS = /(?<!\S)([^\s:]*:)(?!\/\/)\S*@(?=[\w.[-]*:)/g;

/**
 * Hides the secrets that can be recognized wherever they stand: a private key in PEM format, and the password in
 * `SCHEME://NAME:PASSWORD@` or `NAME:PASSWORD@HOST:PORT`. An error that quotes its input passes through this function,
 * because errors end up in logs.
 */
export function hideSecrets(text: string): string {
  return text
    .replaceAll(PRIVATE_KEY, '(a private key)')
    .replaceAll(PASSWORD_IN_URL, '$1…@')
    .replaceAll(PASSWORD_BEFORE_ADDRESS, '$1…@');
}

/** Splits a text at commas, trims the parts, and drops empty ones. */
export function splitList(text: string): readonly string[] {
  return text
    .split(',')
    .map((part) => part.trim())
    .filter((part) => part !== '');
}
