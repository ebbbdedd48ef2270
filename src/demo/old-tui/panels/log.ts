/** The replicated log: a line for each node, a column for each index, so that differences are visible. */
import { width } from '../text.ts';

/** The longest form of `summary` that fits `cells`: all of it, the value, or the operation. Never half a word. */
export function wholeWords(summary: string, cells: number): string {
  const [, written = ''] = /^[^=]*=(.*)$/s.exec(summary) ?? [];
  // A list of members begins with a node.
  const [done = ''] = /^n\d/.test(summary)
    ? ['nodes']
    : (/^[a-z]{3,}/.exec(summary.replace('open ', '')) ?? []);
  const forms = [summary, written, written === '' ? done : ''];
  return forms.find((form) => form !== '' && width(form) <= cells) ?? (summary === '' ? '' : '…');
}
