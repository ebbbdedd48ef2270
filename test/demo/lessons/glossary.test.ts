/** Every label on the screen is explained. */
import { readFileSync, readdirSync } from 'node:fs';
import { expect, test } from 'vitest';
import { GLOSSARY } from '../../../src/demo/lessons/glossary.ts';

/** Words that people know from elsewhere, or that the screen explains where it shows them. */
const PLAIN = new Set(
  `oxide-kv replicated node nodes role state live up running starting time stopped at links no with entry entries
  clients connect to timer still does not and of the ms s k m g a b c d leader's yet committed conflicts missing none
  by user memory gone stays disk x y z t n keys key full speed need space runs stops next event one turn back q`.split(
    /\s+/,
  ),
);

const FOLDER = new URL('../old-tui/golden/', import.meta.url);

/** The part of a frame that shows nodes and their logs: everything above the events. */
function labelsOf(frame: string): readonly string[] {
  const [above = ''] = frame.split(/.*Events.*/);
  return [...above.toLowerCase().matchAll(/(?<![\w=.])[a-z][a-z-]*(?![\w=.…])/g)].map(([word]) => word);
}

test('every label above the events is in the glossary', () => {
  const known = new Set(GLOSSARY.flatMap(({ words }) => [...words.keys()]));
  const frames = readdirSync(FOLDER).filter(
    (name) => /^\d+x\d+(-\d-nodes)?\.txt$/.test(name) && !name.startsWith('52x14'),
  );
  expect(frames.length).toBeGreaterThan(5);
  const labels = new Set(frames.flatMap((name) => labelsOf(readFileSync(new URL(name, FOLDER), 'utf8'))));
  expect(labels).toContain('tmo');
  expect([...labels].filter((word) => !known.has(word) && !PLAIN.has(word))).toEqual([]);
});

test('each word is explained once, in a sentence or two', () => {
  const all = GLOSSARY.flatMap(({ words }) => [...words]);
  expect(new Set(all.map(([word]) => word)).size).toBe(all.length);
  for (const [word, means] of all) expect(means, word).toMatch(/^[A-Z].{10,110}\.$/);
});
