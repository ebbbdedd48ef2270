/**
 * The commands that control a cluster. One table serves the `:` prompt, scripts, levels and the help. Each line is parsed into an
 * action.
 */
import type { LinkFaults } from '../../cluster/view.ts';
import type { MessageAct, TimeAct } from '../time-travel/api.ts';
import { parseDuration } from '../../lib/duration.ts';
import { findNearestWord } from '../../lib/nearest.ts';
import { LEADER, parseGroups, parseNodeId, parseSelector } from '../engine/selectors.ts';
import { type Act, type Change, type NodeAct, RUN_MS_MAX, TIME_WORDS } from './action.ts';
import type { ClientRequest } from './client-request.ts';
import { CONDITIONS, parseCondition } from './conditions.ts';
import { RATE_MAX } from './workload.ts';

export interface StageCommand {
  /** An example of the command. Its first word is the command's name. */
  readonly form: string;
  readonly does: string;
  /** The command needs virtual time. */
  readonly isSimulatedOnly?: true;
  /** Parses the arguments, and returns undefined if they are invalid. */
  readonly parse: (rest: string) => Act | undefined;
}

/** The parsed action, or an error that shows the right syntax. */
export type Parsed =
  | { readonly kind: 'ok'; readonly act: Act }
  | { readonly kind: 'error'; readonly why: string };

/** All commands, in the order of the help. */
export const COMMANDS: readonly StageCommand[] = [
  onNode('crash', 'crash it; its disk survives'),
  onNode('restart', 'restart from its disk'),
  onNode('freeze', 'freeze (pause) it'),
  onNode('thaw', 'resume a frozen node'),
  onNode('wipe', 'crash it and erase its disk'),
  simulatedOnly(onNode('timeout', 'fire its election timer now')),
  onNode('isolate', 'isolate it from all other nodes'),
  onNode('rejoin', 'reconnect an isolated node'),
  onHardware('disk n1 slow', 'make disk writes slow', { kind: 'disk', disk: 'slow' }),
  onHardware('disk n1 full', 'fill the disk', { kind: 'disk', disk: 'full' }),
  onHardware('disk n1 failing', 'make the next disk write fail', { kind: 'disk', disk: 'failing' }),
  onHardware('disk n1 healthy', 'repair the disk', { kind: 'disk', disk: 'healthy' }),
  onHardware('clock n1 fast', 'make the clock ten times too fast', { kind: 'clock', clock: 'fast' }),
  onHardware('clock n1 slow', 'make the clock ten times too slow', { kind: 'clock', clock: 'slow' }),
  onHardware('clock n1 normal', 'restore the clock rate', { kind: 'clock', clock: 'normal' }),
  {
    form: 'partition n1 n2 | n3 n4 n5',
    does: 'partition into groups',
    parse: (rest) => {
      const groups = parseGroups(rest);
      return groups === undefined || groups.length < 2 ? undefined : { kind: 'partition', groups };
    },
  },
  plain('heal', 'heal every link', { kind: 'heal' }),
  onLink('cut n1>n2', 'drop all messages from n1 to n2', () => ({ blocked: true })),
  onLink('slow n1>n2 40ms', 'delay messages from n1 to n2', delay),
  onLink('lossy n1>n2 50%', 'drop half the messages from n1 to n2', loss),
  onLink('heal n1>n2', 'heal one link', () => ({})),
  plain('restart all', 'restart all crashed nodes', { kind: 'restartAll' }),
  simulatedOnly(plain('power cut', 'cut the power of all nodes', { kind: 'cutPower' })),
  plain('reset', 'delete all keys, heal all faults', { kind: 'reset' }),
  onStore('set x 1', 'write a key; "via n1" picks a node', write),
  onStore('del x', 'delete a key', (text) => oneKey(text, 'delete')),
  onStore('cas x 1 2', 'set x to 2 if it is 1', compareAndSet),
  onStore('get x', 'read a key', (text) => oneKey(text, 'get')),
  {
    form: 'expire x',
    does: 'end a lease, by its key or id',
    parse: (word) => (word === '' ? undefined : { kind: 'expire', word }),
  },
  plain('load on', 'start a load of 20 writes/s', { kind: 'workload', isOn: true }),
  plain('load off', 'end the load', { kind: 'workload', isOn: false }),
  { form: `load ${RATE_MAX}`, does: 'this many writes/s, or fewer', parse: parseLoad },
  plain('add', 'add a voter', change({ kind: 'add' })),
  plain('add learner', 'add a learner', change({ kind: 'addLearner' })),
  onMember('promote', 'promote a learner to voter'),
  onMember('remove', 'remove it from the cluster'),
  onMember('replace', 'replace by a new node'),
  onMember('transfer', 'transfer leadership to it'),
  onMember('snapshot', 'snapshot and compact its log'),
  time('run', 'start time'),
  time('stop', 'stop time'),
  simulatedOnly({ form: 'run 2s', does: 'run for this long, at full speed', parse: runFor }),
  simulatedOnly({ form: 'run until leader', does: 'run until the condition holds', parse: runUntil }),
  time('event', 'step to the next event'),
  time('turn', 'step one turn of a node'),
  time('eventBack', 'back to the previous event'),
  time('turnBack', 'back by one turn'),
  time('slower', 'slower'),
  time('faster', 'faster'),
  onMessages('drop', 'next', 'drop the next message'),
  onMessages('hold', 'votes from n1', 'hold back messages, now and later'),
  onMessages('release', '', 'release the held messages'),
  onMessages('deliver', 'next', 'let it arrive at once'),
  onMessages('duplicate', 'append n1>n2', 'let it arrive twice'),
  simulatedOnly(plain('undo', 'undo your last action', { kind: 'undo' })),
  plain('tour', 'open the tour', { kind: 'tour' }),
  simulatedOnly(plain('share', 'copy this run, to replay it', { kind: 'share' })),
  ...CONDITIONS.map(({ form, says }): StageCommand => ({
    form: `expect ${form}`,
    does: `check: ${says}`,
    parse: expectation,
  })),
];

/** The commands that need the screen of the demo, or would take the clock of the test server out of step with its clients. */
const DEMO_ONLY: ReadonlySet<string> = new Set([
  ...Object.values(TIME_WORDS).filter((form) => form !== 'run' && form !== 'stop'),
  'undo',
  'tour',
  'share',
]);

/** The commands of the test server, in the order of its help. */
export const TEST_SERVER_COMMANDS: readonly StageCommand[] = [
  plain('help', 'list these commands', { kind: 'help' }),
  plain('reset', 'delete all keys and leases, and undo every fault and command', { kind: 'reset' }),
  onWatches('disconnect', 'end all watches with Unavailable; clients resume them'),
  onWatches('hold', 'hold back the events of all watches, also of new ones'),
  onWatches('release', 'let held watches catch up, or fail if they are behind a compaction'),
  plain('compact', 'compact the history up to the current revision', { kind: 'compact' }),
  { form: 'compact 42', does: 'compact it up to this revision', parse: parseCompaction },
  { form: 'lose response', does: 'apply the next write, and lose its response', parse: parseLoss },
  {
    form: 'lose response /jobs/',
    does: 'the same, for the next write with this key prefix',
    parse: parseLoss,
  },
  { form: 'fail 3', does: 'fail the next 3 requests with Unavailable, without effect', parse: parseFailure },
  { form: 'fail 3 /jobs/', does: 'the same, for requests with this key prefix', parse: parseFailure },
  { form: 'delay 3 2s', does: "delay the next 3 requests by 2s of the store's clock", parse: parseDelay },
  { form: 'delay 3 2s /jobs/', does: 'the same, for requests with this key prefix', parse: parseDelay },
  ...COMMANDS.filter(({ form }) => form !== 'reset' && !DEMO_ONLY.has(form)),
];

/** Error messages truncate longer words, because the file might not be a script at all. */
const WORD_CHARACTERS_MAX = 40;

/** When many forms are suggested, those longer than this are left out. */
const SUGGESTED_CHARACTERS_MAX = 12;

/** Finds the first command whose form begins with these words, such as `restart` or `restart all`. */
export function findCommand(words: string): StageCommand | undefined {
  return COMMANDS.find(({ form }) => form === words || form.startsWith(`${words} `));
}

/** Parses one command of a table, by default that of the demo. */
export function parseCommand(text: string, commands: readonly StageCommand[] = COMMANDS): Parsed {
  const [name, rest] = splitCommand(text);
  if (name === '') return { kind: 'error', why: 'Type a command, such as: crash n1' };
  const forms: string[] = [];
  for (const { form, parse } of commands) {
    const [word, behind] = split(form);
    if (word !== name) continue;
    const act = parse(rest);
    if (act !== undefined) return { kind: 'ok', act };
    forms.push(behind === '' ? word : form);
  }
  if (forms.length > 0) return { kind: 'error', why: howToType(name, rest, forms) };
  const near = findNearestWord(
    name,
    commands.map(({ form }) => split(form)[0]),
  );
  const list = commands === COMMANDS ? 'in the demo, ? lists the commands' : '"help" lists the commands';
  const hint =
    near === undefined ? list : `did you mean "${near}"?${commands === COMMANDS ? '' : ` ${list}`}`;
  return { kind: 'error', why: `There is no command "${name.slice(0, WORD_CHARACTERS_MAX)}": ${hint}` };
}

/** Whether a text is this command, with any arguments. */
export function isUseOf({ form, parse }: StageCommand, text: string): boolean {
  const [name, rest] = splitCommand(text);
  return name === split(form)[0] && parse(rest) !== undefined;
}

/** Suggests the right syntax. If the command has many forms, it picks the one closest to the typed text. */
function howToType(name: string, rest: string, forms: readonly string[]): string {
  const [, condition = ''] =
    (name === 'expect' ? /^(.+)$/ : /^until\s+(.+?)(?:\s+within\s.*)?$/).exec(rest) ?? [];
  const meant = findNearestWord(
    condition,
    CONDITIONS.map(({ form }) => form),
  );
  if (meant !== undefined && parseCondition(condition) === undefined)
    return `There is no condition "${condition.slice(0, WORD_CHARACTERS_MAX)}": did you mean "${meant}"?`;
  if (forms.length <= 3) return `Type it like this: ${forms.join(', or ')}`;
  const near = findNearestWord(`${name} ${rest}`, forms);
  if (near !== undefined) return `Type it like this: ${near}`;
  // Long forms, and those with a number, are suggested once their beginning is typed.
  const others = forms
    .map((form) => split(form)[1])
    .filter((behind) => !/\d/.test(behind) && behind.length <= SUGGESTED_CHARACTERS_MAX);
  return `Type "${name}" and one of these: ${others.join(', ')}`;
}

/** Returns the name of a command and its arguments. With a node instead of a link, `cut` means `isolate`. */
function splitCommand(text: string): readonly [name: string, rest: string] {
  const [word, rest] = split(text.trim());
  return [word === 'cut' && nodeOrLeader(rest) !== undefined ? 'isolate' : word, rest];
}

/** Splits a text into its first word and the rest. */
function split(text: string): readonly [word: string, rest: string] {
  const end = text.search(/\s/);
  return end === -1 ? [text, ''] : [text.slice(0, end), text.slice(end).trim()];
}

function onNode(kind: NodeAct['kind'], does: string): StageCommand {
  return { form: `${kind} n1`, does, parse: parseWithNode((node) => ({ kind, node })) };
}

function parseWithNode(act: (node: number) => Act): StageCommand['parse'] {
  return (rest) => {
    const node = nodeOrLeader(rest);
    return node === undefined ? undefined : act(node);
  };
}

function nodeOrLeader(text: string): number | undefined {
  return text === 'leader' ? LEADER : parseNodeId(text);
}

function onHardware(
  form: string,
  does: string,
  to: Omit<Act<'disk'>, 'node'> | Omit<Act<'clock'>, 'node'>,
): StageCommand {
  const wanted = form.split(' ').at(-1);
  const parse = (rest: string): Act | undefined => {
    const [name, state] = split(rest);
    const node = nodeOrLeader(name);
    return node === undefined || state !== wanted ? undefined : { ...to, node };
  };
  return { form, does, parse };
}

/** @param faultsOf parses the amount, and returns undefined if it is invalid */
function onLink(
  form: string,
  does: string,
  faultsOf: (amount: string) => LinkFaults | undefined,
): StageCommand {
  const [, , example = ''] = form.split(' ');
  const parse = (rest: string): Act | undefined => {
    const [link, amount] = split(rest);
    const [from, to, ...others] = link.split('>').map(parseNodeId);
    const faults = (example === '') === (amount === '') ? faultsOf(amount) : undefined;
    if (from === undefined || to === undefined || others.length > 0 || faults === undefined) return undefined;
    return { kind: 'link', from, to, faults };
  };
  return { form, does, parse };
}

function delay(amount: string): LinkFaults | undefined {
  const delayMs = parseDuration(amount);
  return delayMs === undefined ? undefined : { delayMs };
}

function loss(amount: string): LinkFaults | undefined {
  const [, percent = '101'] = /^(\d{1,3})%$/.exec(amount) ?? [];
  return Number(percent) > 100 ? undefined : { loss: Number(percent) / 100 };
}

function onMember(kind: Extract<Change, { readonly node: number }>['kind'], does: string): StageCommand {
  return { form: `${kind} n1`, does, parse: parseWithNode((node) => change({ kind, node })) };
}

/** Defines a command without arguments. */
function plain(form: string, does: string, act: Act): StageCommand {
  const [, expected] = split(form);
  const parse = (rest: string): Act | undefined => (rest === expected ? act : undefined);
  return { form, does, parse };
}

function simulatedOnly(command: StageCommand): StageCommand {
  return { ...command, isSimulatedOnly: true };
}

function time(act: TimeAct, does: string): StageCommand {
  return simulatedOnly(plain(TIME_WORDS[act], does, { kind: 'time', act }));
}

function onMessages(act: MessageAct, example: string, does: string): StageCommand {
  const parse = (rest: string): Act | undefined => {
    const which = act === 'release' && rest !== '' ? undefined : parseSelector(rest);
    return which && { kind: 'message', act, which };
  };
  return simulatedOnly({ form: `${act} ${example}`.trim(), does, parse });
}

function onWatches(fault: Act<'watchFault'>['fault'], does: string): StageCommand {
  return plain(`${fault} watches`, does, { kind: 'watchFault', fault });
}

function parseCompaction(rest: string): Act | undefined {
  return /^[1-9]\d{0,14}$/.test(rest) ? { kind: 'compact', revision: Number(rest) } : undefined;
}

function parseLoss(rest: string): Act | undefined {
  const [word, prefix] = split(rest);
  if (word !== 'response' || /\s/.test(prefix)) return undefined;
  return { kind: 'requestFault', fault: { effect: 'loseResponse', count: 1, prefix } };
}

function parseFailure(rest: string): Act | undefined {
  const [, count, prefix = ''] = /^([1-9]\d{0,8})(?:\s+(\S+))?$/.exec(rest) ?? [];
  if (count === undefined) return undefined;
  return { kind: 'requestFault', fault: { effect: 'fail', count: Number(count), prefix } };
}

function parseDelay(rest: string): Act | undefined {
  const [, count, duration = '', prefix = ''] = /^([1-9]\d{0,8})\s+(\S+)(?:\s+(\S+))?$/.exec(rest) ?? [];
  const delayMs = parseDuration(duration) ?? 0;
  if (delayMs === 0) return undefined;
  return { kind: 'requestFault', fault: { effect: 'delay', count: Number(count), delayMs, prefix } };
}

function change(of: Change): Act {
  return { kind: 'change', change: of };
}

function parseLoad(rest: string): Act | undefined {
  const rate = Number(rest);
  if (!/^\d+$/.test(rest) || rate > RATE_MAX) return undefined;
  return rate === 0 ? { kind: 'workload', isOn: false } : { kind: 'workload', isOn: true, rate };
}

function runFor(rest: string): Act | undefined {
  const ms = parseDuration(rest);
  return ms === undefined ? undefined : { kind: 'runFor', ms };
}

/** Parses arguments such as `until leader within 5s`. */
function runUntil(rest: string): Act | undefined {
  const [, condition = '', within = ''] = /^until\s+(.*?)(?:\s+within\s+(\S+))?$/.exec(rest) ?? [];
  const until = parseCondition(condition);
  const ms = within === '' ? RUN_MS_MAX : parseDuration(within);
  return until === undefined || ms === undefined ? undefined : { kind: 'runFor', ms, until };
}

function expectation(rest: string): Act | undefined {
  const condition = parseCondition(rest);
  return condition && { kind: 'expect', condition };
}

/** Defines a command that sends a request. An optional `via n1` names the node that receives it. */
function onStore(
  form: string,
  does: string,
  requestOf: (text: string) => ClientRequest | undefined,
): StageCommand {
  const parse = (rest: string): Act | undefined => {
    const [, before = '', node = ''] = /^(.*)\svia\s+(\S+)$/s.exec(rest) ?? [];
    const via = parseNodeId(node);
    const request = requestOf(via === undefined ? rest : before);
    return request && { kind: 'request', request, via: via ?? 0 };
  };
  return { form, does, parse };
}

/** The value may contain spaces, but the key may not. */
function write(text: string): ClientRequest | undefined {
  const [key, value] = split(text);
  return value === '' ? undefined : { kind: 'set', key, value };
}

function compareAndSet(text: string): ClientRequest | undefined {
  const [key, rest] = split(text);
  const [expected, value] = split(rest);
  return value === '' ? undefined : { kind: 'cas', key, expected, value };
}

function oneKey(key: string, kind: 'get' | 'delete'): ClientRequest | undefined {
  return key === '' || /\s/.test(key) ? undefined : { kind, key };
}
