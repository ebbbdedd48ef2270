/** Formats the arguments of the commands that messages suggest, so that users can paste those commands into a shell. */

import { replaceUnsafe } from '../../lib/text.ts';

/** Quotes a text so that the user's shell takes it as one word. A text without special characters stays as it is. */
export function quoteForShell(text: string, platform: string = process.platform): string {
  // PowerShell would expand these within double quotes. It also takes typographic quotes for plain ones.
  if (platform === 'win32' && /\$[^\\/ ]|[`"“”„]/.test(text)) return `'${text.replaceAll(/['‘’‚‛]/g, '$&$&')}'`;
  // Only double quotes work in both cmd.exe and PowerShell, and no path on Windows contains one.
  if (platform === 'win32') return /^[\w./:\\+-]+$/.test(text) ? text : `"${text}"`;
  if (/^[\w./:@%+-][\w./:@%+=,-]*$/.test(text)) return text;
  return `'${replaceUnsafe(text.toWellFormed().replaceAll("'", `'\\''`), spellBytes)}'`;
}

/** Spells a character as its bytes, within single quotes. A message would show a control character as a symbol. */
function spellBytes(character: string): string {
  return `'$'${encodeURIComponent(character).replaceAll('%', '\\x')}''`;
}

/** Quotes a path for the user's shell, and keeps the command from taking it for an option. */
export function quotePathForShell(path: string): string {
  return quoteForShell(path.startsWith('-') ? `./${path}` : path);
}
