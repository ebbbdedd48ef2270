/**
 * Tests the syntax with which a message selector names a term. The level "Figure 8" tests what such a selector holds
 * back.
 */

import { expect, test } from 'vitest';
import { defined } from '../../../src/lib/assert.ts';
import { formatSelector, parseSelector } from '../../../src/sim/engine/selectors.ts';

test('a selector keeps its term when it is formatted', () => {
  const selector = defined(parseSelector('append from n5 in term 3'), 'selector');
  expect(selector.term).toBe(3);
  expect(formatSelector(selector)).toBe('append from n5 in term 3');
});

test.each(['append in term', 'append in term x', 'in term 3 append'])('%j is not a selector', (text) => {
  expect(parseSelector(text)).toBeUndefined();
});
