/** Tests the glossary of the web page. */
import { expect, test } from 'vitest';
import { GLOSSARY } from '../../../src/demo/lessons/glossary.ts';

test('each term is explained once, in a few sentences', () => {
  const entries = GLOSSARY.flatMap(({ definitions }) => [...definitions]);
  expect(new Set(entries.map(([word]) => word)).size).toBe(entries.length);
  for (const [term, definition] of entries) expect(definition, term).toMatch(/^[A-Z].{10,240}\.$/);
});
