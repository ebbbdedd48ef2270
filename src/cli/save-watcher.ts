/**
 * Notices when files are saved. It polls their paths, because `fs.watch` loses a file that an editor saves by renaming another
 * over it, and reports nothing on many network and container file systems.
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
   * @param readAtMs the wall-clock time just before the caller read the files. A file that has changed since then counts as saved.
   */
  async add(paths: readonly string[], readAtMs: number = Infinity): Promise<void> {
    for (const path of paths.filter((each) => !this.#versions.has(each))) {
      const { version, changedAtMs } = await readVersion(path);
      this.#versions.set(path, changedAtMs >= readAtMs ? 'outdated' : version);
    }
  }

  /**
   * Resolves after a file has changed, or when `signal` aborts. A save may be several writes, so it waits until the changes stop.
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
