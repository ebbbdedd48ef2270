/**
 * Loaded with `--require` into every thread of a process, to slow its disk down from outside the product. Each sync
 * first blocks its thread for the number of milliseconds in the file that SLOW_SYNCS_FILE names. Without that file,
 * syncs are not delayed.
 */
const fs = require('node:fs');

const path = process.env.SLOW_SYNCS_FILE ?? '';
const cell = new Int32Array(new SharedArrayBuffer(4));

for (const name of ['fdatasyncSync', 'fsyncSync']) {
  const sync = fs[name];
  fs[name] = (descriptor) => {
    if (fs.existsSync(path)) Atomics.wait(cell, 0, 0, Number(fs.readFileSync(path, 'utf8')));
    sync(descriptor);
  };
}
require('node:module').syncBuiltinESMExports();
