// Preloaded into a node's process. While the file $SYNC_GATE exists, each sync creates $SYNC_GATE.held and blocks until
// one of the two files is removed.
const fs = require('node:fs');

const gate = process.env.SYNC_GATE;
const sync = fs.fdatasyncSync;
const cell = new Int32Array(new SharedArrayBuffer(4));
fs.fdatasyncSync = (descriptor) => {
  if (fs.existsSync(gate)) fs.writeFileSync(`${gate}.held`, '');
  while (fs.existsSync(gate) && fs.existsSync(`${gate}.held`)) Atomics.wait(cell, 0, 0, 2);
  sync(descriptor);
};
require('node:module').syncBuiltinESMExports();
