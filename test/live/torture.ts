/** Implements `npm run tool -- torture`, which the help text below describes. */

import { describeMachine, printResult, printProgress, readArguments } from './report.ts';
import { appendResult, readResults, computeTotals } from './results.ts';
import type { TargetMode } from './targets.ts';
import { type TortureResult, torture } from './torture-run.ts';

const DESCRIPTION = `Injects faults into a store while clients use it, and ends with a verdict: whether an acknowledged write was
lost, and whether the history of the clients is linearizable. Exit code 1 after a violation, 130 after Ctrl-C.

  process-per-node  one "oxide-kv node" per node, with a proxy on every link: kill -9 of the leader, a follower or all nodes,
                    SIGSTOP and SIGCONT, restarts, partitions, slow links, connection resets, and two of these at once
  single-process    "oxide-kv serve" in a process of its own: kill -9 of the whole cluster
  threads           one thread per node in this process: threads are terminated or frozen

The history is saved as JSON lines (src/sim/linearizability/history.ts has the format), for external checkers.`;

const STATUS_CHARACTERS_MAX = 200;
/** One Ctrl-C may arrive twice: from the terminal, and from npm. */
const DUPLICATE_SIGNAL_WINDOW_MS = 300;

const args = readArguments('torture', DESCRIPTION, {
  mode: { help: 'process-per-node, single-process or threads', value: 'process-per-node' },
  minutes: { help: 'duration of the run; may be a fraction', value: '10' },
  cycles: { help: 'stop after this many faults; 0: no limit', value: '0' },
  nodes: { help: 'number of nodes', value: '3' },
  clients: { help: 'number of clients whose history is checked; each sends one request at a time', value: '8' },
  seed: { help: 'seed of the faults and clients, but not of the nodes; 0: random', value: '0' },
  snapshots: { help: 'writes between two snapshots of a node', value: '300' },
  data: { help: 'keep the data below this directory; empty: use a temporary one', value: '' },
  history: { help: 'file to save the history in; empty: save it only after a violation', value: '' },
  results: { help: 'file to add the result to, as one JSON line', value: '' },
  totals: { help: 'print the totals of this results file, and run nothing', value: '' },
});

if (args.text('totals') === '') {
  await run();
} else {
  printResult(
    Object.fromEntries(computeTotals(readResults(args.text('totals'))).map((sum) => [sum.commit, sum])),
    args.json,
  );
}

async function run(): Promise<void> {
  const settings = {
    mode: parseMode(args.text('mode')),
    seconds: args.decimal('minutes') * 60,
    cycles: args.number('cycles'),
    nodes: args.number('nodes'),
    clients: args.number('clients'),
    seed: args.number('seed') || 1 + Math.floor(Math.random() * 0xffff_fffe),
    snapshotEntries: args.number('snapshots'),
    dataDir: args.text('data'),
    historyPath: args.text('history'),
  };
  printProgress(`seed ${settings.seed}`);
  const controller = new AbortController();
  let firstSignalMs = Infinity;
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.on(signal, () => {
      // A second interrupt skips the final reads. The node processes exit when this process does.
      if (performance.now() - firstSignalMs > DUPLICATE_SIGNAL_WINDOW_MS) process.exit(130);
      firstSignalMs = Math.min(firstSignalMs, performance.now());
      if (controller.signal.aborted) return;
      printProgress('Stopping after the final reads and checks. Interrupt again to exit now');
      controller.abort();
    });
  }
  const statusLine = createStatusLine();
  const result = await torture(settings, statusLine, controller.signal);
  statusLine.showStatus('');
  const { signal } = controller;
  const fields = { verdict: formatVerdict(result), settings, interrupted: signal.aborted, ...result };
  if (args.text('results') !== '') appendResult(args.text('results'), 'torture', fields);
  printResult({ machine: describeMachine(), ...fields }, args.json);
  process.exitCode = result.violations.length > 0 ? 1 : signal.aborted ? 130 : 0;
}

function formatVerdict({ violations, undecidedGroups, checkedOperations, ledgerWrites }: TortureResult): string {
  if (violations.length > 0) return `FAILED: ${violations.length} violations`;
  const undecidedNote = undecidedGroups > 0 ? `, the checker gave up on ${undecidedGroups} groups of keys` : '';
  return `0 of ${ledgerWrites} acknowledged writes lost, ${checkedOperations} operations linearizable${undecidedNote}`;
}

/** Prints lines to standard error. On a terminal, a status line below them is updated in place. */
function createStatusLine(): {
  readonly log: (line: string) => void;
  readonly showStatus: (line: string) => void;
} {
  const { stderr } = process;
  if (!stderr.isTTY) return { log: printProgress, showStatus: () => undefined };
  let statusText = '';
  const redraw = (): void => {
    const width = Math.min(STATUS_CHARACTERS_MAX, (stderr.columns ?? 80) - 1);
    stderr.write(`\r\u001b[K${statusText.slice(0, width)}`);
  };
  return {
    log: (line) => {
      stderr.write(`\r\u001b[K${line}\n`);
      redraw();
    },
    showStatus: (line) => {
      statusText = line;
      redraw();
    },
  };
}

function parseMode(text: string): TargetMode {
  if (text === 'single-process' || text === 'process-per-node' || text === 'threads') return text;
  printProgress(`--mode is "${text}", expected process-per-node, single-process or threads`);
  return process.exit(64);
}
