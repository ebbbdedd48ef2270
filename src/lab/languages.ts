/** The languages in which a node can be written, and how each of them spells the names of the lab. */

export type Language = 'typescript' | 'python' | 'go';

export const LANGUAGES_TEXT = '.ts or .js for TypeScript or JavaScript, .py for Python, or .go for Go';

/** Returns the language that the extension of a file stands for, or undefined if the lab does not take it. */
export function findLanguage(path: string): Language | undefined {
  if (/\.[cm]?[jt]s$/i.test(path)) return 'typescript';
  if (/\.py$/i.test(path)) return 'python';
  return /\.go$/i.test(path) ? 'go' : undefined;
}

/** Whether a node is compiled first, and then runs behind an adapter, in a process of its own. */
export function needsAdapter(path: string): boolean {
  return (findLanguage(path) ?? 'typescript') !== 'typescript';
}

type Rule = readonly [pattern: RegExp, replacement: string | ((match: string) => string)];

function capitalize(name: string): string {
  return name.charAt(0).toUpperCase() + name.slice(1);
}

/** The rules apply in order. They skip names in quotes and values in JSON, which the student's code has produced. */
const SPELLING_RULES: Readonly<Record<Language, readonly Rule[]>> = {
  typescript: [],
  python: [
    [/\{ term, command \}/g, '{"term": …, "command": …}'],
    [/\{ term, command: null \}/g, '{"term": …, "command": None}'],
    [/an object such as \{.*\}/g, 'a dict such as {"type": "RequestVote", "term": 1}'],
    [/a public field or a getter|\ba field\b/g, 'an attribute'],
    [/\bpublic field\b/g, 'attribute'],
    [/\ban array\b/g, 'a list'],
    [/\barray\b/g, 'list'],
    [/ An enum needs them as its values\./g, ' An Enum with these names will do.'],
    [/^console\b/g, 'print'],
    [/(?<![:,["'])\bnull\b/g, 'None'],
    [/(?<!["'])\b[a-z]+(?:[A-Z][a-z]+)+\b/g, (name) => name.replaceAll(/(?=[A-Z])/g, '_').toLowerCase()],
  ],
  go: [
    [/\{ term, command \}/g, 'Entry'],
    [/\{ term, command: null \}/g, 'an Entry with an empty Command'],
    [/a public field or a getter/g, 'a field'],
    [/\bpublic field\b/g, 'field'],
    [/\bthe class\b/g, 'Raft'],
    [/\bclass\b/g, 'type'],
    [/\ban array\b/g, 'a slice'],
    [/\barray\b/g, 'slice'],
    [/ An enum needs them as its values\./g, ' A number needs a String method that returns them.'],
    [/^console\b/g, 'print'],
    [/\bthrew an exception\b/g, 'has panicked'],
    [/'(?:follower|candidate|leader)'/g, (role) => role.replaceAll("'", '"')],
    [/\(null\)/g, '("")'],
    [/(?<![:,["'])\bnull\b/g, '0'],
    [/\bio\.peers\b/g, 'io.Peers()'],
    [/(?<=\bio\.)\w|\b(?:send|persist)(?=\(\))|(?<!["'])\b(?:on[A-Z]|prevLog|lastLog|leaderCommit)/g, capitalize],
  ],
};

/**
 * Respells a text of the lab, which is written for TypeScript.
 *
 * @example
 *   spell('votedFor null', 'python'); // 'voted_for None'
 */
export function spell(text: string, language: Language = 'typescript'): string {
  let result = text;
  for (const [pattern, replacement] of SPELLING_RULES[language]) {
    result = result.replace(pattern, (match) => (typeof replacement === 'string' ? replacement : replacement(match)));
  }
  return result;
}
