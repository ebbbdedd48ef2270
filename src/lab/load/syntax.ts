/** Splits a student's file into tokens, and finds the valid TypeScript that the lab cannot run. */

// Only a parser can distinguish a loop from the same text inside a string literal. Sucrase's parser is not part of its
// public API, so the version of Sucrase is pinned.
import { parse } from 'sucrase/dist/parser/index.js';
import { formatTokenType } from 'sucrase/dist/parser/tokenizer/types.js';
import { at } from '../../lib/assert.ts';
import { getValueAtPath } from '../../lib/validate.ts';
import { type Location, createConventionError } from './code-error.ts';
import { ASYNC_REMEDY } from './globals.ts';
import type { Token } from './loops.ts';

/**
 * The student's code runs as a function, where `import.meta` would be a syntax error. This variable takes the place of
 * the keyword. It has the same length, so that the offsets of all tokens stay valid.
 */
export const IMPORT_VARIABLE = '__impt';

const IMPORT_REMEDY = "Write a plain import at the top of the file, as in: import { Log } from './log.ts'";

interface Refusal {
  readonly subject: string;
  readonly remedy: string;
  /** Whether the construct begins at a token. */
  matches(tokens: readonly Token[], index: number): boolean;
}

const REFUSALS: readonly Refusal[] = [
  { subject: 'async functions or await', remedy: ASYNC_REMEDY, matches: isAsyncKeyword },
  {
    subject: 'Array.fromAsync',
    remedy: ASYNC_REMEDY,
    matches: (tokens, i) => tokens[i]?.text === 'Array' && tokens[i + 2]?.text === 'fromAsync',
  },
  {
    subject: 'import(), because it returns a Promise',
    remedy: IMPORT_REMEDY,
    matches: (tokens, i) =>
      (tokens[i]?.type === 'import' && tokens[i + 1]?.type === '(') ||
      (isImportKeyword(tokens, i) && /^\. (?:defer|source)$/.test(joinTexts(tokens, i + 1, 2))),
  },
  {
    subject: 'an import or export whose name is a string',
    remedy: 'Use a name without quotes.',
    // The `as` of a type assertion is not among the tokens, but the text of a template may begin with that word.
    matches: (tokens, i) => tokens[i]?.type !== 'template' && /^as '|^'.*' as$/.test(joinTexts(tokens, i, 2)),
  },
  {
    subject: "an import of another type than 'json'",
    remedy: 'Put the data into a .json or .ts file.',
    matches: (tokens, i) =>
      tokens[i]?.text === 'with' && /^'.*' with \{ '?type'? : '(?!json')/.test(joinTexts(tokens, i - 1, 6)),
  },
  {
    subject: 'decorators, because Node.js does not have them',
    remedy: 'Call the function where you need it.',
    matches: (tokens, i) => tokens[i]?.type === '@',
  },
  {
    subject: 'the keyword accessor, because Node.js does not have it',
    remedy: 'Write a plain field, or a getter and a setter.',
    matches: (tokens, i) => isModifier(tokens, i, 'accessor'),
  },
];

/**
 * Returns the tokens that remain when the types are removed.
 *
 * @throws {CodeErrorException} for valid code that the lab cannot run
 * @throws {SyntaxError} with the offset in `pos`, for invalid code
 */
export function tokenize(text: string, locate: (offset: number) => Location): readonly Token[] {
  const refuse = (subject: string, remedy: string, offset: number): never => {
    throw createConventionError(`The lab cannot run ${subject}.`, remedy, locate(offset));
  };

  let parsedTokens: ReturnType<typeof parse>['tokens'];
  try {
    parsedTokens = parse(text, false, true, false).tokens;
  } catch (error) {
    // Sucrase does not know these forms of import, and stops right after their second word.
    const offset = Number(getValueAtPath(error, 'pos'));
    const phase = /\bimport\s+(defer|source)\s*$/.exec(text.slice(Math.max(0, offset - 100), offset))?.[1];
    if (phase !== undefined) refuse(`import ${phase}`, IMPORT_REMEDY, offset);
    throw error;
  }

  const allTokens = parsedTokens.map(({ type, start, end, isType }, i) => ({
    type: formatTokenType(type),
    text: text.slice(start, end),
    end,
    isType,
    beginsLine: text.slice(parsedTokens[i - 1]?.end, start).includes('\n'),
  }));
  const namespaceValue = findNamespaceValue(allTokens);
  if (namespaceValue !== undefined) {
    const remedy = 'Declare it outside the namespace, or in a file of its own.';
    refuse('a namespace that holds more than types', remedy, namespaceValue.end);
  }

  const tokens = allTokens.filter(({ isType }) => !isType);
  for (const [i, { end }] of tokens.entries()) {
    const refusal = REFUSALS.find((each) => each.matches(tokens, i));
    if (refusal !== undefined) refuse(refusal.subject, refusal.remedy, end);
  }
  return tokens;
}

/** Replaces the keyword in each `import.meta` with {@link IMPORT_VARIABLE}. */
export function replaceImportMeta(text: string, tokens: readonly Token[]): string {
  let result = '';
  for (const [i, { text: word, end }] of tokens.entries()) {
    const isImportMeta = isImportKeyword(tokens, i) && joinTexts(tokens, i + 1, 2) === '. meta';
    if (isImportMeta) result += text.slice(result.length, end - word.length) + IMPORT_VARIABLE;
  }
  return result + text.slice(result.length);
}

/** Returns the text of each token in valid code, including its types. */
export function listTokenTexts(text: string): readonly string[] {
  return parse(text, false, true, false).tokens.map(({ start, end }) => text.slice(start, end));
}

/** Gives each variable of `export const a = 1, b = 2` its own declaration, because Sucrase exports only the first. */
export function splitExportedVariables(text: string): string {
  if (!/\bexport\s+(?:const|let|var)\b/.test(text)) return text;
  const { tokens } = parse(text, false, true, false);
  const words = tokens.map(({ start, end }) => text.slice(start, end));
  const types = tokens.map(({ type }) => formatTokenType(type));

  // A variable has a name or a pattern, and may have a type and a value. The token `=` knows where that value ends.
  const findVariableEnd = (start: number): number => {
    let [end, depth] = [start, 0];
    do {
      if (['{', '[', '${'].includes(types[end] ?? '')) depth += 1;
      if (['}', ']'].includes(types[end] ?? '')) depth -= 1;
      end += 1;
    } while (end < tokens.length && (depth > 0 || at(tokens, end).isType));
    return tokens[end]?.rhsEndIndex ?? end;
  };

  let [result, copiedLength] = ['', 0];
  for (const [i, { isType }] of tokens.entries()) {
    const keyword = words[i + 1] ?? '';
    if (isType || types[i] !== 'export' || !['const', 'let', 'var'].includes(keyword)) continue;
    for (let end = findVariableEnd(i + 2); types[end] === ','; end = findVariableEnd(end + 1)) {
      result += `${text.slice(copiedLength, at(tokens, end).start)}; export ${keyword} `;
      copiedLength = at(tokens, end).end;
    }
  }
  return result + text.slice(copiedLength);
}

/** Joins some tokens with spaces, and writes all quotes as single ones. */
function joinTexts(tokens: readonly Token[], start: number, count: number): string {
  const texts = tokens.slice(start, start + count).map(({ text }) => text);
  return texts.join(' ').replaceAll('"', "'");
}

/** Whether a token names a member of an object, as in `a.b`, and is therefore neither a keyword nor a variable. */
export function isMemberName(tokens: readonly Token[], index: number): boolean {
  return ['.', '?.', '#'].includes(tokens[index - 1]?.type ?? '');
}

function isImportKeyword(tokens: readonly Token[], index: number): boolean {
  return tokens[index]?.text === 'import' && !isMemberName(tokens, index);
}

/** Whether a token is a word such as `accessor` before the name of a member. Elsewhere, such a word is a valid name. */
function isModifier(tokens: readonly Token[], index: number, word: string): boolean {
  const next = tokens[index + 1];
  if (tokens[index]?.text !== word || next === undefined || next.beginsLine) return false;
  return ['name', '#', 'string', 'num'].includes(next.type) && next.text !== 'of';
}

/**
 * Whether a token is the keyword `async` or `await`. Both words are also valid field names, so they count as keywords
 * only before a function or an operand.
 */
function isAsyncKeyword(tokens: readonly Token[], index: number): boolean {
  const { type, text } = at(tokens, index);
  if (type === 'async' || isModifier(tokens, index, 'async')) return true;
  if (type !== 'name' || isMemberName(tokens, index)) return false;
  const nextText = tokens[index + 1]?.text ?? '';
  if (text === 'async') return ['function', '(', '[', '*'].includes(nextText);
  return text === 'await' && !/^[:=;,}]/.test(nextText);
}

/** Sucrase removes every namespace like a type, so a value in it would be missing without an error. */
function findNamespaceValue(tokens: readonly Token[]): Token | undefined {
  type Block = 'ambient' | 'namespace' | 'other';
  const openBlocks: Block[] = [];
  let nextBlock: Block = 'other';
  return tokens.find(({ type, text, isType }, i) => {
    const isDeclared = tokens[i - 1]?.text === 'declare' || openBlocks.at(-1) === 'ambient';
    const beginsNamespace = /^(?:namespace|module)$/.test(text) && /^(?:name|string)$/.test(tokens[i + 1]?.type ?? '');
    const beginsGlobal = text === 'global' && isDeclared;
    if (isType && (beginsNamespace || beginsGlobal)) nextBlock = isDeclared ? 'ambient' : 'namespace';
    if (type === '{' || type === '${') openBlocks.push(nextBlock);
    if (type === '{' || type === ';') nextBlock = 'other';
    if (type === '}') openBlocks.pop();

    const beginsValue = /^(?:const|let|var|function|class|enum)$/.test(text) && !/[<,]/.test(tokens[i - 1]?.type ?? '');
    return beginsValue && !isDeclared && openBlocks.at(-1) === 'namespace';
  });
}
