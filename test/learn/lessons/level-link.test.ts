/** A level in a link is untrusted. It is parsed like a file, within size limits, and is shown only as text. */

import { deflateRawSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { createLevelFragment, parseLevelFragment } from '../../../src/learn/lessons/level-link.ts';
import { parseLevel } from '../../../src/learn/lessons/level.ts';

const LEVEL_SOURCE = `# Away with n1
# cluster: 3 nodes, seed 1, n1 n2 first
# tools: crash, heal
# text: Make n2 the leader.
# goal: leader n2
# hint: Who is in the way?
# why: n1 was silent.
run until leader n1
# solution
crash n1
run until leader n2
`;

/** Builds the URL fragment for a level without using `createLevelFragment()`, as an attacker could. */
function forgeFragment(source: string): string {
  return `level=${deflateRawSync(source).toString('base64url')}`;
}

test('a level is unchanged after it is encoded in a link and parsed again', async () => {
  const fragment = await createLevelFragment(LEVEL_SOURCE);
  expect(fragment).toMatch(/^level=[\w-]{200,300}$/);
  expect(await parseLevelFragment(fragment)).toEqual(parseLevel(LEVEL_SOURCE));
});

test.each([
  ['indented lines', LEVEL_SOURCE.replaceAll(/^/gm, ' \t')],
  ['CR line ends', LEVEL_SOURCE.replaceAll('\n', '\r')],
  ['a BOM, CRLF and blank lines', `\ufeff\r\n${LEVEL_SOURCE.replaceAll('\n', '\r\n \r\n')}`],
  ['printed events', LEVEL_SOURCE.replace('# solution', '  0.329 n1 is elected\n# solution')],
  ['comments', `${LEVEL_SOURCE}#\n# setup\n# n1 is gone: n2 can win.\n# Note: a\n# Stop n1 first\n## goal: equal\n`],
])('a level with %s is the same level, as a file and as a link', async (_, source) => {
  const level = parseLevel(source);
  expect(level).toEqual({ ...parseLevel(LEVEL_SOURCE), lineNumbers: level.lineNumbers });
  expect(await parseLevelFragment(await createLevelFragment(source))).toEqual(level);
});

test.each(['# gaol: equal', '# Goal: equal', '# goal equal', '# objective: equal', '# no op: off', '# Solution'])(
  'the mistyped header %j does not pass for a comment',
  (line) => {
    expect(() => parseLevel(LEVEL_SOURCE + line)).toThrow('line 12: There is no header');
  },
);

test.each(['# cluster: 5 nodes', '#broken : half-is-a-majority'])(
  'a second line %j is refused in a file, but a link that has it opens the same level',
  async (line) => {
    const source = `${LEVEL_SOURCE}# broken: any-log-wins\n`;
    expect(() => parseLevel(source + line)).toThrow(/line 13: A level has only one "# \w+:", and line (2|12) has it/);
    expect(await parseLevelFragment(forgeFragment(source + line))).toEqual(parseLevel(source));
  },
);

test('a link of version 0.1.0, whose indented lines were skipped, opens the same level', async () => {
  const fragment = forgeFragment(`${LEVEL_SOURCE}  Students often crash n2.\r\n\tcrash n2\n # goal: equal\n`);
  expect(await parseLevelFragment(fragment)).toEqual(parseLevel(LEVEL_SOURCE));
});

test.each([
  [
    'a misspelled condition',
    LEVEL_SOURCE.replace('goal: leader', 'goal: leadr'),
    'line 5: .* did you mean "leader n1"',
  ],
  [
    'a misspelled condition in a command',
    LEVEL_SOURCE.replace('until leader n1', 'until leadr n1'),
    'line 8: .* "leader n1"',
  ],
  ['a misspelled command', LEVEL_SOURCE.replace('\ncrash', '\ncrsh'), 'line 10: .* did you mean "crash"'],
  ['too much text', `${LEVEL_SOURCE}# text: ${'x'.repeat(20_000)}`, 'at most 20000 characters'],
  ['a decompression bomb', 'x'.repeat(10_000_000), 'is incomplete or too long'],
  ['too long a run', LEVEL_SOURCE.replace('# solution', 'run 11m\n# solution'), 'ten minutes'],
  [
    'too long a wait for a condition',
    LEVEL_SOURCE.replace('# solution', 'run until leader n3 within 9h\n# solution'),
    'ten minutes',
  ],
  ['too many nodes', LEVEL_SOURCE.replace('# solution', `${'add\n'.repeat(9)}# solution`), 'At most 9 nodes'],
])('a link with %s is rejected with the reason', async (_, source, reason) => {
  await expect(parseLevelFragment(forgeFragment(source))).rejects.toThrow(new RegExp(reason));
});

test('a truncated or malformed link is rejected with the reason', async () => {
  const fragment = await createLevelFragment(LEVEL_SOURCE);
  for (const damagedFragment of [fragment.slice(0, -20), 'level=', 'level=%00', `${fragment}!`]) {
    await expect(parseLevelFragment(damagedFragment)).rejects.toThrow('is incomplete or too long');
  }
});

test('the texts of a level cannot control a terminal or reverse the direction of the surrounding text', () => {
  const level = parseLevel(
    LEVEL_SOURCE.replace('Away with n1', 'Two kings \u001b]0;x\u0007 👑').replace('Who', '\u202eWho'),
  );
  expect(level).toMatchObject({ title: 'Two kings ␛]0;x␇ 👑', hints: ['⟨U+202E⟩Who is in the way?'] });
});
