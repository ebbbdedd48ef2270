/**
 * Parses levels. The text of a level consists of headers (`# name: value`), the commands that set up the cluster (the
 * prelude), the line `# solution`, and the commands of the solution. Scripts use the same commands and comments, so a
 * level also runs as a script.
 */

import { at } from '../../lib/assert.ts';
import { findNearestWord } from '../../lib/nearest.ts';
import { sanitize } from '../../lib/text.ts';
import { COMMANDS, type CommandDefinition, findCommand, parseCommand } from '../../script/commands.ts';
import { CONDITIONS, parseCondition } from '../../script/conditions.ts';
import { ScriptFailure, splitScript } from '../../script/script.ts';
import { MUTANTS } from '../../sim/mutants/index.ts';
import { EXTENSIONS } from '../../sim/virtual/api.ts';
import { type LessonSetup, type Question, CORRECT_ANSWER_SUFFIX, parseAction, createQuestion } from './lesson.ts';
import { STOP_EVENTS } from './message-stops.ts';

/** A lesson that the student solves with a few actions. A level may switch off one rule of Raft. */
export interface Level extends LessonSetup {
  /** The title of the chapter that a built-in level belongs to. It is empty for a level that a teacher has written. */
  readonly chapter: string;
  /** The section of the Raft paper that the level is about. */
  readonly paperSection: string;
  /** The commands that the student may use, in the order in which the page lists them. */
  readonly allowedCommands: readonly CommandDefinition[];
  /** Typical wrong attempts, none of which solves the level. */
  readonly wrongAttempts: readonly Required<Feedback>[];
  readonly nearMisses: readonly Feedback[];
  /** The line number of each command, goal and wrong attempt in the text of the level. */
  readonly lineNumbers: Readonly<Record<'prelude' | 'solution' | 'goals' | 'wrongAttempts', readonly number[]>>;
}

/**
 * A text that is shown only while its conditions hold. A near miss is feedback on a state that is close to the goals.
 */
export interface Feedback {
  /**
   * Conditions in script syntax. They must cover every claim of the text, every leader, and each crashed server that it
   * names. With this rule, a situation that the author has not foreseen hides the text instead of making it false.
   */
  readonly conditions: readonly string[];
  readonly text: string;
  /** Whether the text ends with the author's advice on what to do next, which replaces the general advice. */
  readonly hasAdvice: boolean;
  /** The ids of the servers that the text names. */
  readonly namedServers: readonly number[];
  /** The script lines of a wrong attempt. Its feedback is shown only to a student who has made these moves. */
  readonly actions?: readonly string[];
}

/** A header's value or a command, with its line number. */
interface Line {
  readonly value: string;
  readonly lineNumber: number;
}

const REQUIRED_HEADERS = ['cluster', 'tools', 'text', 'goal', 'hint', 'why', 'solution'] as const;
const OPTIONAL_HEADERS = [
  'broken',
  'extensions',
  'messages',
  'no-op',
  'question',
  'answer',
  'try',
  'near-miss',
  'stop',
  'reference',
] as const;
const HEADERS = [...REQUIRED_HEADERS, ...OPTIONAL_HEADERS];
type HeaderName = (typeof HEADERS)[number];
/** The part of a level that a line belongs to: a header, the prelude or the solution. */
type Part = HeaderName | 'preludeCommands' | 'solutionCommands';

/** The maximum length of a level's text. The limit is needed because a level may come from an untrusted link. */
export const LEVEL_CHARACTERS_MAX = 20_000;
/**
 * The limit on the virtual time of a prelude. Under a write load, simulating this much time takes about twenty seconds,
 * during which the student has to wait.
 */
const PRELUDE_MS_MAX = 600_000;
const NODES_MAX = 9;
const SEED_MAX = 0xffff_ffff;
const ANSWERS_MAX = 6;

/**
 * Parses the text of a level.
 *
 * @param ignoresRepeats whether a second line of a header with only one value is ignored, rather than an error
 * @throws ScriptFailure that names the first invalid line and, for a misspelling, the closest valid word
 */
export function parseLevel(source: string, ignoresRepeats = false): Level {
  if (source.length > LEVEL_CHARACTERS_MAX) {
    throw new ScriptFailure(1, `A level has at most ${LEVEL_CHARACTERS_MAX} characters`);
  }
  // After this step, the lines contain no control characters.
  const lines = splitScript(source.replaceAll('\t', ' ')).map((text = '') => sanitize(text));
  const [titleLine, ...otherLines] = lines.flatMap((value, i) => (value === '' ? [] : [{ value, lineNumber: i + 1 }]));
  const title = /^#\s*(\S.*)$/.exec(titleLine?.value ?? '')?.[1];
  if (title === undefined) {
    throw new ScriptFailure(titleLine?.lineNumber ?? 1, 'Begin with the title, such as: # Two kings');
  }

  const parts = groupLines(otherLines);
  const getLines = (part: Part): readonly Line[] => parts.get(part) ?? [];
  const getValues = (part: Part): readonly string[] => getLines(part).map(({ value }) => value);
  const getLineNumbers = (part: Part): readonly number[] => getLines(part).map(({ lineNumber }) => lineNumber);
  const hasFlagHeader = (name: HeaderName, requiredValue: string): boolean => {
    const invalidLine = getLines(name).find(({ value }) => value !== requiredValue);
    if (invalidLine !== undefined) throw createSyntaxError(invalidLine.lineNumber, `${name}: ${requiredValue}`);
    return parts.has(name);
  };

  const missingHeader = REQUIRED_HEADERS.find((name) => !parts.has(name));
  if (missingHeader !== undefined) {
    throw new ScriptFailure(
      lines.length,
      `The line "# ${missingHeader}${missingHeader === 'solution' ? '' : ': …'}" is missing`,
    );
  }

  if (!ignoresRepeats) checkSingleHeaders(parts);

  const mutantNames = MUTANTS.map(({ name }) => name);
  const [mutantName] = getLines('broken').map((line) => parseWord(line, 'broken rule', mutantNames));
  const question = parseQuestion(getLines('question'), getLines('answer'));
  const extensions = getLines('extensions')
    .flatMap(splitList)
    .map((line) => parseWord(line, 'extension', EXTENSIONS));
  const level: Level = {
    ...parseCluster(at(getLines('cluster'), 0)),
    ...(mutantName !== undefined && { mutantName }),
    ...(hasFlagHeader('messages', 'one entry each') && { oneEntryPerAppend: true }),
    ...(hasFlagHeader('no-op', 'off') && { omitsNoop: true }),
    ...(question !== undefined && { question }),
    name: createName(title),
    title,
    chapter: '',
    extensions: [...new Set(extensions)],
    text: getValues('text').join(' '),
    explanation: getValues('why').join(' '),
    paperSection: getValues('reference').join(' '),
    hints: getValues('hint'),
    allowedCommands: getLines('tools').flatMap(splitList).map(parseAllowedCommand),
    goals: getLines('goal').map(validateGoal),
    stopEvents: getLines('stop')
      .flatMap(splitList)
      .map((line) => parseWord(line, 'event', Object.keys(STOP_EVENTS))),
    wrongAttempts: getLines('try').map(parseWrongAttempt),
    nearMisses: getLines('near-miss').map(parseNearMiss),
    prelude: getLines('preludeCommands').map(validateCommand),
    solution: getLines('solutionCommands').map(validateCommand),
    lineNumbers: {
      prelude: getLineNumbers('preludeCommands'),
      solution: getLineNumbers('solutionCommands'),
      goals: getLineNumbers('goal'),
      wrongAttempts: getLineNumbers('try'),
    },
  };

  checkPrelude(level, lines.length);
  return level;
}

/** Groups the lines after the title by their header, and divides the commands into prelude and solution. */
function groupLines(lines: readonly Line[]): ReadonlyMap<Part, readonly Line[]> {
  const parts = new Map<Part, readonly Line[]>();
  for (const { value: text, lineNumber } of lines) {
    const [, label, rest] = /^#([^:]*)(?::(.*))?$/.exec(text) ?? [];
    const header = label?.trim();
    if (header !== undefined && !isMeantAsHeader(header, rest !== undefined)) continue;

    const commandPart = parts.has('solution') ? 'solutionCommands' : 'preludeCommands';
    const part = header === undefined ? commandPart : parseWord({ value: header, lineNumber }, 'header', HEADERS);
    const value = header === undefined ? text : (rest ?? '').trim();
    if (value === '' && part !== 'solution') throw createSyntaxError(lineNumber, `${part}: …`);
    parts.set(part, [...(parts.get(part) ?? []), { value, lineNumber }]);
  }
  return parts;
}

/**
 * Tells a header from a comment. A header with a typo or without its colon must be an error, because as a comment it
 * would silently take a goal or a rule out of the level.
 *
 * @param label the text between `#` and the first colon, or the end of the line
 */
function isMeantAsHeader(label: string, hasColon: boolean): boolean {
  if (label.startsWith('#')) return false;
  const hasHeaderForm = hasColon && /^[a-z-]+$/.test(label);
  const beginsWithName = HEADERS.some((name) => label.startsWith(`${name} `));
  return hasHeaderForm || beginsWithName || findNearestWord(label.toLowerCase(), HEADERS) !== undefined;
}

/** Throws a `ScriptFailure` if a header that has only one value has a second line. */
function checkSingleHeaders(parts: ReadonlyMap<Part, readonly Line[]>): void {
  for (const name of ['cluster', 'broken'] as const) {
    const [first, second] = parts.get(name) ?? [];
    if (first === undefined || second === undefined) continue;
    throw new ScriptFailure(
      second.lineNumber,
      `A level has only one "# ${name}:", and line ${first.lineNumber} has it`,
    );
  }
}

/** Throws a `ScriptFailure` if the prelude has too many nodes or lasts too long. */
function checkPrelude({ nodes, prelude }: Level, lineNumber: number): void {
  if (nodes + prelude.filter((text) => /^add\b/.test(text)).length > NODES_MAX) {
    throw new ScriptFailure(
      lineNumber,
      `At most ${NODES_MAX} nodes are allowed, including those added before "# solution"`,
    );
  }
  // A `run until` counts with its full timeout, because its condition may never hold.
  const preludeMs = prelude
    .map(parseAction)
    .reduce((sum, action) => sum + (action.kind === 'runFor' ? action.ms : 0), 0);
  if (preludeMs > PRELUDE_MS_MAX) {
    throw new ScriptFailure(lineNumber, 'At most ten minutes may pass before "# solution"');
  }
}

/** Converts a title to a name for links. For example, `Schroedinger's write` becomes `schroedingers-write`. */
function createName(title: string): string {
  const letters = title
    .normalize('NFD')
    .toLowerCase()
    .replaceAll(/[^a-z\d\s-]/g, '');
  return letters.trim().replaceAll(/[\s-]+/g, '-');
}

export function isLevel(lesson: LessonSetup): lesson is Level {
  return 'allowedCommands' in lesson;
}

/** Whether a lesson asks for a violation and for more, so that its run goes on to show what the violation leads to. */
export function runsOnAfterViolation({ goals }: LessonSetup): boolean {
  return goals.length > 1 && goals.some((goal) => goal.startsWith('violated'));
}

/** Whether a script line acts on the cluster, rather than only advancing time. */
export function actsOnCluster(line: string): boolean {
  return parseAction(line).kind !== 'runFor';
}

/** Counts the actions in the solution of a level. Returns 0 for a level without a solution. */
export function countSolutionActions({ solution }: Pick<Level, 'solution'>): number {
  return solution.filter(actsOnCluster).length;
}

/**
 * Parses a header value such as `5 nodes, seed 27, n3 n1 first`, where `n3 n1 first` is the order in which election
 * timeouts fire. Only the number of nodes is required.
 */
function parseCluster({ value, lineNumber }: Line): Pick<Level, 'nodes' | 'seed' | 'timeoutOrder'> {
  const [, nodeCountText, seedText = '1', orderText = ''] =
    /^([1-9]) nodes(?:, seed (\d{1,10}))?(?:, ((?:n[1-9] )+)first)?$/.exec(value) ?? [];
  const nodes = Number(nodeCountText);
  const seed = Number(seedText);
  const timeoutOrder = orderText.match(/\d/g)?.map(Number) ?? [];
  const hasInvalidOrder = timeoutOrder.some((id, i) => id > nodes || timeoutOrder.indexOf(id) < i);
  if (nodeCountText === undefined || seed > SEED_MAX || hasInvalidOrder) {
    throw createSyntaxError(lineNumber, 'cluster: 5 nodes, seed 27, n3 n1 first');
  }
  return { nodes, seed, timeoutOrder };
}

/** Parses the question of a level, if it has one. */
function parseQuestion(questions: readonly Line[], answers: readonly Line[]): Question | undefined {
  const firstLine = questions[0] ?? answers[0];
  if (firstLine === undefined) return undefined;
  const choices = answers.map(({ value }) => value);
  const isComplete = questions.length > 0 && choices.length >= 2 && choices.length <= ANSWERS_MAX;
  if (isComplete && choices.filter((choice) => CORRECT_ANSWER_SUFFIX.test(choice)).length === 1) {
    return createQuestion(questions.map(({ value }) => value).join(' '), ...choices);
  }
  throw new ScriptFailure(
    firstLine.lineNumber,
    `A question needs a "# question: …" line and 2 to ${ANSWERS_MAX} "# answer: …" lines, exactly one of which ends with "(right)"`,
  );
}

/**
 * Parses one item of the `# tools` header, which lists the commands that the student may use. An item is a prefix of
 * the command's syntax. For example, `heal` names the command that heals all links, and `heal n1>n2` names the command
 * that heals one link.
 */
function parseAllowedCommand(tool: Line): CommandDefinition {
  const names = new Set(COMMANDS.flatMap(({ syntax }) => [syntax, syntax.split(' ')[0] ?? syntax]));
  return findCommand(tool.value) ?? throwUnknownWord(tool, 'command', [...names]);
}

function validateGoal(goal: Line): string {
  const forms = CONDITIONS.map(({ syntax }) => syntax);
  return parseCondition(goal.value) === undefined ? throwUnknownWord(goal, 'condition', forms) : goal.value;
}

/** Parses the value of a `# try` header, which is `command; command =>` followed by the parts of a near miss. */
function parseWrongAttempt({ value, lineNumber }: Line): Required<Feedback> {
  const [actions = '', conditions = '', text = '', advice = ''] = value.split(/\s*=>\s*/);
  if (text === '') {
    throw createSyntaxError(
      lineNumber,
      'try: crash n1; heal => leader n2 => n2 leads now. (The text is shown only while the conditions in the middle hold.)',
    );
  }
  return {
    actions: actions.split(/;\s*/).map((action) => validateCommand({ value: action, lineNumber })),
    ...parseNearMiss({ value: `${conditions} => ${text} => ${advice}`, lineNumber }),
  };
}

/**
 * Parses the value of a `# near-miss` header, which has the form `condition; condition => feedback => advice`. The
 * advice is optional.
 */
function parseNearMiss({ value, lineNumber }: Line): Feedback {
  const [conditions = '', feedback = '', advice = ''] = value.split(/\s*=>\s*/);
  if (feedback === '') throw createSyntaxError(lineNumber, 'near-miss: leader n2; copies 2 => What is still missing.');

  const text = `${feedback} ${advice}`.trim();
  return {
    conditions: conditions.split(/;\s*/).map((each) => validateGoal({ value: each, lineNumber })),
    text,
    hasAdvice: advice !== '',
    namedServers: Array.from(text.matchAll(/\bn(\d+)\b/g), ([, id]) => Number(id)),
  };
}

function validateCommand({ value, lineNumber }: Line): string {
  const parsed = parseCommand(value);
  if (parsed.kind === 'error') throw new ScriptFailure(lineNumber, parsed.message);
  return value;
}

function splitList({ value, lineNumber }: Line): readonly Line[] {
  return value.split(/,\s*/).map((item) => ({ value: item, lineNumber }));
}

function parseWord<Word extends string>(input: Line, category: string, knownWords: readonly Word[]): Word {
  return knownWords.find((word) => word === input.value) ?? throwUnknownWord(input, category, knownWords);
}

function throwUnknownWord({ value, lineNumber }: Line, category: string, knownWords: readonly string[]): never {
  const nearestWord = findNearestWord(value, knownWords);
  const hint =
    nearestWord === undefined
      ? `expected one of ${knownWords.slice(0, 20).join(', ')}`
      : `did you mean "${nearestWord}"?`;
  const note = category === 'header' ? ' (if this is a comment, begin it with ##)' : '';
  throw new ScriptFailure(lineNumber, `There is no ${category} "${value.slice(0, 40)}": ${hint}${note}`);
}

function createSyntaxError(lineNumber: number, example: string): ScriptFailure {
  return new ScriptFailure(lineNumber, `Write it like this: # ${example}`);
}

/**
 * Returns the paragraphs of a level's task. The essay runs without no-op entries and levels can be played in any order,
 * so each level whose logs show one has to introduce it.
 */
export function describeTask({ text, omitsNoop }: Level): readonly string[] {
  const paragraphs = text.split('\n\n');
  if (omitsNoop === true || text.includes('no-op')) return paragraphs;
  return [...paragraphs, 'Each new leader first appends a **no-op**, an empty entry (§8).'];
}
