/** Stores the levels solved in the terminal: one line in the user's configuration directory, encoded as in the page's URL. */
import { mkdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { isAbsolute, join } from 'node:path';
import type { SolvedKeeper } from '../demo/old-tui/session.ts';

/** A longer file is certainly another one. */
const BYTES_MAX = 1000;

/** Errors are ignored: without the file, the levels are just unsolved again. */
export class SolvedFile implements SolvedKeeper {
  readonly #directory: string;
  readonly #path: string;

  constructor(env: Readonly<Record<string, string | undefined>>, platform: string = process.platform) {
    this.#directory = join(configurationOf(env, platform), 'oxide-kv');
    this.#path = join(this.#directory, 'solved');
  }

  read(): string {
    try {
      const { size } = statSync(this.#path);
      return size > BYTES_MAX ? '' : readFileSync(this.#path, 'utf8').trim();
    } catch {
      return '';
    }
  }

  write(address: string): void {
    try {
      mkdirSync(this.#directory, { recursive: true });
      // Renamed, so that another terminal never reads half a line.
      const next = `${this.#path}.${process.pid}`;
      writeFileSync(next, `${address}\n`);
      renameSync(next, this.#path);
    } catch {
      // Ignored, see above.
    }
  }
}

/** The configuration directory, by the XDG specification, and on Windows. */
function configurationOf(env: Readonly<Record<string, string | undefined>>, platform: string): string {
  const directory = platform === 'win32' ? env['APPDATA'] : env['XDG_CONFIG_HOME'];
  return directory !== undefined && isAbsolute(directory) ? directory : join(homedir(), '.config');
}
