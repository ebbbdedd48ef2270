/**
 * Identifies this window to the classroom server, which lets only one window lead the class. A reload must keep the id.
 * But a duplicated tab gets a copy of `sessionStorage`, so the id is stored there only while the page is unloaded.
 */

const STORAGE_KEY = 'oxide-kv.window';

const [storedId, storedTurn] = takeStoredWindow()?.split(' ') ?? [];
export const WINDOW_ID: string = storedId ?? String(Math.random());
let turnCount = Number(storedTurn) || 0;

/** Returns the number of the slide that this window is about to show. The numbers also go on after a reload. */
export function countTurn(): number {
  return ++turnCount;
}

function takeStoredWindow(): string | undefined {
  try {
    const stored = sessionStorage.getItem(STORAGE_KEY);
    sessionStorage.removeItem(STORAGE_KEY);
    return stored ?? undefined;
  } catch {
    return undefined;
  }
}

function storeWindow(): void {
  try {
    if (turnCount > 0) sessionStorage.setItem(STORAGE_KEY, `${WINDOW_ID} ${turnCount}`);
  } catch {
    // After a reload, the page is then a new window, which offers to take the lead.
  }
}

/** Call this once. A browser may keep an unloaded page in memory, and show it again without loading it. */
export function keepWindowId(): void {
  addEventListener('pagehide', storeWindow);
  addEventListener('pageshow', takeStoredWindow);
}
