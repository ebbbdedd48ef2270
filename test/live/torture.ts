/** Implements `npm run tool -- torture`, which the help text below describes. */
import { machine, print, printProgress, readArguments } from './report.ts';
import { appendResult, readResults, computeTotals } from './results.ts';
import type { Mode } from './targets.ts';
import { type TortureResult, torture } from './torture-run.ts';

const DESCRIPTION = `Hurts a store again and again while clients use it, and ends with a verdict: whether an acknowledged write was
lost, and whether all that clients saw has an order (linearizability). Exit code 1 when not, 130 after Ctrl-C.

  processes  "oxide-kv node" once a node, with a proxy in every link: kill -9 of the leader, of others, of all,
             SIGSTOP and SIGCONT, restarts, partitions, slow and torn connections, and two of these at once
  process    "oxide-kv serve" in a process of its own: kill -9 of the whole cluster
  threads    the cluster of the JS API: threads terminated or frozen

What clients did is written down as JSON lines (src/sim/linearizability/history.ts has the format), for judges from elsewhere.`;

const STATUS_CHARACTERS_MAX = 200;
/** One Ctrl-C may arrive twice: from the terminal, and from npm. */
const SAME_REQUEST_MS = 300;

const args = readArguments('torture', DESCRIPTION, {
  mode: { help: 'processes, process or threads', value: 'processes' },
  minutes: { help: 'how long; fractions are welcome', value: '10' },
  cycles: { help: 'stop after this many disturbances; 0: when the time is over', value: '0' },
  nodes: { help: 'nodes of the cluster', value: '3' },
  clients: { help: 'clients that read and write, each waiting for its answers', value: '8' },
  seed: { help: 'seed of the disturbances and the clients; processes stay random; 0: any', value: '0' },
  snapshots: { help: 'writes between two snapshots of a node', value: '300' },
  data: { help: 'keep the data, in a new directory in this one; empty: in a temporary one', value: '' },
  history: { help: 'file to keep the history in; empty: kept only when something is wrong', value: '' },
  results: { help: 'file to add the result to, as one JSON line', value: '' },
  totals: { help: 'sum up such a file instead', value: '' },
});

if (args.text('totals') === '') await run();
else
  print(
    Object.fromEntries(computeTotals(readResults(args.text('totals'))).map((sum) => [sum.commit, sum])),
    args.json,
  );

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
    history: args.text('history'),
  };
  printProgress(`seed ${settings.seed}`);
  const interrupted = new AbortController();
  let askedMs = Infinity;
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.on(signal, () => {
      // A second interrupt skips the final reads. The nodes exit with this process.
      if (performance.now() - askedMs > SAME_REQUEST_MS) process.exit(130);
      askedMs = Math.min(askedMs, performance.now());
      if (interrupted.signal.aborted) return;
      printProgress('Ending: the last reads, and the verdict. Once more ends at once');
      interrupted.abort();
    });
  }
  const screen = createStatusLine();
  const result = await torture(settings, screen, interrupted.signal);
  screen.status('');
  const { signal } = interrupted;
  const fields = { verdict: formatVerdict(result), settings, interrupted: signal.aborted, ...result };
  if (args.text('results') !== '') appendResult(args.text('results'), 'torture', fields);
  print({ machine: machine(), ...fields }, args.json);
  process.exitCode = result.violations.length > 0 ? 1 : signal.aborted ? 130 : 0;
}

function formatVerdict({ violations, undecided, checked, ledgerWrites }: TortureResult): string {
  if (violations.length > 0) return `WRONG: ${violations.length} violations`;
  const doubt = undecided > 0 ? `, ${undecided} groups of keys undecided` : '';
  return `0 of ${ledgerWrites} acknowledged writes lost, ${checked} operations linearizable${doubt}`;
}

/** Prints lines to standard error. On a terminal, a status line below them is updated in place. */
function createStatusLine(): {
  readonly log: (line: string) => void;
  readonly status: (line: string) => void;
} {
  const { stderr } = process;
  if (!stderr.isTTY) return { log: printProgress, status: () => undefined };
  let shown = '';
  const show = (): void => {
    const width = Math.min(STATUS_CHARACTERS_MAX, (stderr.columns ?? 80) - 1);
    stderr.write(`\r\u001b[K${shown.slice(0, width)}`);
  };
  return {
    log: (line) => {
      stderr.write(`\r\u001b[K${line}\n`);
      show();
    },
    status: (line) => {
      shown = line;
      show();
    },
  };
}

function parseMode(text: string): Mode {
  if (text === 'process' || text === 'processes' || text === 'threads') return text;
  printProgress(`--mode is "${text}", expected processes, process or threads`);
  return process.exit(64);
}
