/**
 * The commands that control a cluster. One table serves the `:` prompt, scripts, lessons and the help. Each line is parsed into
 * an action.
 */
import type { LinkFaults } from '../../cluster/view.ts';
import type { MessageAction, TimeAction } from '../time-travel/api.ts';
import { parseDuration } from '../../lib/duration.ts';
import { findNearestWord } from '../../lib/nearest.ts';
import { LEADER, parseGroups, parseNodeId, parseSelector } from '../engine/selectors.ts';
import { type Action, type ClusterChange, type NodeAction, RUN_MS_MAX, TIME_COMMANDS } from './action.ts';
import type { ClientRequest } from './client-request.ts';
import { CONDITIONS, parseCondition } from './conditions.ts';
import { RATE_MAX } from './workload.ts';

export interface CommandDefinition {
  /** An example of the command. Its first word is the command's name. */
  readonly form: string;
  readonly does: string;
  /** The command needs virtual time. */
  readonly isSimulatedOnly?: true;
  /** Parses the arguments, and returns undefined if they are invalid. */
  readonly parse: (rest: string) => Action | undefined;
}

/** The parsed action, or an error that shows the right syntax. */
export type ParsedCommand =
  | { readonly kind: 'ok'; readonly action: Action }
  | { readonly kind: 'error'; readonly why: string };

/** All commands, in the order of the help. */
export const COMMANDS: readonly CommandDefinition[] = [
  defineNodeCommand('crash', 'crash it; its disk survives'),
  defineNodeCommand('restart', 'restart from its disk'),
  defineNodeCommand('freeze', 'freeze (pause) it'),
  defineNodeCommand('thaw', 'resume a frozen node'),
  defineNodeCommand('wipe', 'crash it and erase its disk'),
  markSimulatedOnly(defineNodeCommand('timeout', 'fire its election timer now')),
  defineNodeCommand('isolate', 'isolate it from all other nodes'),
  defineNodeCommand('rejoin', 'reconnect an isolated node'),
  defineHardwareCommand('disk n1 slow', 'make disk writes slow', { kind: 'disk', disk: 'slow' }),
  defineHardwareCommand('disk n1 full', 'fill the disk', { kind: 'disk', disk: 'full' }),
  defineHardwareCommand('disk n1 failing', 'make the next disk write fail', {
    kind: 'disk',
    disk: 'failing',
  }),
  defineHardwareCommand('disk n1 healthy', 'repair the disk', { kind: 'disk', disk: 'healthy' }),
  defineHardwareCommand('clock n1 fast', 'make the clock ten times too fast', {
    kind: 'clock',
    clock: 'fast',
  }),
  defineHardwareCommand('clock n1 slow', 'make the clock ten times too slow', {
    kind: 'clock',
    clock: 'slow',
  }),
  defineHardwareCommand('clock n1 normal', 'restore the clock rate', { kind: 'clock', clock: 'normal' }),
  {
    form: 'partition n1 n2 | n3 n4 n5',
    does: 'partition into groups',
    parse: (rest) => {
      const groups = parseGroups(rest);
      return groups === undefined || groups.length < 2 ? undefined : { kind: 'partition', groups };
    },
  },
  defineCommand('heal', 'heal every link', { kind: 'heal' }),
  defineLinkCommand('cut n1>n2', 'drop all messages from n1 to n2', () => ({ blocked: true })),
  defineLinkCommand('slow n1>n2 40ms', 'delay messages from n1 to n2', parseLinkDelay),
  defineLinkCommand('lossy n1>n2 50%', 'drop half the messages from n1 to n2', parseLinkLoss),
  defineLinkCommand('heal n1>n2', 'heal one link', () => ({})),
  defineCommand('restart all', 'restart all crashed nodes', { kind: 'restartAll' }),
  markSimulatedOnly(defineCommand('power cut', 'cut the power of all nodes', { kind: 'cutPower' })),
  defineCommand('reset', 'delete all keys, heal all faults', { kind: 'reset' }),
  defineRequestCommand('set x 1', 'write a key; "via n1" picks a node', parseSet),
  defineRequestCommand('del x', 'delete a key', (text) => parseKeyRequest(text, 'delete')),
  defineRequestCommand('cas x 1 2', 'set x to 2 if it is 1', parseCompareAndSet),
  defineRequestCommand('get x', 'read a key', (text) => parseKeyRequest(text, 'get')),
  {
    form: 'expire x',
    does: 'end a lease, by its key or id',
    parse: (word) => (word === '' ? undefined : { kind: 'expire', word }),
  },
  defineCommand('load on', 'start a load of 20 writes/s', { kind: 'workload', isOn: true }),
  defineCommand('load off', 'end the load', { kind: 'workload', isOn: false }),
  { form: `load ${RATE_MAX}`, does: 'this many writes/s, or fewer', parse: parseLoad },
  defineCommand('add', 'add a voter', createChangeAction({ kind: 'add' })),
  defineCommand('add learner', 'add a learner', createChangeAction({ kind: 'addLearner' })),
  defineMemberCommand('promote', 'promote a learner to voter'),
  defineMemberCommand('remove', 'remove it from the cluster'),
  defineMemberCommand('replace', 'replace by a new node'),
  defineMemberCommand('transfer', 'transfer leadership to it'),
  defineMemberCommand('snapshot', 'snapshot and compact its log'),
  defineTimeCommand('run', 'start time'),
  defineTimeCommand('stop', 'stop time'),
  markSimulatedOnly({ form: 'run 2s', does: 'run for this long, at full speed', parse: parseRunDuration }),
  markSimulatedOnly({
    form: 'run until leader',
    does: 'run until the condition holds',
    parse: parseRunUntil,
  }),
  defineTimeCommand('event', 'step to the next event'),
  defineTimeCommand('turn', 'step one turn of a node'),
  defineTimeCommand('eventBack', 'back to the previous event'),
  defineTimeCommand('turnBack', 'back by one turn'),
  defineTimeCommand('slower', 'slower'),
  defineTimeCommand('faster', 'faster'),
  defineMessageCommand('drop', 'next', 'drop the next message'),
  defineMessageCommand('hold', 'votes from n1', 'hold back messages, now and later'),
  defineMessageCommand('release', '', 'release the held messages'),
  defineMessageCommand('deliver', 'next', 'let it arrive at once'),
  defineMessageCommand('duplicate', 'append n1>n2', 'let it arrive twice'),
  markSimulatedOnly(defineCommand('undo', 'undo your last action', { kind: 'undo' })),
  defineCommand('tour', 'open the tour', { kind: 'tour' }),
  markSimulatedOnly(defineCommand('share', 'copy this run, to replay it', { kind: 'share' })),
  ...CONDITIONS.map(({ form, says }): CommandDefinition => ({
    form: `expect ${form}`,
    does: `check: ${says}`,
    parse: parseExpectation,
  })),
];

/** The commands that need the screen of the demo, or would take the clock of the test server out of step with its clients. */
const DEMO_ONLY_COMMANDS: ReadonlySet<string> = new Set([
  ...Object.values(TIME_COMMANDS).filter((form) => form !== 'run' && form !== 'stop'),
  'undo',
  'tour',
  'share',
]);

/** The commands of the test server, in the order of its help. */
export const TEST_SERVER_COMMANDS: readonly CommandDefinition[] = [
  defineCommand('help', 'list these commands', { kind: 'help' }),
  defineCommand('reset', 'delete all keys and leases, and undo every fault and command', { kind: 'reset' }),
  defineWatchCommand('disconnect', 'end all watches with Unavailable; clients resume them'),
  defineWatchCommand('hold', 'hold back the events of all watches, also of new ones'),
  defineWatchCommand('release', 'let held watches catch up, or fail if they are behind a compaction'),
  defineCommand('compact', 'compact the history up to the current revision', { kind: 'compact' }),
  { form: 'compact 42', does: 'compact it up to this revision', parse: parseCompaction },
  { form: 'lose response', does: 'apply the next write, and lose its response', parse: parseResponseLoss },
  {
    form: 'lose response /jobs/',
    does: 'the same, for the next write with this key prefix',
    parse: parseResponseLoss,
  },
  { form: 'fail 3', does: 'fail the next 3 requests with Unavailable, without effect', parse: parseFailure },
  { form: 'fail 3 /jobs/', does: 'the same, for requests with this key prefix', parse: parseFailure },
  { form: 'delay 3 2s', does: "delay the next 3 requests by 2s of the store's clock", parse: parseDelay },
  { form: 'delay 3 2s /jobs/', does: 'the same, for requests with this key prefix', parse: parseDelay },
  ...COMMANDS.filter(({ form }) => form !== 'reset' && !DEMO_ONLY_COMMANDS.has(form)),
];

/** Error messages truncate longer words, because the file might not be a script at all. */
const WORD_CHARACTERS_MAX = 40;

/** When many forms are suggested, those longer than this are left out. */
const SUGGESTED_CHARACTERS_MAX = 12;

/** Finds the first command whose form begins with these words, such as `restart` or `restart all`. */
export function findCommand(words: string): CommandDefinition | undefined {
  return COMMANDS.find(({ form }) => form === words || form.startsWith(`${words} `));
}

/** Parses one command of a table, by default that of the demo. */
export function parseCommand(text: string, commands: readonly CommandDefinition[] = COMMANDS): ParsedCommand {
  const [name, rest] = splitCommand(text);
  if (name === '') return { kind: 'error', why: 'Type a command, such as: crash n1' };
  const forms: string[] = [];
  for (const { form, parse } of commands) {
    const [word, exampleArguments] = splitFirstWord(form);
    if (word !== name) continue;
    const action = parse(rest);
    if (action !== undefined) return { kind: 'ok', action };
    forms.push(exampleArguments === '' ? word : form);
  }
  if (forms.length > 0) return { kind: 'error', why: suggestSyntax(name, rest, forms) };
  const nearestMatch = findNearestWord(
    name,
    commands.map(({ form }) => splitFirstWord(form)[0]),
  );
  const list = commands === COMMANDS ? 'in the demo, ? lists the commands' : '"help" lists the commands';
  const hint =
    nearestMatch === undefined
      ? list
      : `did you mean "${nearestMatch}"?${commands === COMMANDS ? '' : ` ${list}`}`;
  return { kind: 'error', why: `There is no command "${name.slice(0, WORD_CHARACTERS_MAX)}": ${hint}` };
}

/** Whether a text is this command, with any arguments. */
export function matchesCommand({ form, parse }: CommandDefinition, text: string): boolean {
  const [name, rest] = splitCommand(text);
  return name === splitFirstWord(form)[0] && parse(rest) !== undefined;
}

/** Suggests the right syntax. If the command has many forms, it picks the one closest to the typed text. */
function suggestSyntax(name: string, rest: string, forms: readonly string[]): string {
  const [, condition = ''] =
    (name === 'expect' ? /^(.+)$/ : /^until\s+(.+?)(?:\s+within\s.*)?$/).exec(rest) ?? [];
  const nearestCondition = findNearestWord(
    condition,
    CONDITIONS.map(({ form }) => form),
  );
  if (nearestCondition !== undefined && parseCondition(condition) === undefined)
    return `There is no condition "${condition.slice(0, WORD_CHARACTERS_MAX)}": did you mean "${nearestCondition}"?`;
  if (forms.length <= 3) return `Type it like this: ${forms.join(', or ')}`;
  const nearestMatch = findNearestWord(`${name} ${rest}`, forms);
  if (nearestMatch !== undefined) return `Type it like this: ${nearestMatch}`;
  // Long forms, and those with a number, are suggested once their beginning is typed.
  const others = forms
    .map((form) => splitFirstWord(form)[1])
    .filter(
      (exampleArguments) =>
        !/\d/.test(exampleArguments) && exampleArguments.length <= SUGGESTED_CHARACTERS_MAX,
    );
  return `Type "${name}" and one of these: ${others.join(', ')}`;
}

/** Returns the name of a command and its arguments. With a node instead of a link, `cut` means `isolate`. */
function splitCommand(text: string): readonly [name: string, rest: string] {
  const [word, rest] = splitFirstWord(text.trim());
  return [word === 'cut' && parseNodeOrLeader(rest) !== undefined ? 'isolate' : word, rest];
}

/** Splits a text into its first word and the rest. */
function splitFirstWord(text: string): readonly [word: string, rest: string] {
  const end = text.search(/\s/);
  return end === -1 ? [text, ''] : [text.slice(0, end), text.slice(end).trim()];
}

function defineNodeCommand(kind: NodeAction['kind'], does: string): CommandDefinition {
  return { form: `${kind} n1`, does, parse: parseWithNode((node) => ({ kind, node })) };
}

function parseWithNode(action: (node: number) => Action): CommandDefinition['parse'] {
  return (rest) => {
    const node = parseNodeOrLeader(rest);
    return node === undefined ? undefined : action(node);
  };
}

function parseNodeOrLeader(text: string): number | undefined {
  return text === 'leader' ? LEADER : parseNodeId(text);
}

function defineHardwareCommand(
  form: string,
  does: string,
  to: Omit<Action<'disk'>, 'node'> | Omit<Action<'clock'>, 'node'>,
): CommandDefinition {
  const expectedState = form.split(' ').at(-1);
  const parse = (rest: string): Action | undefined => {
    const [name, state] = splitFirstWord(rest);
    const node = parseNodeOrLeader(name);
    return node === undefined || state !== expectedState ? undefined : { ...to, node };
  };
  return { form, does, parse };
}

/** @param parseFaults parses the amount, and returns undefined if it is invalid */
function defineLinkCommand(
  form: string,
  does: string,
  parseFaults: (amount: string) => LinkFaults | undefined,
): CommandDefinition {
  const [, , example = ''] = form.split(' ');
  const parse = (rest: string): Action | undefined => {
    const [link, amount] = splitFirstWord(rest);
    const [from, to, ...others] = link.split('>').map(parseNodeId);
    const faults = (example === '') === (amount === '') ? parseFaults(amount) : undefined;
    if (from === undefined || to === undefined || others.length > 0 || faults === undefined) return undefined;
    return { kind: 'link', from, to, faults };
  };
  return { form, does, parse };
}

function parseLinkDelay(amount: string): LinkFaults | undefined {
  const delayMs = parseDuration(amount);
  return delayMs === undefined ? undefined : { delayMs };
}

function parseLinkLoss(amount: string): LinkFaults | undefined {
  const [, percent = '101'] = /^(\d{1,3})%$/.exec(amount) ?? [];
  return Number(percent) > 100 ? undefined : { loss: Number(percent) / 100 };
}

function defineMemberCommand(
  kind: Extract<ClusterChange, { readonly node: number }>['kind'],
  does: string,
): CommandDefinition {
  return { form: `${kind} n1`, does, parse: parseWithNode((node) => createChangeAction({ kind, node })) };
}

/** Defines a command without arguments. */
function defineCommand(form: string, does: string, action: Action): CommandDefinition {
  const [, expected] = splitFirstWord(form);
  const parse = (rest: string): Action | undefined => (rest === expected ? action : undefined);
  return { form, does, parse };
}

function markSimulatedOnly(command: CommandDefinition): CommandDefinition {
  return { ...command, isSimulatedOnly: true };
}

function defineTimeCommand(action: TimeAction, does: string): CommandDefinition {
  return markSimulatedOnly(defineCommand(TIME_COMMANDS[action], does, { kind: 'time', action }));
}

function defineMessageCommand(action: MessageAction, example: string, does: string): CommandDefinition {
  const parse = (rest: string): Action | undefined => {
    const which = action === 'release' && rest !== '' ? undefined : parseSelector(rest);
    return which && { kind: 'message', action, which };
  };
  return markSimulatedOnly({ form: `${action} ${example}`.trim(), does, parse });
}

function defineWatchCommand(fault: Action<'watchFault'>['fault'], does: string): CommandDefinition {
  return defineCommand(`${fault} watches`, does, { kind: 'watchFault', fault });
}

function parseCompaction(rest: string): Action | undefined {
  return /^[1-9]\d{0,14}$/.test(rest) ? { kind: 'compact', revision: Number(rest) } : undefined;
}

function parseResponseLoss(rest: string): Action | undefined {
  const [word, prefix] = splitFirstWord(rest);
  if (word !== 'response' || /\s/.test(prefix)) return undefined;
  return { kind: 'requestFault', fault: { effect: 'loseResponse', count: 1, prefix } };
}

function parseFailure(rest: string): Action | undefined {
  const [, count, prefix = ''] = /^([1-9]\d{0,8})(?:\s+(\S+))?$/.exec(rest) ?? [];
  if (count === undefined) return undefined;
  return { kind: 'requestFault', fault: { effect: 'fail', count: Number(count), prefix } };
}

function parseDelay(rest: string): Action | undefined {
  const [, count, duration = '', prefix = ''] = /^([1-9]\d{0,8})\s+(\S+)(?:\s+(\S+))?$/.exec(rest) ?? [];
  const delayMs = parseDuration(duration) ?? 0;
  if (delayMs === 0) return undefined;
  return { kind: 'requestFault', fault: { effect: 'delay', count: Number(count), delayMs, prefix } };
}

function createChangeAction(change: ClusterChange): Action {
  return { kind: 'change', change: change };
}

function parseLoad(rest: string): Action | undefined {
  const rate = Number(rest);
  if (!/^\d+$/.test(rest) || rate > RATE_MAX) return undefined;
  return rate === 0 ? { kind: 'workload', isOn: false } : { kind: 'workload', isOn: true, rate };
}

function parseRunDuration(rest: string): Action | undefined {
  const ms = parseDuration(rest);
  return ms === undefined ? undefined : { kind: 'runFor', ms };
}

/** Parses arguments such as `until leader within 5s`. */
function parseRunUntil(rest: string): Action | undefined {
  const [, condition = '', within = ''] = /^until\s+(.*?)(?:\s+within\s+(\S+))?$/.exec(rest) ?? [];
  const until = parseCondition(condition);
  const ms = within === '' ? RUN_MS_MAX : parseDuration(within);
  return until === undefined || ms === undefined ? undefined : { kind: 'runFor', ms, until };
}

function parseExpectation(rest: string): Action | undefined {
  const condition = parseCondition(rest);
  return condition && { kind: 'expect', condition };
}

/** Defines a command that sends a request. An optional `via n1` names the node that receives it. */
function defineRequestCommand(
  form: string,
  does: string,
  parseRequest: (text: string) => ClientRequest | undefined,
): CommandDefinition {
  const parse = (rest: string): Action | undefined => {
    const [, before = '', node = ''] = /^(.*)\svia\s+(\S+)$/s.exec(rest) ?? [];
    const via = parseNodeId(node);
    const request = parseRequest(via === undefined ? rest : before);
    return request && { kind: 'request', request, via: via ?? 0 };
  };
  return { form, does, parse };
}

/** The value may contain spaces, but the key may not. */
function parseSet(text: string): ClientRequest | undefined {
  const [key, value] = splitFirstWord(text);
  return value === '' ? undefined : { kind: 'set', key, value };
}

function parseCompareAndSet(text: string): ClientRequest | undefined {
  const [key, rest] = splitFirstWord(text);
  const [expected, value] = splitFirstWord(rest);
  return value === '' ? undefined : { kind: 'cas', key, expected, value };
}

function parseKeyRequest(key: string, kind: 'get' | 'delete'): ClientRequest | undefined {
  return key === '' || /\s/.test(key) ? undefined : { kind, key };
}
