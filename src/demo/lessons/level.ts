/**
 * Parses levels. A level is a text: headers `# name: value`, the commands of the prelude, `# you`, and the commands of the solution. Since
 * scripts have the same commands, a level also runs as a script.
 */
import { nearest } from '../../lib/nearest.ts';
import { sanitize } from '../../lib/text.ts';
import { nodeOf } from '../../sim/engine/selectors.ts';
import { COMMANDS, type StageCommand, findCommand, parseCommand } from '../../sim/script/commands.ts';
import { BREAKABLE } from '../../sim/mutants/index.ts';
import { CONDITIONS, parseCondition } from '../../sim/script/conditions.ts';
import { EXTENSIONS, type Extension } from '../../sim/time-travel/api.ts';
import { type Position, type Question, actIn } from './lesson.ts';
import { ScriptFailure } from '../../sim/script/script.ts';

/** A position that is solved with a few acts. A rule of Raft may be switched off in it. */
export interface Level extends Position {
  /** The title for links and commands: `two-kings`. */
  readonly name: string;
  readonly title: string;
  readonly chapter: string;
  readonly teaches: string;
  /** The section of the paper. */
  readonly rule: string;
  /** The commands that the level offers, in their order. */
  readonly tools: readonly StageCommand[];
  /** Common first tries, none of which solves the level. */
  readonly tries: readonly FirstTry[];
  readonly nearMisses: readonly NearMiss[];
  /** The line in the level's text of each command, goal and try. */
  readonly lineNumbers: Readonly<Record<'before' | 'solution' | 'goals' | 'tries', readonly number[]>>;
}

/** A state that is close to the goals. */
export interface NearMiss {
  /** Conditions in script syntax, all of which hold in that state. */
  readonly conditions: readonly string[];
  /** Says what is still missing. */
  readonly text: string;
}

export interface FirstTry {
  /** Lines of a script. */
  readonly acts: readonly string[];
  /** The feedback, shown if these acts have not reached the goal. */
  readonly answer: string;
}

interface Header {
  readonly name: HeaderName;
  readonly value: string;
  readonly line: number;
}

/** The required headers. */
const NEEDED = ['cluster', 'tools', 'text', 'goal', 'hint', 'why'] as const;
const HEADERS = [
  ...NEEDED,
  'chapter',
  'teaches',
  'broken',
  'extensions',
  'messages',
  'no-op',
  'question',
  'answer',
  'try',
  'close',
  'rule',
  'you',
] as const;
type HeaderName = (typeof HEADERS)[number];

/** The size limit of a level, which may come from a link. */
export const CHARACTERS_MAX = 20_000;
/** The longest prelude. Under a load it takes about twenty seconds, for which the learner waits. */
const BEFORE_MS_MAX = 600_000;
const NODES_MAX = 9;
const SEED_MAX = 0xffff_ffff;
const SINGLE_ENTRIES = 'one entry each';
/** Ends the right answer to a question. */
const RIGHT_MARK = ' (right)';
const ANSWERS_MAX = 6;

/** Parses a level. @throws ScriptFailure with the first wrong line and the nearest valid word */
export function readLevel(source: string): Level {
  if (source.length > CHARACTERS_MAX)
    throw new ScriptFailure(1, `A level has at most ${CHARACTERS_MAX} characters`);
  // From here on it has no control characters.
  const [first = '', ...lines] = source.trimEnd().replaceAll('\t', ' ').split(/\r?\n/).map(sanitize);
  const title = /^#\s*(\S.*)$/.exec(first)?.[1];
  if (title === undefined) throw new ScriptFailure(1, 'Begin with the title, such as: # Two kings');
  const headers: Header[] = [];
  const commands = { before: [] as string[], solution: [] as string[] };
  const commandLines = { before: [] as number[], solution: [] as number[] };
  for (const [i, text] of lines.entries()) {
    const line = i + 2;
    // Indented lines are output of an earlier run as a script.
    if (text.trim() === '' || /^\s/.test(text)) continue;
    if (text.startsWith('#')) headers.push(readHeader(text, line));
    else {
      const part = headers.some(({ name }) => name === 'you') ? 'solution' : 'before';
      commands[part].push(command(text, line));
      commandLines[part].push(line);
    }
  }
  const missing = [...NEEDED, 'you' as const].find((name) => !headers.some((header) => header.name === name));
  if (missing !== undefined)
    throw new ScriptFailure(
      lines.length + 1,
      `The line "# ${missing}${missing === 'you' ? '' : ': …'}" is missing`,
    );
  const fields = fieldsOf(headers);
  const problem = excessIn(fields.nodes, commands.before);
  if (problem !== undefined) throw new ScriptFailure(lines.length + 1, problem);
  const findLines = (name: HeaderName): readonly number[] =>
    headers.filter((header) => header.name === name).map(({ line }) => line);
  const lineNumbers = { ...commandLines, goals: findLines('goal'), tries: findLines('try') };
  return { name: nameOf(title), title, ...fields, ...commands, lineNumbers };
}

/** Why the prelude exceeds a limit; undefined if it does not. */
function excessIn(nodes: number, before: readonly string[]): string | undefined {
  const added = before.filter((line) => /^add\b/.test(line)).length;
  if (nodes + added > NODES_MAX)
    return `At most ${NODES_MAX} nodes, with those that are added before "# you"`;
  // A `run until` counts in full, since its condition may never hold.
  const beforeMs = before.map(actIn).reduce((sum, act) => sum + (act.kind === 'runFor' ? act.ms : 0), 0);
  return beforeMs > BEFORE_MS_MAX ? 'At most ten minutes may pass before "# you"' : undefined;
}

/** `Schroedinger's write` is `schroedingers-write`. */
export function nameOf(title: string): string {
  const letters = title.normalize('NFD').toLowerCase();
  return letters
    .replaceAll(/[^a-z\d\s-]/g, '')
    .trim()
    .replaceAll(/[\s-]+/g, '-');
}

/** Whether a position of a lesson is a level. */
export function isLevel(position: Position): position is Level {
  return 'tools' in position;
}

/** Whether a line is an act. Others only let time run. */
export function isAct(line: string): boolean {
  return actIn(line).kind !== 'runFor';
}

/** The number of acts of the solution; 0 for a level without one. */
export function parOf({ solution }: Pick<Level, 'solution'>): number {
  return solution.filter(isAct).length;
}

function readHeader(text: string, line: number): Header {
  const [, typed = '', value = ''] = /^#\s*([^\s:]*)\s*(?::\s*(.*))?$/.exec(text) ?? [];
  const name = HEADERS.find((each) => each === typed);
  if (name === undefined) throw unknown(line, 'header', typed, HEADERS);
  if (name !== 'you' && value.trim() === '')
    throw new ScriptFailure(line, `Write it like this: # ${name}: …`);
  return { name, value: value.trim(), line };
}

function fieldsOf(
  headers: readonly Header[],
): Omit<Level, 'name' | 'title' | 'before' | 'solution' | 'lineNumbers'> {
  const all = (name: HeaderName): readonly Header[] => headers.filter((header) => header.name === name);
  const text = (name: HeaderName): string =>
    all(name)
      .map(({ value }) => value)
      .join(' ');
  const each = <T>(name: HeaderName, read: (value: string, line: number) => T): readonly T[] =>
    all(name).map(({ value, line }) => read(value, line));
  const [cluster] = each('cluster', readCluster);
  const [broken] = each('broken', readBroken);
  const [singleEntries] = each('messages', readMessages);
  const [omitsNoop] = each('no-op', readNoop);
  const question = readQuestion(all('question'), all('answer'));
  return {
    ...(cluster ?? { nodes: 0, seed: 0, eager: [] }),
    ...(broken === undefined ? {} : { broken }),
    ...(singleEntries === undefined ? {} : { singleEntries }),
    ...(omitsNoop === undefined ? {} : { omitsNoop }),
    ...(question === undefined ? {} : { question }),
    extensions: [...new Set(each('extensions', readExtensions).flat())],
    chapter: text('chapter'),
    teaches: text('teaches'),
    text: text('text'),
    why: text('why'),
    rule: text('rule'),
    tools: each('tools', readTools).flat(),
    goals: each('goal', readGoal),
    hints: each('hint', (hint) => hint),
    tries: each('try', readTry),
    nearMisses: each('close', readNearMiss),
  };
}

/** Parses `5 nodes, seed 27, n3 n1 first`. Only the number of nodes is required. */
function readCluster(value: string, line: number): Pick<Level, 'nodes' | 'seed' | 'eager'> {
  const [, count = '', number = '1', first = ''] =
    /^(\d) nodes(?:, seed (\d{1,10}))?(?:, ((?:n\d )+)first)?$/.exec(value) ?? [];
  const [nodes, seed] = [Number(count), Number(number)];
  const eager = first
    .trim()
    .split(' ')
    .flatMap((name) => nodeOf(name) ?? []);
  const isPossible =
    nodes >= 1 &&
    nodes <= NODES_MAX &&
    seed <= SEED_MAX &&
    eager.every((id, i) => id <= nodes && eager.indexOf(id) === i);
  if (!isPossible)
    throw new ScriptFailure(line, 'Write it like this: # cluster: 5 nodes, seed 27, n3 n1 first');
  return { nodes, seed, eager };
}

function readBroken(value: string, line: number): string {
  const names = BREAKABLE.map(({ name }) => name);
  if (!names.includes(value)) throw unknown(line, 'broken rule', value, names);
  return value;
}

function readExtensions(value: string, line: number): readonly Extension[] {
  return value.split(/,\s*/).map((typed) => {
    const found = EXTENSIONS.find((name) => name === typed);
    if (found === undefined) throw unknown(line, 'extension', typed, EXTENSIONS);
    return found;
  });
}

/** Parses the prediction of a level. The keys of its answers are `1`, `2` and so on. */
function readQuestion(questions: readonly Header[], answers: readonly Header[]): Question | undefined {
  const first = questions[0] ?? answers[0];
  if (first === undefined) return undefined;
  const rightKeys = answers.flatMap(({ value }, i) => (value.endsWith(RIGHT_MARK) ? [`${i + 1}`] : []));
  const [right] = rightKeys;
  const hasParts = questions.length > 0 && answers.length >= 2 && answers.length <= ANSWERS_MAX;
  if (!hasParts || right === undefined || rightKeys.length > 1)
    throw new ScriptFailure(
      first.line,
      `A prediction needs "# question: …" and 2 to ${ANSWERS_MAX} lines "# answer: …", exactly one of which ends with "${RIGHT_MARK.trim()}"`,
    );
  const texts = answers.map(({ value }) =>
    value.endsWith(RIGHT_MARK) ? value.slice(0, -RIGHT_MARK.length) : value,
  );
  const choices = new Map(texts.map((text, i) => [`${i + 1}`, text]));
  return { text: questions.map(({ value }) => value).join(' '), choices, right };
}

function readMessages(value: string, line: number): true {
  if (value !== SINGLE_ENTRIES)
    throw new ScriptFailure(line, `Write it like this: # messages: ${SINGLE_ENTRIES}`);
  return true;
}

function readNoop(value: string, line: number): true {
  if (value !== 'off') throw new ScriptFailure(line, 'Write it like this: # no-op: off');
  return true;
}

/** Each tool is the beginning of a command's form: `heal` means all links, and `heal n1>n2` a single one. */
function readTools(value: string, line: number): readonly StageCommand[] {
  return value.split(/,\s*/).map((tool) => {
    const found = findCommand(tool);
    if (found !== undefined) return found;
    const names = new Set(COMMANDS.flatMap(({ form }) => [form, form.split(' ')[0] ?? form]));
    throw unknown(line, 'command', tool, [...names]);
  });
}

function readGoal(value: string, line: number): string {
  if (parseCondition(value) !== undefined) return value;
  throw unknown(
    line,
    'condition',
    value,
    CONDITIONS.map(({ form }) => form),
  );
}

/** `crash n1; heal => What to say.` */
function readTry(value: string, line: number): FirstTry {
  const [acts = '', answer] = value.split(/\s*=>\s*/);
  if (answer === undefined)
    throw new ScriptFailure(line, 'Write it like this: # try: crash n1; heal => What to say then.');
  return { acts: acts.split(/;\s*/).map((text) => command(text, line)), answer };
}

/** Parses `leader n2; copies 2 => What is missing.` */
function readNearMiss(value: string, line: number): NearMiss {
  const [conditions = '', text = ''] = value.split(/\s*=>\s*/);
  if (text === '')
    throw new ScriptFailure(
      line,
      'Write it like this: # close: leader n2; copies 2 => What is still missing.',
    );
  return { conditions: conditions.split(/;\s*/).map((condition) => readGoal(condition, line)), text };
}

function command(text: string, line: number): string {
  const parsed = parseCommand(text);
  if (parsed.kind === 'error') throw new ScriptFailure(line, parsed.why);
  return text;
}

function unknown(line: number, what: string, typed: string, known: readonly string[]): ScriptFailure {
  const near = nearest(typed, known);
  const hint = near === undefined ? `there are ${known.slice(0, 20).join(', ')}` : `did you mean "${near}"?`;
  return new ScriptFailure(line, `There is no ${what} "${typed.slice(0, 40)}": ${hint}`);
}
