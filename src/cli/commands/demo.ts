/** `oxide-kv demo`: a cluster in a terminal UI, or as plain lines without a terminal. */
import { resolve } from 'node:path';
import type { ClusterOptions } from '../../cluster/api.ts';
import type { ShownCluster } from '../../sim/time-travel/api.ts';
import { isStart, START, TOUR } from '../../demo/lessons/tour.ts';
import type { Place } from '../../demo/lessons/lesson.ts';
import { at } from '../../lib/assert.ts';
import { nearest } from '../../lib/nearest.ts';
import { CLIENT_PORT_OPTION, clientPortOf } from '../addresses.ts';
import { given } from '../../lib/options.ts';
import type { Args } from '../args.ts';
import type { CliCommand, Context } from '../command.ts';
import { ENGINE_OPTION, engineOf } from '../engine-option.ts';
import { EXIT, UsageError } from '../failure.ts';
import { SCREEN_OPTIONS } from '../screen-options.ts';
import { showCluster, untilStopped } from '../show-cluster.ts';

const { positions: PAGES } = TOUR;
/** The defaults are those of the first page of the tour. */
const { nodes: NODES, seed: SEED } = at(PAGES, 0);

/** Ends with `q`, Ctrl-C or a signal; stops the cluster and removes its data unless `--data` was given. */
export const command: CliCommand = {
  name: 'demo',
  positionals: [],
  description: [
    'Runs a cluster of real nodes, each a thread with its own disk directory, and shows it in a terminal UI: crash, freeze, cut off, partition and repair nodes, add, remove and replace them, write keys, and watch what Raft does and why. A new cluster of five nodes starts with a client that keeps writing: try to make the cluster lose a write. Press T for a ten-minute tour, or Esc for free play. With --seed or a new --data directory, the demo starts with the tour. Press ? for the keys and q to quit.',
    'Every node has a port for clients too (9001 and up), so that "oxide-kv set", "get" and "nc" work from another terminal. The data is temporary unless --data DIR is given.',
    'Space starts and stops time, and [ and ] set its speed. Press "." to advance by one turn of a node, and ">" to advance to the next important event; "," and "<" go back in the same steps. If you act in the past, the run changes from that moment on. Press u to undo your last act. The same seed and key presses give the same run. While time is stopped, other programs get the error "paused". With --clock real the nodes run in real time, as those of "oxide-kv serve" do.',
    'With --web, browsers show the cluster as a picture, for a projector or a class: the address is at the bottom of the screen. That page is read-only. Under the path /own, each browser gets a cluster of its own, and your screen shows the progress of all participants. By default only this machine can connect; --web-host 0.0.0.0 opens the page to the network. --web also works without a terminal.',
    'With --script the commands that can be typed after ":" come from a file, one on each line, such as "crash n1", "write color red", "run until leader" and "expect color = red on n2". They run in virtual time at full speed, and are printed with their events. A write completes only when later lines advance time. The exit code is 0 if every expectation held, 1 if one did not, and 64 for an invalid line.',
    'Without a terminal, or with --plain, each event is one line; Ctrl-C ends it.',
  ],
  options: {
    '-n, --nodes N': 'Number of nodes of a new cluster, 1 to 9 (default 5)',
    '-d, --data DIR': 'Keep the data in DIR (default: temporary)',
    ...ENGINE_OPTION,
    '--seed N': `Seed of all random numbers: the same seed and key presses give the same run (default ${SEED}; random in real time)`,
    ...CLIENT_PORT_OPTION,
    '--tour N': `Begin with page N of the tour, 1 to ${PAGES.length}`,
    '--level NAME':
      'Begin with a level, such as two-kings; "list" prints all. Your progress is stored in your configuration directory',
    '--clock CLOCK': 'virtual, which can be stopped, or real (default virtual)',
    '--script FILE': 'Run the commands in FILE, or in standard input for "-", and check their expectations',
    ...SCREEN_OPTIONS,
  },
  examples: {
    'oxide-kv demo': 'Five nodes in the terminal',
    'oxide-kv demo --tour 9': 'Go on with the tour where you stopped',
    'oxide-kv demo --level two-kings': 'Play a level',
    'oxide-kv demo --nodes 3 --seed 7': 'Three nodes, with another seed for the election timeouts',
    'oxide-kv demo --clock real': 'Run in real time',
    'oxide-kv demo --web --web-host 0.0.0.0': 'A class watches in its browsers',
    'oxide-kv demo --script lesson.txt': 'Run commands and expectations, for a test',
    'oxide-kv demo --plain': 'Print events as lines, for a log',
    'oxide-kv demo --screen-reader': 'For a screen reader: events as sentences, and typed commands',
  },
  async run(args, context) {
    const found = await nodesIn(args.text('data'));
    const nodes = args.integer('nodes', { min: 1, max: 9 }, found ?? NODES);
    const options = readOptions(args, nodes === found ? undefined : nodes);
    const isVirtualTime = isVirtual(args);
    const path = args.text('script');
    if (path !== undefined) return await runScriptFile(path, args, options, context);
    if (args.text('level') === 'list') return await listLevels(context);
    const asked = args.integer('tour', { min: 1, max: PAGES.length }, undefined);
    const level = await levelOf(args);
    const canLearn = isVirtualTime && found === undefined;
    if ((asked !== undefined || level !== undefined) && !canLearn)
      throw new UsageError(
        'The tour and the levels need virtual time and a new cluster',
        'Leave out --clock and --data',
      );
    // With a screen reader the demo begins with the tour: in the opening, time would run ahead of the speech.
    const isSpoken = args.has('screen-reader') || context.env['INK_SCREEN_READER'] === 'true';
    // The opening has a seed of its own, and writes data.
    const isOwn = options.seed !== undefined || options.dataDir !== undefined;
    const page = asked ?? (isSpoken || isOwn ? 1 : undefined);
    const first = page === undefined ? START : { lesson: TOUR, index: page - 1 };
    const place = level ?? (canLearn && (asked !== undefined || nodes === NODES) ? first : undefined);
    // While the first page is read, the cluster starts in the state of the second page.
    const eager =
      place !== undefined && isStart(place) && (options.seed ?? SEED) === SEED
        ? at(place.lesson.positions, 0).eager
        : [];
    const start = async (hasKeys: boolean): Promise<ShownCluster> => {
      if (isVirtualTime) return await (hasKeys ? startVirtual(options, eager) : startRunning(options));
      const { Cluster } = await import('../../cluster/cluster.ts');
      return await Cluster.start(options);
    };
    return await showCluster({ nodes, start, place }, args, context);
  },
};

/** The position of the level in `--level`. */
async function levelOf(args: Args): Promise<Place | undefined> {
  const name = args.text('level');
  if (name === undefined) return undefined;
  if (args.has('tour'))
    throw new UsageError('A level is not part of the tour', 'Leave out --tour or --level');
  const { LEVELS } = await import('../../demo/lessons/levels.ts');
  const { PLACES } = await import('../../demo/lessons/address.ts');
  const names = LEVELS.map((level) => level.name);
  const found = names.includes(name) ? PLACES.get(name) : undefined;
  if (found !== undefined) return found;
  const near = nearest(name, names);
  const hint = near === undefined ? 'To see all: oxide-kv demo --level list' : `Did you mean "${near}"?`;
  throw new UsageError(`There is no level "${name}"`, hint);
}

async function listLevels({ out }: Context): Promise<number> {
  const { LEVELS } = await import('../../demo/lessons/levels.ts');
  const width = Math.max(...LEVELS.map(({ name }) => name.length));
  for (const { name, title } of LEVELS) out.line(`${name.padEnd(width)}  ${title}`);
  return EXIT.ok;
}

/** The number of nodes in a data directory; undefined for a new one. */
async function nodesIn(data: string | undefined): Promise<number | undefined> {
  if (data === undefined) return undefined;
  const { ClusterIdentity } = await import('../../cluster/identity.ts');
  const { NodeFileSystem } = await import('../../storage/fs.ts');
  return ClusterIdentity.highestIn(new NodeFileSystem(), resolve(data));
}

function readOptions(args: Args, nodes: number | undefined): ClusterOptions {
  const seed = args.integer('seed', { min: 0, max: 0xffff_ffff }, undefined);
  const data = args.text('data');
  return {
    clientPorts: { basePort: clientPortOf(args) },
    ...engineOf(args),
    ...given({ nodes, seed, dataDir: data && resolve(data) }),
  };
}

/** The value of `--clock`. */
function isVirtual(args: Args): boolean {
  const clock = args.text('clock') ?? 'virtual';
  if (clock !== 'real' && clock !== 'virtual')
    throw new UsageError(`Option --clock is "${clock}", expected virtual or real`);
  return clock === 'virtual';
}

async function runScriptFile(
  path: string,
  args: Args,
  options: ClusterOptions,
  context: Context,
): Promise<number> {
  const unfit = ['clock', 'client-port'].find((name) => args.text(name) !== undefined);
  if (unfit !== undefined)
    throw new UsageError(
      `Option --${unfit} does nothing for a script: it runs in virtual time`,
      'Leave it out',
    );
  const { openScript, playScript } = await import('../script-run.ts');
  const script = await openScript(path, context);
  const start = (): Promise<ShownCluster> => startVirtual({ ...options, clientPorts: false });
  return await untilStopped({ start }, false, context, (cluster, stopped) =>
    playScript({ script, cluster, stopped, json: args.has('json'), context }),
  );
}

async function startVirtual(options: ClusterOptions, eager: readonly number[] = []): Promise<ShownCluster> {
  const { VirtualCluster } = await import('../../sim/time-travel/virtual-cluster.ts');
  const { breaker } = await import('../../sim/mutants/index.ts');
  return await VirtualCluster.start({ ...options, seed: options.seed ?? SEED, eager, breaker });
}

/** For a demo without keys: time runs, at real speed. */
async function startRunning(options: ClusterOptions): Promise<ShownCluster> {
  const cluster = await startVirtual(options);
  while ((cluster.view().time?.speed ?? 1) < 1) cluster.time?.steer('faster');
  cluster.time?.steer('run');
  return cluster;
}
