/**
 * Detects when files are saved, by polling their paths. `fs.watch` is not used for two reasons: it loses track of a
 * file when an editor saves by renaming a temporary file over it, and it reports nothing on many network and container
 * file systems.
 */

import { stat } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';

const POLL_MS = 100;

export class SaveWatcher {
  /** The last known version of each file. A file that does not exist is watched, too. */
  readonly #versions = new Map<string, string>();

  /**
   * Watches more files.
   *
   * @param readAtMs the wall-clock time just before the caller read the files. A file that has changed since then
   *   counts as saved.
   */
  async add(paths: readonly string[], readAtMs: number = Infinity): Promise<void> {
    for (const path of paths.filter((each) => !this.#versions.has(each))) {
      const { version, changedAtMs } = await readVersion(path);
      this.#versions.set(path, changedAtMs >= readAtMs ? 'outdated' : version);
    }
  }

  /**
   * Resolves after a file has changed, or when `signal` aborts. A save may consist of several writes, so this method
   * waits until the changes stop.
   */
  async waitForSave(signal: AbortSignal): Promise<void> {
    let isSaved = false;
    while (!signal.aborted) {
      await sleep(POLL_MS);
      const hasChanged = await this.#poll();
      if (isSaved && !hasChanged) return;
      isSaved ||= hasChanged;
    }
  }

  async #poll(): Promise<boolean> {
    let hasChanged = false;
    for (const [path, knownVersion] of this.#versions) {
      const { version } = await readVersion(path);
      hasChanged ||= version !== knownVersion;
      this.#versions.set(path, version);
    }
    return hasChanged;
  }
}

async function readVersion(path: string): Promise<{ version: string; changedAtMs: number }> {
  const stats = await stat(path).catch(() => undefined);
  if (stats === undefined) return { version: 'missing', changedAtMs: 0 };
  const { ino, size, mtimeMs, ctimeMs } = stats;
  return { version: `${ino} ${size} ${mtimeMs} ${ctimeMs}`, changedAtMs: ctimeMs };
}
