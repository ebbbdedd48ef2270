/**
 * The commands for a cluster: one table for the `:` prompt, scripts, keys, menus and the help. A line is parsed into an
 * act; a key builds the same act from the selection.
 */
import type { LinkFaults } from '../../cluster/view.ts';
import type { MessageAct, TimeAct } from '../time-travel/api.ts';
import { durationOf } from '../../lib/duration.ts';
import { nearest } from '../../lib/nearest.ts';
import { LEADER, type Selector, groupsOf, nodeOf, selectorOf } from '../engine/selectors.ts';
import { type Act, type Change, type NodeAct, RUN_MS_MAX, TIME_WORDS } from './action.ts';
import type { ClientRequest } from './client-request.ts';
import { CONDITIONS, parseCondition } from './conditions.ts';
import { RATE_MAX } from './workload.ts';

/** The headings under which the help lists commands. */
export type Section = 'node' | 'hardware' | 'members' | 'cluster' | 'clients' | 'time';

/** What is selected on the screen. */
export interface Selection {
  readonly node: number;
  readonly link: Pick<Act<'link'>, 'from' | 'to'>;
  readonly messages: Selector;
}

export interface StageCommand {
  /** An example to type; the first word is the name. */
  readonly form: string;
  readonly does: string;
  readonly section: Section;
  /** With two letters, the first opens a menu. Two commands that undo each other share a key. */
  readonly key?: string | undefined;
  /** Keys for the selected link, on the page of links. */
  readonly linkKeys?: string;
  /** The key for the selected message, on the page of messages. */
  readonly messageKey?: string;
  /** Parses the arguments; undefined when they are wrong. */
  readonly parse: (rest: string) => Act | undefined;
  /** The act of its key or menu item. Undefined: the user has to type its arguments. */
  readonly actOn?: (selection: Selection) => Act;
}

/** The parsed act, or an error that shows the right syntax. */
export type Parsed =
  | { readonly kind: 'ok'; readonly act: Act }
  | { readonly kind: 'error'; readonly why: string };

/** All commands, in the order of the help. */
export const COMMANDS: readonly StageCommand[] = [
  onNode('crash', 'c', 'crash it; its disk survives'),
  onNode('restart', 'r', 'restart from its disk'),
  onNode('freeze', 'z', 'freeze (pause) or thaw it'),
  onNode('thaw', 'z', 'resume a frozen node'),
  onNode('wipe', undefined, 'crash it and erase its disk'),
  onNode('timeout', undefined, 'fire its election timer now'),
  onNode('isolate', 'x', 'isolate it, or reconnect it'),
  onNode('rejoin', 'x', 'reconnect an isolated node'),
  onHardware('disk n1 slow', 'ds', 'make disk writes slow', { kind: 'disk', disk: 'slow' }),
  onHardware('disk n1 full', 'df', 'fill the disk', { kind: 'disk', disk: 'full' }),
  onHardware('disk n1 failing', 'dx', 'make the next disk write fail', { kind: 'disk', disk: 'failing' }),
  onHardware('disk n1 healthy', 'dh', 'repair the disk', { kind: 'disk', disk: 'healthy' }),
  onHardware('clock n1 fast', 'kf', 'make the clock ten times too fast', { kind: 'clock', clock: 'fast' }),
  onHardware('clock n1 slow', 'ks', 'make the clock ten times too slow', { kind: 'clock', clock: 'slow' }),
  onHardware('clock n1 right', 'kr', 'restore the clock rate', { kind: 'clock', clock: 'right' }),
  {
    form: 'partition n1 n2 | n3 n4 n5',
    does: 'partition into groups',
    section: 'cluster',
    key: 'p',
    parse: (rest) => {
      const groups = groupsOf(rest);
      return groups === undefined || groups.length < 2 ? undefined : { kind: 'partition', groups };
    },
  },
  plain('heal', 'heal every link', 'cluster', 'h', { kind: 'heal' }),
  onLink('cut n1>n2', 'x', 'drop all messages from n1 to n2', () => ({ blocked: true })),
  onLink('slow n1>n2 40ms', 's', 'delay messages from n1 to n2', delay),
  onLink('lossy n1>n2 50%', 'l', 'drop half the messages from n1 to n2', loss),
  onLink('heal n1>n2', 'xsl', 'heal one link', () => ({})),
  plain('restart all', 'restart all crashed nodes', 'cluster', 'b', { kind: 'restartAll' }),
  plain('power cut', 'cut the power of all nodes', 'cluster', 'P', { kind: 'cutPower' }),
  plain('reset', 'delete all keys, heal all faults', 'cluster', undefined, { kind: 'reset' }),
  onStore('set x 1', 'w', 'write a key; "via n1" picks a node', write),
  onStore('del x', 'D', 'delete a key', (text) => oneKey(text, 'delete')),
  onStore('cas x 1 2', undefined, 'set x to 2 if it is 1', compareAndSet),
  onStore('get x', 'e', 'read a key', (text) => oneKey(text, 'get')),
  plain('load on', 'toggle a 20 writes/s load', 'clients', 'W', { kind: 'workload', isOn: true }),
  plain('load off', 'end the load', 'clients', 'W', { kind: 'workload', isOn: false }),
  { form: `load ${RATE_MAX}`, does: 'this many writes/s, or fewer', section: 'clients', parse: parseLoad },
  plain('add', 'add a voter', 'members', 'ma', change({ kind: 'add' })),
  plain('add learner', 'add a learner', 'members', 'ml', change({ kind: 'addLearner' })),
  onMember('promote', 'mv', 'promote a learner to voter'),
  onMember('remove', 'md', 'remove it from the cluster'),
  onMember('replace', 'mr', 'replace by a new node'),
  onMember('transfer', 'mt', 'transfer leadership to it'),
  onMember('snapshot', 'ms', 'snapshot and compact its log'),
  time('run', ' ', 'start or stop time'),
  time('stop', ' ', 'stop time'),
  { form: 'run 2s', does: 'run for this long, at full speed', section: 'time', parse: runFor },
  { form: 'run until leader', does: 'run until the condition holds', section: 'time', parse: runUntil },
  time('event', '>', 'step to the next event'),
  time('turn', '.', 'step one turn of a node'),
  time('eventBack', '<', 'back to the previous event'),
  time('turnBack', ',', 'back by one turn'),
  time('slower', '[', 'slower'),
  time('faster', ']', 'faster'),
  { ...onMessages('drop', 'next', 'drop the next message', 'l'), key: 'l' },
  onMessages('hold', 'votes from n1', 'hold back messages, now and later', 'h'),
  onMessages('release', '', 'release the held messages', 'r'),
  onMessages('deliver', 'next', 'let it arrive at once', 'n'),
  onMessages('duplicate', 'append n1>n2', 'let it arrive twice', 't'),
  plain('undo', 'undo your last act', 'time', 'u', { kind: 'undo' }),
  plain('tour', 'back to the tour', 'time', 'T', { kind: 'tour' }),
  plain('share', 'copy this run, to replay it', 'time', 'y', { kind: 'share' }),
  ...CONDITIONS.map(({ form, says }): StageCommand => ({
    form: `expect ${form}`,
    does: `check: ${says}`,
    section: 'cluster',
    parse: expectation,
  })),
];

const ALL_MESSAGES: Selector = { links: [], kinds: [], which: 'all' };

/** Error messages cut longer words: the file might not be a script at all. */
const WORD_CHARACTERS_MAX = 40;

/** Longer forms are left out if many are suggested. */
const SUGGESTED_CHARACTERS_MAX = 12;

/** Other words for the same commands, such as those of other stores. */
const SYNONYMS: ReadonlyMap<string, string> = new Map([
  ['write', 'set'],
  ['put', 'set'],
  ['read', 'get'],
  ['delete', 'del'],
]);

/** Returns the name of the command that a word stands for. With a node instead of a link, `cut` means `isolate`. */
function resolveSynonym(word: string, rest: string): string {
  return word === 'cut' && nodeOrLeader(rest) !== undefined ? 'isolate' : (SYNONYMS.get(word) ?? word);
}

/** Finds the first command whose form begins with these words, such as `restart` or `restart all`. */
export function findCommand(words: string): StageCommand | undefined {
  const start = SYNONYMS.get(words) ?? words;
  return COMMANDS.find(({ form }) => form === start || form.startsWith(`${start} `));
}

/** Parses one command. */
export function parseCommand(text: string): Parsed {
  const [typed, rest] = split(text.trim());
  if (typed === '') return { kind: 'error', why: 'Type a command, such as: crash n1' };
  const name = resolveSynonym(typed, rest);
  const forms: string[] = [];
  for (const { form, parse } of COMMANDS) {
    const [word, behind] = split(form);
    if (word !== name) continue;
    const act = parse(rest);
    if (act !== undefined) return { kind: 'ok', act };
    forms.push(behind === '' ? word : form);
  }
  if (forms.length > 0) return { kind: 'error', why: howToType(name, rest, forms) };
  const near = nearest(name, namesOf(COMMANDS));
  const hint = near === undefined ? 'in the demo, ? lists the commands' : `did you mean "${near}"?`;
  return { kind: 'error', why: `There is no command "${typed.slice(0, WORD_CHARACTERS_MAX)}": ${hint}` };
}

/** Whether a text is this command, with any arguments. */
export function isUseOf({ form, parse }: StageCommand, text: string): boolean {
  const [name, rest] = split(text.trim());
  return resolveSynonym(name, rest) === split(form)[0] && parse(rest) !== undefined;
}

/** Suggests the right form; of many, the one nearest to the text. */
function howToType(name: string, rest: string, forms: readonly string[]): string {
  const [, condition = ''] =
    (name === 'expect' ? /^(.+)$/ : /^until\s+(.+?)(?:\s+within\s.*)?$/).exec(rest) ?? [];
  const meant = nearest(
    condition,
    CONDITIONS.map(({ form }) => form),
  );
  if (meant !== undefined && parseCondition(condition) === undefined)
    return `There is no condition "${condition.slice(0, WORD_CHARACTERS_MAX)}": did you mean "${meant}"?`;
  if (forms.length <= 3) return `Type it like this: ${forms.join(', or ')}`;
  const near = nearest(`${name} ${rest}`, forms);
  if (near !== undefined) return `Type it like this: ${near}`;
  // Long forms, and those with a number, are suggested once their beginning is typed.
  const others = forms
    .map((form) => split(form)[1])
    .filter((behind) => !/\d/.test(behind) && behind.length <= SUGGESTED_CHARACTERS_MAX);
  return `Type "${name}" and one of these: ${others.join(', ')}`;
}

/** The commands that match the text so far. */
export function completions(text: string): readonly StageCommand[] {
  const typed = text.trimStart();
  return COMMANDS.filter(({ form }) => form.startsWith(typed) || split(form)[0] === split(typed)[0]);
}

function namesOf(commands: readonly StageCommand[]): readonly string[] {
  return [...new Set(commands.map(({ form }) => split(form)[0]))];
}

/** The first word, and the rest unchanged. */
function split(text: string): readonly [word: string, rest: string] {
  const end = text.search(/\s/);
  return end === -1 ? [text, ''] : [text.slice(0, end), text.slice(end).trim()];
}

function onNode(kind: NodeAct['kind'], key: string | undefined, does: string): StageCommand {
  return { form: `${kind} n1`, does, section: 'node', key, ...forNode((node) => ({ kind, node })) };
}

function forNode(act: (node: number) => Act): Pick<StageCommand, 'parse' | 'actOn'> {
  return {
    parse(rest) {
      const node = nodeOrLeader(rest);
      return node === undefined ? undefined : act(node);
    },
    actOn: ({ node }) => act(node),
  };
}

function nodeOrLeader(text: string): number | undefined {
  return text === 'leader' ? LEADER : nodeOf(text);
}

function onHardware(
  form: string,
  key: string,
  does: string,
  to: Omit<Act<'disk'>, 'node'> | Omit<Act<'clock'>, 'node'>,
): StageCommand {
  const wanted = form.split(' ').at(-1);
  const parse = (rest: string): Act | undefined => {
    const [name, state] = split(rest);
    const node = nodeOrLeader(name);
    return node === undefined || state !== wanted ? undefined : { ...to, node };
  };
  return { form, does, section: 'hardware', key, parse, actOn: ({ node }) => ({ ...to, node }) };
}

/** @param faultsOf parses the amount; undefined when it is wrong */
function onLink(
  form: string,
  linkKeys: string,
  does: string,
  faultsOf: (amount: string) => LinkFaults | undefined,
): StageCommand {
  const [, , example = ''] = form.split(' ');
  const parse = (rest: string): Act | undefined => {
    const [link, amount] = split(rest);
    const [from, to, ...others] = link.split('>').map(nodeOf);
    const faults = (example === '') === (amount === '') ? faultsOf(amount) : undefined;
    if (from === undefined || to === undefined || others.length > 0 || faults === undefined) return undefined;
    return { kind: 'link', from, to, faults };
  };
  const actOn = ({ link }: Selection): Act => ({ kind: 'link', ...link, faults: faultsOf(example) ?? {} });
  return { form, does, section: 'cluster', linkKeys, parse, actOn };
}

function delay(amount: string): LinkFaults | undefined {
  const delayMs = durationOf(amount);
  return delayMs === undefined ? undefined : { delayMs };
}

function loss(amount: string): LinkFaults | undefined {
  const [, percent = '101'] = /^(\d{1,3})%$/.exec(amount) ?? [];
  return Number(percent) > 100 ? undefined : { loss: Number(percent) / 100 };
}

function onMember(
  kind: Extract<Change, { readonly node: number }>['kind'],
  key: string,
  does: string,
): StageCommand {
  return { form: `${kind} n1`, does, section: 'members', key, ...forNode((node) => change({ kind, node })) };
}

/** A command without arguments. */
function plain(
  form: string,
  does: string,
  section: Section,
  key: string | undefined,
  act: Act,
): StageCommand {
  const [, expected] = split(form);
  const parse = (rest: string): Act | undefined => (rest === expected ? act : undefined);
  return { form, does, section, key, parse, actOn: () => act };
}

function time(act: TimeAct, key: string, does: string): StageCommand {
  return plain(TIME_WORDS[act], does, 'time', key, { kind: 'time', act });
}

function onMessages(act: MessageAct, example: string, does: string, messageKey: string): StageCommand {
  const parse = (rest: string): Act | undefined => {
    const which = act === 'release' && rest !== '' ? undefined : selectorOf(rest);
    return which && { kind: 'message', act, which };
  };
  const actOn = ({ messages }: Selection): Act => ({
    kind: 'message',
    act,
    which: act === 'release' ? ALL_MESSAGES : messages,
  });
  return { form: `${act} ${example}`.trim(), does, section: 'time', messageKey, parse, actOn };
}

function change(of: Change): Act {
  return { kind: 'change', change: of };
}

function parseLoad(rest: string): Act | undefined {
  const rate = Number(rest);
  if (!/^\d+$/.test(rest) || rate > RATE_MAX) return undefined;
  return rate === 0 ? { kind: 'workload', isOn: false } : { kind: 'workload', isOn: true, rate };
}

/** `31m`; or `31m silent`, so that other programs renew no leases meanwhile. */
function runFor(rest: string): Act | undefined {
  const [length, silent] = split(rest);
  const ms = durationOf(length);
  if (ms === undefined || !['', 'silent'].includes(silent)) return undefined;
  return { kind: 'runFor', ms, ...(silent === '' ? {} : { isSilent: true }) };
}

/** `until leader within 5s`. */
function runUntil(rest: string): Act | undefined {
  const [, condition = '', within = ''] = /^until\s+(.*?)(?:\s+within\s+(\S+))?$/.exec(rest) ?? [];
  const until = parseCondition(condition);
  const ms = within === '' ? RUN_MS_MAX : durationOf(within);
  return until === undefined || ms === undefined ? undefined : { kind: 'runFor', ms, until };
}

function expectation(rest: string): Act | undefined {
  const condition = parseCondition(rest);
  return condition && { kind: 'expect', condition };
}

/** A request, with an optional `via n1` for the node that gets it. */
function onStore(
  form: string,
  key: string | undefined,
  does: string,
  requestOf: (text: string) => ClientRequest | undefined,
): StageCommand {
  const parse = (rest: string): Act | undefined => {
    const [, before = '', node = ''] = /^(.*)\svia\s+(\S+)$/s.exec(rest) ?? [];
    const via = nodeOf(node);
    const request = requestOf(via === undefined ? rest : before);
    return request && { kind: 'request', request, via: via ?? 0 };
  };
  return { form, does, section: 'clients', key, parse };
}

/** The value may have blanks, the key may not. */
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
