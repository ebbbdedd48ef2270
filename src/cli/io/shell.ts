/** Formats the arguments of the commands that messages suggest, so that users can paste those commands into a shell. */

/** Quotes a text so that the user's shell takes it as one word. A text without special characters stays as it is. */
export function quoteForShell(text: string, platform: string = process.platform): string {
  // PowerShell would expand these within double quotes. It also takes typographic quotes for plain ones.
  if (platform === 'win32' && /\$[^\\/ ]|[`“”„]/.test(text)) return `'${text.replaceAll(/['‘’‚‛]/g, '$&$&')}'`;
  // Only double quotes work in both cmd.exe and PowerShell, and no path on Windows contains one.
  if (platform === 'win32') return /^[\w./:\\+-]+$/.test(text) ? text : `"${text}"`;
  return /^[\w./:@%+-][\w./:@%+=,-]*$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}

/** Quotes a path for the user's shell, and keeps the command from taking it for an option. */
export function quotePathForShell(path: string): string {
  return quoteForShell(path.startsWith('-') ? `./${path}` : path);
}
