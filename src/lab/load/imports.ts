/** Finds an import that its file does not export. After the conversion to CommonJS, it would merely be undefined. */

import { isObject } from '../../lib/validate.ts';
import { createLoadError } from './code-error.ts';
import { listTokenTexts } from './syntax.ts';

/**
 * Returns the names that a file uses as values, by the specifier of their import. An imported type needs no export.
 *
 * @param code what Sucrase has made of `text`. It has a variable for each import, and another for its default export
 */
export function listImportedNames(text: string, code: string): ReadonlyMap<string, ReadonlySet<string>> {
  const namesBySpecifier = new Map<string, Set<string>>();
  if (!code.includes('require(')) return namesBySpecifier;
  const ownWords = new Set(listTokenTexts(text));
  const words = listTokenTexts(code);
  const namesByVariable = new Map<string, Set<string>>();
  for (const [i, word] of words.entries()) {
    if (!word.startsWith('_') || ownWords.has(word)) continue;
    const [operator, name = '', , argument = ''] = words.slice(i + 1, i + 5);
    if (operator === '=' && name === 'require') {
      const names = new Set<string>();
      namesBySpecifier.set(argument.slice(1, -1), names);
      namesByVariable.set(word, names);
    }
    if (operator === '=' && name === '_interopRequireDefault') {
      namesByVariable.set(word, namesByVariable.get(argument) ?? new Set());
    }
    // A name that is only exported again may be a type.
    const isExported = words[i - 4] === 'exports' && words[i - 1] === '=';
    if (operator === '.' && !isExported) namesByVariable.get(word)?.add(name);
  }
  return namesBySpecifier;
}

/**
 * Whether a file is sure to have all its exports once it has been evaluated. It may lack a variable without a value,
 * or what `export *` takes from a cycle of imports. A file in CommonJS can add exports at any time.
 */
export function hasFixedExports(text: string): boolean {
  return !/\bexport\s*(?:[*=/]|(?:let|var|declare)\b)|\bexports\s*[.[=,)]|\bmodule\[/.test(text);
}

/** @throws {CodeErrorException} if the exports of the file `specifier` lack one of the names */
export function requireExports(exports: unknown, names: Iterable<string>, specifier: string): void {
  const name = [...names].find((each) => isObject(exports) && !(each in exports));
  if (name === undefined) return;

  const lack = name === 'default' ? 'have a default export' : `export '${name}'`;
  throw createLoadError(`'${specifier}' does not ${lack}.`, 'Correct the import, or add the export to that file.');
}
