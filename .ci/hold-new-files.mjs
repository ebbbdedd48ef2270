/**
 * Runs a Node.js script with a temporary directory of its own, and opens each new file there for a moment, as a virus
 * scanner does. Meanwhile, Windows refuses to replace the file or to remove its directory. Other systems do not mind.
 *
 * Usage: node .ci/hold-new-files.mjs SCRIPT [ARGUMENT…]
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdtempSync, openSync, statSync, watch } from 'node:fs';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const HOLD_MS = 20;

const folder = mkdtempSync(join(tmpdir(), 'oxide-kv-held-'));
let heldCount = 0;

function hold(path) {
  try {
    if (!statSync(path).isFile()) return;
    setTimeout(closeSync, HOLD_MS, openSync(path, 'r'));
    heldCount += 1;
  } catch (error) {
    // The file may be gone already, or be on its way out.
    if (!['ENOENT', 'EPERM', 'EBUSY'].includes(error.code)) throw error;
  }
}

// The event `rename` means that a name has appeared or disappeared.
const watcher = watch(folder, { recursive: true }, (event, name) => {
  if (event === 'rename' && name !== null) hold(join(folder, name));
});
const env = { ...process.env, TMPDIR: folder, TEMP: folder, TMP: folder };
const [code] = await once(spawn(process.execPath, process.argv.slice(2), { env, stdio: 'inherit' }), 'exit');
watcher.close();
await rm(folder, { recursive: true, force: true, maxRetries: 5 });
assert(heldCount > 0, 'No new file was seen');
process.stdout.write(`${heldCount} new files were held for ${HOLD_MS} ms each\n`);
process.exitCode = code ?? 1;
