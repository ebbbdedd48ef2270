/** Parses the parts of test scripts: blocks of commands, options, disk faults and membership changes. */

import { assert, at, defined } from '../../src/lib/assert.ts';
import { parseDuration } from '../../src/lib/duration.ts';
import type { NodeId } from '../../src/raft/entry.ts';
import type { MemberChange } from '../../src/raft/membership.ts';
import type { RaftStatus } from '../../src/raft/messages.ts';
import { RAFT_SETTINGS, type RaftSettings } from '../../src/raft/settings.ts';
import type { CallKind, CrashMode, Fault } from '../../src/sim/engine/disk.ts';
import { parseNodeId } from '../../src/sim/engine/selectors.ts';

/**
 * A block of a script. `input` is its original text, including comments, and `commands` holds only its command lines.
 */
interface Block {
  readonly input: string;
  readonly commands: readonly string[];
}

function parseBlocks(script: string): readonly Block[] {
  return script
    .trimEnd()
    .split(/\n\n+/)
    .map((block) => {
      const [input = ''] = block.split(/^---$/m);
      const commands = input.split('\n').filter((line) => line.trim() !== '' && !line.startsWith('#'));
      return { input: input.trimEnd(), commands };
    });
}

/** Formats a block together with the output of its commands. */
function formatBlock({ input, commands }: Block, outputs: readonly string[]): string {
  if (commands.length === 0) return input;
  const output = outputs.filter((text) => text !== '').join('\n');
  return `${input}\n---\n${output === '' ? 'ok' : output}`;
}

/**
 * Runs every block of a script, and puts the output below its commands. A block that has only comments is left
 * unchanged.
 */
export function runScript(script: string, run: (command: string) => string): string {
  const formattedBlocks = parseBlocks(script).map((block) => formatBlock(block, block.commands.map(run)));
  return `${formattedBlocks.join('\n\n')}\n`;
}

/**
 * Like {@link runScript}, for asynchronous commands, which run in order. Calls `onBlockStart` before each block that
 * has commands.
 */
export async function runScriptAsync(
  script: string,
  run: (command: string) => Promise<string>,
  onBlockStart: () => Promise<void> = () => Promise.resolve(),
): Promise<string> {
  const formattedBlocks: string[] = [];
  for (const block of parseBlocks(script)) {
    const outputs: string[] = [];
    if (block.commands.length > 0) await onBlockStart();
    for (const command of block.commands) outputs.push(await run(command));
    formattedBlocks.push(formatBlock(block, outputs));
  }
  return `${formattedBlocks.join('\n\n')}\n`;
}

export function listCommands(script: string): readonly string[] {
  const commands: string[] = [];
  runScript(script, (command) => {
    commands.push(command);
    return '';
  });
  return commands;
}

/** Parses the fault to inject into a disk call. The default is EIO. */
export function parseFault(args: readonly string[]): Fault {
  const [name = 'EIO'] = args.filter((arg) => !arg.includes('='));
  if (name === 'powerCut') return { kind: 'powerCut' };
  if (name === 'dropPages') return { kind: 'dropPages', errno: 'EIO' };
  assert(name === 'EIO' || name === 'ENOSPC' || name === 'EMFILE', `Unknown disk fault: ${name}`);
  return { kind: 'error', errno: name };
}

/** Whether scripts can make this kind of disk call fail. */
export function isCallKind(kind: string): kind is CallKind {
  return ['create', 'open', 'read', 'write', 'truncate', 'sync', 'rename', 'remove', 'syncDirectory'].includes(kind);
}

/** Parses the mode that decides what a power cut keeps. */
export function parseCrashMode(mode: string): CrashMode {
  assert(mode === 'loseAll' || mode === 'keepAll' || mode === 'random', `Unknown power cut mode: ${mode}`);
  return mode;
}

/** Returns the value of `name=value`. */
export function getOption(args: readonly string[], name: string): string | undefined {
  return args.find((arg) => arg.startsWith(`${name}=`))?.slice(name.length + 1);
}

export function parseId(arg: string | undefined): NodeId {
  return defined(parseNodeId(arg ?? ''), `node id "${arg}"`);
}

/** Parses a membership change such as `add=4`. */
export function parseMemberChange(arg: string): MemberChange {
  const [kind = '', node] = arg.split('=');
  switch (kind) {
    case 'add':
      return { kind: 'add', node: parseId(node), address: '' };
    case 'learner':
      return { kind: 'addLearner', node: parseId(node), address: '' };
    case 'promote':
      return { kind: 'promote', node: parseId(node) };
    case 'remove':
      return { kind: 'remove', node: parseId(node) };
    default:
      throw new Error(`Unknown membership change: ${arg}`);
  }
}

export function parseMilliseconds(arg: string | undefined): number {
  return defined(parseDuration(arg ?? ''), `duration "${arg}"`);
}

/** Parses fields of the core's configuration, such as `electionMs=300` or `leaseReads=on`. */
export function parseRaftSettings(args: readonly string[]): Partial<RaftSettings> {
  const settings: { -readonly [K in keyof RaftSettings]?: RaftSettings[K] } = {};
  const names = Object.keys(RAFT_SETTINGS).filter((name): name is keyof RaftSettings => name in RAFT_SETTINGS);
  for (const name of names) {
    const value = getOption(args, name);
    if (value === undefined) continue;
    if (
      name === 'leaseReads' ||
      name === 'preVote' ||
      name === 'checkQuorum' ||
      name === 'stickiness' ||
      name === 'noop' ||
      name === 'restoresCommit'
    ) {
      settings[name] = value === 'on';
    } else {
      settings[name] = Number(value);
    }
  }
  return settings;
}

type Fields = Readonly<Record<string, string | number | boolean | readonly (string | number)[]>>;

/** Returns the fields that conditions can test: those in the status of a core, and `extraFields`. */
export function getConditionFields(raft: RaftStatus, extraFields: Fields): ReadonlyMap<string, string> {
  const { role, term, vote, leader, first, commit, applied, durable, config } = raft;
  const { voters, outgoing, learners } = config;
  const last = `${raft.last.index}@${raft.last.term}`;
  const core = { role, term, vote, leader, first, last, commit, applied, durable };
  const match = raft.peers.map((peer) => `${peer.id}:${peer.match}`).toSorted();
  const modes = raft.peers.map((peer) => `${peer.id}:${peer.mode}`);
  const fields: Fields = { ...core, voters, outgoing, learners, match, modes, ...extraFields };
  return new Map(Object.entries(fields).map(([name, value]) => [name, String(value)]));
}

/**
 * Compares fields with `field=value` pairs. Returns the actual values of those that differ, or undefined if all match.
 */
export function findFieldMismatch(
  actual: ReadonlyMap<string, string>,
  expected: readonly string[],
): string | undefined {
  const mismatches = expected.filter((pair) => {
    const [name = '', value] = pair.split('=');
    return actual.get(name) !== value;
  });
  if (mismatches.length === 0) return undefined;
  return mismatches.map((pair) => `${pair.split('=')[0]}=${actual.get(at(pair.split('='), 0))}`).join(' ');
}
