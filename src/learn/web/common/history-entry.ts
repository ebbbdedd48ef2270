/**
 * Stores what belongs to one entry of the browser's history, so that Back, Forward and a reload find it again, and a
 * link, which makes a new entry, does not. An entry cannot be changed once it has been left, so it holds only a key.
 * The record is in `sessionStorage`, which even a page that is being hidden can write at once.
 */

import { getValueAtPath, isObject, parseJson } from '../../../lib/validate.ts';

type EntryRecord = Readonly<Record<string, unknown>>;
type TabField = 'essayPlace' | 'essayEntryKey' | 'slide' | 'linkToken' | 'teacherSection';

/** The key of the record that belongs to the whole tab, whichever entry it shows. */
const TAB_KEY = 'oxide-kv.tab';

/** The entry that the page shows. The browser moves on to another one a moment before it tells the page. */
let shown = { key: '', hash: '' };
/** If the browser denies access to its storage, the records last until the page is closed or reloaded. */
const unstoredRecords = new Map<string, EntryRecord>();

/** Returns the key of the browser's current entry. A key that was given to another address does not count. */
function readKey(): string | undefined {
  const key = getValueAtPath(history.state, 'visitKey');
  const hash = getValueAtPath(history.state, 'hash');
  return typeof key === 'string' && hash === location.hash ? key : undefined;
}

/** A reload of the site around a frame gives the frame a new entry, so its first one is known by its address. */
function createKey(): string {
  const isFirstInFrame = document.readyState === 'loading' && window.parent !== window;
  return `oxide-kv.visit.${isFirstInFrame ? location.href : Math.random()}`;
}

/** Makes the browser's current entry the one that the page shows. */
export function openEntry(): void {
  shown = { key: readKey() ?? createKey(), hash: location.hash };
  keepEntry();
}

/**
 * Writes its key into the entry that is shown. Call this at every input, because Firefox clears the key without any
 * event if the student follows a link to the address that is already open.
 */
export function keepEntry(): void {
  const isUnmarked = location.hash === shown.hash && readKey() === undefined;
  if (isUnmarked) history.replaceState({ visitKey: shown.key, hash: shown.hash }, '');
}

/** Identifies the entry that is shown. Every view is drawn again when it changes. */
export function getEntryKey(): string {
  return shown.key;
}

/** Whether the browser has gone to another entry than the one that the page shows. */
export function hasLeftEntry(): boolean {
  return location.hash !== shown.hash || (readKey() ?? shown.key) !== shown.key;
}

/** Whether the browser has gone to another entry with the same address, which causes no `hashchange`. */
export function isEntrySuperseded(): boolean {
  return location.hash === shown.hash && hasLeftEntry();
}

/** Changes the address of the entry that is shown, and keeps its record. */
export function replaceAddress(fragment: string): void {
  if (hasLeftEntry()) return;
  shown = { ...shown, hash: `#${fragment}` };
  history.replaceState({ visitKey: shown.key, hash: shown.hash }, '', shown.hash);
}

/** Returns a record, by default that of the entry that is shown. Its fields are untrusted. */
export function readEntryRecord(key: string = shown.key): EntryRecord {
  try {
    const record = unstoredRecords.get(key) ?? parseJson(sessionStorage.getItem(key) ?? undefined);
    return isObject(record) ? record : {};
  } catch {
    return {};
  }
}

/** Replaces some fields in a record, by default in that of the entry that is shown. */
export function updateEntryRecord(fields: EntryRecord, key: string = shown.key): void {
  const record = { ...readEntryRecord(key), ...fields };
  try {
    sessionStorage.setItem(key, JSON.stringify(record));
    unstoredRecords.delete(key);
  } catch {
    unstoredRecords.set(key, record);
  }
}

/** Returns a text from the record of the tab, which outlasts both links and reloads. */
export function readTabText(name: TabField): string | undefined {
  const value = readEntryRecord(TAB_KEY)[name];
  return typeof value === 'string' ? value : undefined;
}

export function storeTabText(name: TabField, value: string | undefined): void {
  updateEntryRecord({ [name]: value }, TAB_KEY);
}
