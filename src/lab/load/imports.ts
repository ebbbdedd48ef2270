/** Finds an import that its file does not export. After the conversion to CommonJS, it would merely be undefined. */

import { isObject } from '../../lib/validate.ts';
import { createLoadError } from './code-error.ts';

/** Sucrase stores each imported module in a variable, and its default export in a second one. */
const REQUIRE_PATTERN = /\bvar (_\w+) = require\(['"]([^'"\n]*)['"]\);(?: var (_\w+) = _interopRequireDefault)?/g;
/** A name that is only exported again may be a type. */
const USE_PATTERN = /(?<![\w$.])(?=_)(?<!\bexports\. ?[\w$]+ = )(_\w+)\.([\p{ID_Continue}$]+)/gu;

/**
 * Returns the names that a file uses as values, by the specifier of their import. An imported type needs no export.
 *
 * @param code what Sucrase has made of `text`
 */
export function listImportedNames(text: string, code: string): ReadonlyMap<string, readonly string[]> {
  const namesByVariable = new Map<string | undefined, Set<string>>();
  for (const [, variable, name = ''] of code.matchAll(USE_PATTERN)) {
    namesByVariable.set(variable, (namesByVariable.get(variable) ?? new Set<string>()).add(name));
  }

  const ownVariables = new Set(text.match(/\b_\w+(?= = require\()/g));
  const namesBySpecifier = new Map<string, readonly string[]>();
  for (const [, variable = '', specifier = '', defaultVariable] of code.matchAll(REQUIRE_PATTERN)) {
    if (ownVariables.has(variable)) continue;
    const names = [variable, defaultVariable].flatMap((each) => [...(namesByVariable.get(each) ?? [])]);
    namesBySpecifier.set(specifier, names);
  }
  return namesBySpecifier;
}

/** Whether a file may add exports after its evaluation. Sucrase adds an exported variable only with its first value. */
export function mayExportLate(text: string): boolean {
  return /\bexport\s+(?:let|var)\b/.test(text);
}

/** @throws {CodeErrorException} if the exports of a file that has been evaluated lack one of the names */
export function requireExports(exports: unknown, names: readonly string[], specifier: string): void {
  if (!isObject(exports)) return;
  // In CommonJS, the default export is the whole value, unless the file exports nothing.
  const isOwnDefault = exports['__esModule'] !== true && Object.keys(exports).length > 0;
  const name = names.find((each) => !(each in exports) && !(each === 'default' && isOwnDefault));
  if (name === undefined) return;

  const lack = name === 'default' ? 'have a default export' : `export '${name}'`;
  throw createLoadError(`'${specifier}' does not ${lack}.`, 'Correct the import, or add the export to that file.');
}
