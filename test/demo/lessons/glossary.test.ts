/** The glossary of the page. */
import { expect, test } from 'vitest';
import { GLOSSARY } from '../../../src/demo/lessons/glossary.ts';

test('each term is explained once, in a few sentences', () => {
  const all = GLOSSARY.flatMap(({ definitions }) => [...definitions]);
  expect(new Set(all.map(([word]) => word)).size).toBe(all.length);
  for (const [word, means] of all) expect(means, word).toMatch(/^[A-Z].{10,240}\.$/);
});
