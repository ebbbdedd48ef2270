/** The address of a room as a QR code. */
import { expect, test } from 'vitest';
import { codeOf } from '../../../src/demo/old-web/code.ts';

/** By which readers find a code: it stands in three corners. */
const FINDER = ['#######', '#     #', '# ### #', '# ### #', '# ### #', '#     #', '#######'];

test('codeOf() draws the marks of a code, and something else for each address', () => {
  const [code = [], other] = [1, 2].map((last) => codeOf(`http://192.168.178.12${last}:9080/own`));
  expect(code).toHaveLength(25);
  expect(code.slice(0, 7).map((row) => row.slice(0, 7))).toEqual(FINDER);
  expect(code.slice(0, 7).map((row) => row.slice(-7))).toEqual(FINDER);
  expect(code.slice(-7).map((row) => row.slice(0, 7))).toEqual(FINDER);
  expect(other).not.toEqual(code);
});

test('codeOf() has no code for a text that is too long', () => {
  expect(codeOf('é'.repeat(53))).toHaveLength(37);
  expect(codeOf('é'.repeat(53) + 'x')).toBeUndefined();
});
