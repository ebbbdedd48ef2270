/** Compares the table of methods in the client's guide with the types and docstrings in api.ts. */

import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { findSection } from '../support/readme.ts';

const API = readFileSync(new URL('../../src/client/api.ts', import.meta.url), 'utf8');

const findAll = (text: string, pattern: RegExp): string[] =>
  Array.from(text.matchAll(pattern), ([, found = '']) => found);
const findInterface = (name: string): string =>
  new RegExp(`^export interface ${name} \\{\\n(.*?)^\\}`, 'ms').exec(API)?.[1] ?? '';

/** Lists the methods of an interface as the table writes them, each with its options and its docstring. */
function listMethods(interfaceName: string, prefix: string) {
  const declarations = findInterface(interfaceName).matchAll(/(.*?)^ {2}(\w+)(?:<T>)?\(([^\n]*)\): [^\n]*;$/gms);
  return Array.from(declarations, ([, docstring = '', name, parameters = '']) => {
    const names = findAll(parameters, /(?:^|, )(\w+)\??:/g).filter((each) => each !== 'options');
    const optionTypes = findAll(parameters, /options\?: (\w+)/g);
    const options = optionTypes.flatMap((type) => findAll(findInterface(type), /^ {2}readonly (\w+)/gm));
    return { call: `${prefix}${name}(${names.join(', ')})`, options, docstring };
  });
}

const METHODS = [...listMethods('ClusterClient', ''), ...listMethods('Transaction', 'tx.')];
const SECTION = findSection('Methods');
const ROWS = findAll(SECTION, /^\| (`.*)\|$/gm).map((row) => {
  const [call = '', , options = '', errors = ''] = row.split('|');
  return { call: call.trim().slice(1, -1), options: findAll(options, /`(\w+)`/g), codes: findAll(errors, /`(\w+)`:/g) };
});

test('the table has every method, with its parameters and options', () => {
  expect(ROWS.length).toBeGreaterThan(0);
  expect(ROWS.map(({ call, options }) => [call, options])).toEqual(METHODS.map(({ call, options }) => [call, options]));
});

test.each(METHODS)('the guide and the docstring of $call name the same errors', ({ call, docstring }) => {
  const commonCodes = findAll(API, /^ \* - `(\w+)`:/gm);
  const introduction = findSection('Errors of any call');
  for (const code of commonCodes) expect(introduction).toContain(`\`${code}\``);

  const thrownCodes = findAll(docstring.split('@throws')[1] ?? '', /`(\w+)` (?:if|when|for|after)\b/g);
  const listedCodes = ROWS.find((row) => row.call === call)?.codes ?? [];
  expect(thrownCodes).toEqual(expect.arrayContaining(listedCodes));
  expect([...commonCodes, ...listedCodes]).toEqual(expect.arrayContaining(thrownCodes));
});
