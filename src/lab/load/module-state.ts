/**
 * Decides whether all nodes can use one evaluation of a module. A needless evaluation only costs time, but shared state
 * gives a correct node a false verdict. So this file lists what is harmless, and everything else counts as state.
 */

import type { Token } from './loops.ts';
import { isMemberName } from './syntax.ts';

const OPENING_BRACKETS = new Set(['(', '[', '{', '${']);
const CLOSING_BRACKETS = new Set([')', ']', '}']);
const LITERAL_TYPES = new Set(['num', 'bigint', 'string', 'template', 'true', 'false']);
/** Through these variables, even the code within a function reaches objects that outlast its node. */
const MODULE_VARIABLES = new Set(['global', 'globalThis', 'module', 'exports', 'require']);

const NAME = String.raw`[\p{ID_Start}_$]\S* `;
const CONSTANT = `${NAME}= (?:(?:- )?0|null|\` 0 \`) `;
const EXPORT = '(?:export (?:default )?)?';

/** Matches the statements that create no state, one after the other, in the result of {@link createOutline}. */
const STATELESS_STATEMENTS = new RegExp(
  [
    '[;0] ',
    String.raw`import (?:(?:${NAME}|[,*] |\{\} ){1,6}?from )?0 `,
    String.raw`export (?:type )?(?:\{\} |\* (?:as ${NAME})?)(?:from 0 )?`,
    String.raw`${EXPORT}(?:abstract )?class (?:${NAME})??(?:extends ${NAME}(?:\. ${NAME})*)?\{…?\} `,
    String.raw`${EXPORT}function (?:\* )?(?:${NAME})?\(…?\) \{…?\} `,
    String.raw`${EXPORT}(?:const )?enum ${NAME}\{\} `,
    `${EXPORT}const ${CONSTANT}(?:, ${CONSTANT})*`,
    // The declaration of this name decides whether it has state.
    `export default (?!new )${NAME}`,
  ].join('|'),
  'guy',
);

/** A variable and its members, as in `a .b .c`. */
const PATH = String.raw`(?<= )([\p{ID_Start}_$]\S*(?: \.\S+){0,9})`;
const MEMBER = String.raw`(?:\.\S+|\[ [^\]]{1,99}\])`;
/** What remains of `(Raft as any)` without its type. */
const TYPE_ASSERTION = new RegExp(String.raw`\( ${PATH} \)(?= [.[])`, 'gu');
const ALIAS = new RegExp(String.raw`(?<= )(\S+) = ${PATH} (?![.([])`, 'gu');
/** Each of these patterns captures the path of an object that gets a new value for a member. */
const STORES = [
  String.raw`${PATH} ${MEMBER} (?:(?:[-+*/%&|^?]*|<<|>>>?)=|\+\+|--) `,
  String.raw`(?:\+\+|--) ${PATH} ${MEMBER}`,
  String.raw`(?:Object \.(?:assign|defineProp\w+)|Reflect \.(?:set|defineProperty)) \( ${PATH} ,`,
].map((pattern) => new RegExp(pattern, 'gu'));

/**
 * Whether a module may have mutable state. The result is false only if the module declares nothing but classes,
 * functions, enums and literal constants, and stores nothing in them.
 */
export function mayHaveModuleState(tokens: readonly Token[]): boolean {
  const hasStateKeyword = tokens.some(
    ({ text }, i) => (text === 'static' || MODULE_VARIABLES.has(text)) && !isMemberName(tokens, i),
  );
  if (hasStateKeyword) return true;

  const hasOtherStatement = createOutline(tokens).replaceAll(STATELESS_STATEMENTS, '') !== '';
  return hasOtherStatement || storesInDeclaration(tokens);
}

/** Every literal becomes `0`, so that no pattern takes the content of a string for code. */
function formatToken({ type, text }: Token): string {
  return LITERAL_TYPES.has(type) ? '0' : text;
}

/**
 * Returns the top-level tokens, each followed by a space. Brackets lose their content, and get an ellipsis if it has
 * further brackets. An example is `const A = 0 ; function f () {…} `.
 */
function createOutline(tokens: readonly Token[]): string {
  let outline = '';
  let depth = 0;
  let isNested = false;
  for (const token of tokens) {
    const { type, text } = token;
    if (OPENING_BRACKETS.has(type)) {
      if (depth === 0) outline += text;
      isNested = depth > 0;
      depth += 1;
    } else if (CLOSING_BRACKETS.has(type)) {
      depth -= 1;
      if (depth === 0) outline += `${isNested ? '…' : ''}${text} `;
    } else if (depth === 0 && type !== 'eof') {
      outline += `${formatToken(token)} `;
    }
  }
  return outline;
}

/** Returns the names of all that a module imports, and of its classes, functions and enums. */
function listDeclaredNames(tokens: readonly Token[]): Set<string> {
  const names = new Set<string>();
  let isInImport = false;
  for (const [i, { type, text }] of tokens.entries()) {
    if (type === 'import') isInImport = tokens[i + 1]?.type !== '.';
    if (type === 'string') isInImport = false;
    const isDeclared = ['class', 'function', 'enum'].includes(tokens[i - 1]?.text ?? '');
    if (type === 'name' && (isInImport || isDeclared)) names.add(text);
  }
  return names;
}

/**
 * Whether the code assigns to a member of a class, a function or an enum, as in `Raft.votes = new Set()`. It follows
 * such an object into a variable or a field, but not through a call or a collection.
 */
function storesInDeclaration(tokens: readonly Token[]): boolean {
  const words = tokens.filter(({ type }) => type !== 'nonNullAssertion').map(formatToken);
  // A member keeps its dot, so that the field `.log` differs from a function `log`.
  const code = ` ${words.join(' ')} `.replaceAll(/ \. (?:# )?/g, ' .').replaceAll(TYPE_ASSERTION, '$1');

  const names = listDeclaredNames(tokens).add('.constructor').add('.prototype');
  for (const [, alias = '', path = ''] of code.matchAll(ALIAS)) {
    // The declaration of a field has no dot, but its uses have one.
    if (names.has(path.split(' ').at(-1) ?? '')) names.add(alias).add(`.${alias}`);
  }
  const paths = STORES.flatMap((pattern) => Array.from(code.matchAll(pattern), ([, path = '']) => path));
  return paths.some((path) => path.split(' ').some((name) => names.has(name)));
}
