/** The words of scripts that only tests run: blocks of commands, options, faults of disks, changes of members. */
import { assert, at, defined } from '../../src/lib/assert.ts';
import { RAFT_CONFIG, type RaftConfig } from '../../src/raft/config.ts';
import type { NodeId } from '../../src/raft/entry.ts';
import type { RaftStatus } from '../../src/raft/messages.ts';
import type { MemberChange } from '../../src/raft/membership.ts';
import type { CallKind, CrashMode, Fault } from '../../src/sim/engine/disk.ts';
import { durationOf } from '../../src/lib/duration.ts';
import { nodeOf } from '../../src/sim/engine/selectors.ts';

/** A block of a script: its comments and commands as they stand, and the commands alone. */
interface Block {
  readonly input: string;
  readonly commands: readonly string[];
}

function blocksOf(script: string): readonly Block[] {
  return script
    .trimEnd()
    .split(/\n\n+/)
    .map((block) => {
      const [input = ''] = block.split(/^---$/m);
      const commands = input.split('\n').filter((row) => row.trim() !== '' && !row.startsWith('#'));
      return { input: input.trimEnd(), commands };
    });
}

/** The block with what its commands have shown. */
function told({ input, commands }: Block, shown: readonly string[]): string {
  if (commands.length === 0) return input;
  const output = shown.filter((text) => text !== '').join('\n');
  return `${input}\n---\n${output === '' ? 'ok' : output}`;
}

/** Runs every block of a script and puts the output beneath its commands; a block of comments only stays as it is. */
export function replay(script: string, run: (command: string) => string): string {
  const done = blocksOf(script).map((block) => told(block, block.commands.map(run)));
  return `${done.join('\n\n')}\n`;
}

/** The same with commands that take their time, one after the other. @param begin called before each block with commands */
export async function play(
  script: string,
  run: (command: string) => Promise<string>,
  begin: () => Promise<void> = () => Promise.resolve(),
): Promise<string> {
  const done: string[] = [];
  for (const block of blocksOf(script)) {
    const shown: string[] = [];
    if (block.commands.length > 0) await begin();
    for (const command of block.commands) shown.push(await run(command));
    done.push(told(block, shown));
  }
  return `${done.join('\n\n')}\n`;
}

/** The commands of a script, in order. */
export function commandsOf(script: string): readonly string[] {
  const commands: string[] = [];
  replay(script, (command) => {
    commands.push(command);
    return '';
  });
  return commands;
}

/** What a call of a disk does instead of working. */
export function faultOf(args: readonly string[]): Fault {
  const [name = 'EIO'] = args.filter((arg) => !arg.includes('='));
  if (name === 'powerCut') return { kind: 'powerCut' };
  if (name === 'dropPages') return { kind: 'dropPages', errno: 'EIO' };
  assert(name === 'EIO' || name === 'ENOSPC' || name === 'EMFILE', `Not a fault of a disk: ${name}`);
  return { kind: 'error', errno: name };
}

/** Whether a disk has such a call that scripts let fail. */
export function isCallKind(kind: string): kind is CallKind {
  return [
    'create',
    'open',
    'read',
    'write',
    'truncate',
    'sync',
    'rename',
    'remove',
    'syncDirectory',
  ].includes(kind);
}

/** What a power cut keeps. */
export function crashMode(mode: string): CrashMode {
  assert(mode === 'worst' || mode === 'best' || mode === 'any', `Not a way to lose power: ${mode}`);
  return mode;
}

/** The value of `name=value`. */
export function option(args: readonly string[], name: string): string | undefined {
  return args.find((arg) => arg.startsWith(`${name}=`))?.slice(name.length + 1);
}

/** The node that a word must name. */
export function id(arg: string | undefined): NodeId {
  return defined(nodeOf(arg ?? ''), `node called "${arg}"`);
}

/** A change of members: `add=4`. */
export function change(arg: string): MemberChange {
  const [kind = '', node] = arg.split('=');
  switch (kind) {
    case 'add':
      return { kind: 'add', node: id(node), address: '' };
    case 'learner':
      return { kind: 'addLearner', node: id(node), address: '' };
    case 'promote':
      return { kind: 'promote', node: id(node) };
    case 'remove':
      return { kind: 'remove', node: id(node) };
    default:
      throw new Error(`Not a change of members: ${arg}`);
  }
}

/** The time that a word must name. */
export function milliseconds(arg: string | undefined): number {
  return defined(durationOf(arg ?? ''), `time called "${arg}"`);
}

/** The fields of the core's configuration that are named, as `electionMs=300` or `leaseReads=on`. */
export function raftConfigOf(args: readonly string[]): Partial<RaftConfig> {
  const config: { -readonly [K in keyof RaftConfig]?: RaftConfig[K] } = {};
  const names = Object.keys(RAFT_CONFIG).filter((name): name is keyof RaftConfig => name in RAFT_CONFIG);
  for (const name of names) {
    const value = option(args, name);
    if (value === undefined) continue;
    if (
      name === 'leaseReads' ||
      name === 'preVote' ||
      name === 'checkQuorum' ||
      name === 'stickiness' ||
      name === 'noop'
    )
      config[name] = value === 'on';
    else config[name] = Number(value);
  }
  return config;
}

type Fields = Readonly<Record<string, string | number | boolean | readonly (string | number)[]>>;

/** What conditions may ask about the core of a node, and what else its cluster knows. */
export function fieldsOf(raft: RaftStatus, more: Fields): ReadonlyMap<string, string> {
  const { role, term, vote, leader, first, commit, applied, durable, config } = raft;
  const { voters, outgoing, learners } = config;
  const last = `${raft.last.index}@${raft.last.term}`;
  const core = { role, term, vote, leader, first, last, commit, applied, durable };
  const fields: Fields = { ...core, voters, outgoing, learners, ...more };
  return new Map(Object.entries(fields).map(([name, value]) => [name, String(value)]));
}

/** Compares fields with `field=value` pairs. @returns what was found instead */
export function mismatchOf(
  found: ReadonlyMap<string, string>,
  wanted: readonly string[],
): string | undefined {
  const wrong = wanted.filter((pair) => {
    const [name = '', value] = pair.split('=');
    return found.get(name) !== value;
  });
  if (wrong.length === 0) return undefined;
  return wrong.map((pair) => `${pair.split('=')[0]}=${found.get(at(pair.split('='), 0))}`).join(' ');
}
