/**
 * Loaded with `--require` into every thread of a process, to observe it from outside the product. It appends one JSON
 * line to the file in THREAD_PROBE_FILE for each frame on a MessagePort, opened file, and start or end of a thread, and
 * for the steps of Raft cores.
 */
const fs = require('node:fs');
const { Session } = require('node:inspector');
const { syncBuiltinESMExports } = require('node:module');
const { MessagePort, threadId } = require('node:worker_threads');

const output = fs.openSync(process.env.THREAD_PROBE_FILE, 'a');

function record(kind, value) {
  fs.writeSync(output, `${JSON.stringify({ thread: threadId, kind, value })}\n`);
}

function recordFrame(kind, message) {
  if (message instanceof Uint8Array) record(kind, Buffer.from(message).toString('hex'));
}

const { postMessage, on } = MessagePort.prototype;
MessagePort.prototype.postMessage = function (message, transfer) {
  recordFrame('sent', message);
  postMessage.call(this, message, transfer);
};
MessagePort.prototype.on = function (event, listener) {
  if (event === 'message') on.call(this, event, (message) => recordFrame('received', message));
  return on.call(this, event, listener);
};

const { openSync } = fs;
fs.openSync = (path, ...rest) => {
  const descriptor = openSync(path, ...rest);
  record('opened', String(path));
  return descriptor;
};
syncBuiltinESMExports();

process.on('worker', (worker) => {
  const id = String(worker.threadId);
  worker.on('exit', () => record('ended', id));
});

// V8 counts the calls of every function, whichever file or bundle it comes from.
const session = new Session();
session.connect();
session.post('Profiler.enable');
session.post('Profiler.startPreciseCoverage', { callCount: true });
const raftScripts = new Set();

function recordSteps() {
  session.post('Profiler.takePreciseCoverage', (error, coverage) => {
    if (error) throw error;
    for (const { scriptId, functions } of coverage.result) {
      const called = functions.filter(({ ranges }) => ranges[0].count > 0).map((each) => each.functionName);
      if (called.includes('Raft')) raftScripts.add(scriptId);
      if (raftScripts.has(scriptId) && called.includes('step')) record('stepped', '');
    }
  });
}

setInterval(recordSteps, 200).unref();
process.on('exit', () => {
  recordSteps();
  record('exiting', '');
});
