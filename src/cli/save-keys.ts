/** Writes a consistent copy of all keys to a file, for `export` and `snapshot save`. */
import { keysWith } from '../lib/key-range.ts';
import type { StorePage, StoreScan } from '../client/scan.ts';
import type { Args } from './args.ts';
import type { Context } from './command.ts';
import { EXIT } from './failure.ts';
import { openOutput } from './output-file.ts';
import type { CliOutput } from './output.ts';
import { ProgressLine, progressBar } from './progress.ts';
import { withStore } from './store.ts';
import { bytesText, counted } from './units.ts';

export interface Saved {
  readonly keys: number;
  readonly bytes: number;
  readonly revision: number;
}

/** What a command saves, and how it formats the file and its report. */
export interface Saving {
  readonly path: string;
  /** In latin-1. */
  readonly prefix: string;
  /** Called before any key of a cluster is read. */
  begin?(store: StoreScan['store']): Promise<void>;
  textOf(page: StorePage, store: StoreScan['store']): string | Promise<string>;
  /** The text after the last page. */
  end?(): string;
  report(saved: Saved, to: CliOutput): void;
}

/** Saves the keys. An interrupted command leaves no file. @returns the exit code */
export async function saveKeys(saving: Saving, args: Args, context: Context): Promise<number> {
  const { path, prefix } = saving;
  const signal = context.watchSignals();
  const file = openOutput(path, context, signal);
  const progress = new ProgressLine(context, args);
  try {
    const saved = await withStore(args, context, async (client): Promise<Saved> => {
      const expected = 'query' in client ? (await client.status())['data_bytes'] : undefined;
      let [keys, bytes, revision] = [0, 0, 0];
      for (const { store, pages } of await client.scans(keysWith(prefix))) {
        await saving.begin?.(store);
        for await (const page of pages) {
          revision = page.revision;
          keys += page.rows.length;
          for (const { key, value } of page.rows) bytes += key.length + value.length;
          await file.write(await saving.textOf(page, store));
          const name = counted(keys, 'key');
          const isWhole = prefix === '' && typeof expected === 'number';
          progress.show(isWhole ? progressBar(bytes, expected, name) : `Saved ${name}, ${bytesText(bytes)}`);
          if (signal.isStopped) break;
        }
      }
      await file.write(saving.end?.() ?? '');
      return { keys, bytes, revision };
    });
    if (signal.isStopped) return EXIT.interrupted;
    await file.commit();
    progress.clear();
    saving.report(saved, file.report);
    return EXIT.ok;
  } finally {
    progress.clear();
    file.abort();
    signal.release();
  }
}
