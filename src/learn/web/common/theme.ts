/** The page follows the system's light or dark theme until the reader chooses one, which the browser then stores. */

import { getOrSetStoredValue } from './progress.ts';

export function toggleTheme(): void {
  const { dataset } = document.documentElement;
  const systemTheme = matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light';
  const theme = (dataset['theme'] ?? systemTheme) === 'dark' ? 'light' : 'dark';
  dataset['theme'] = theme;
  getOrSetStoredValue('theme', theme);
}

/** Call this before the page is first drawn. */
export function restoreTheme(): void {
  const theme = getOrSetStoredValue('theme');
  if (theme === 'light' || theme === 'dark') document.documentElement.dataset['theme'] = theme;
}
