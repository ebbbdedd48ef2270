/** Tests the command language of key bindings, prompts and scripts. */

import { describe, expect, test } from 'vitest';
import { type Action, formatAction } from '../../src/script/action.ts';
import { COMMANDS, parseCommand } from '../../src/script/commands.ts';
import { CONDITIONS, parseCondition } from '../../src/script/conditions.ts';

function parseAction(text: string): Action {
  const parsed = parseCommand(text);
  if (parsed.kind === 'error') throw new Error(parsed.message);
  return parsed.action;
}

describe('parseCommand()', () => {
  test.each(COMMANDS.map(({ syntax }) => syntax))('parses "%s", and formats the action as the same text', (syntax) => {
    const action = parseAction(syntax);
    expect(formatAction(action)).toBe(syntax);
    expect(JSON.stringify(parseAction(formatAction(action)))).toBe(JSON.stringify(action));
  });

  test('accepts plain numbers for nodes, and "cut" for "isolate"', () => {
    expect(parseAction('cut leader')).toEqual(parseAction('isolate leader'));
    expect(parseAction('crash 3')).toEqual({ kind: 'crash', node: 3 });
    expect(parseAction('  partition 1 2|3 4 5 ')).toEqual({
      kind: 'partition',
      groups: [
        [1, 2],
        [3, 4, 5],
      ],
    });
  });

  test('puts any write into a session, and nothing else', () => {
    for (const write of ['put x a b', 'del x', 'cas x 1 2 via n2']) {
      expect(parseAction(`session ${write}`)).toEqual({ ...parseAction(write), hasSession: true });
    }
    for (const text of ['', 'get x', 'set x', 'crash n1', 'session set x 1']) {
      expect(parseCommand(`session ${text}`)).toEqual({ kind: 'error', message: 'Type it like this: session set x 1' });
    }
  });

  test('sends a request to the named node, and keeps a value as it was typed', () => {
    expect(parseAction('set color dark  red via n2')).toEqual({
      kind: 'request',
      request: { kind: 'set', key: 'color', value: 'dark  red' },
      via: 2,
    });
    expect(parseAction('set road home via rome')).toMatchObject({
      request: { value: 'home via rome' },
      via: undefined,
    });
  });

  test.each([
    ['', /Type a command/],
    ['crahs n1', /no command "crahs": did you mean "crash"/],
    ['xyzzy', /lists the commands/],
    ['crash', /like this: crash n1/],
    ['crash n0', /crash n1/],
    ['crash n1 n2', /crash n1/],
    ['partition n1 n2', /partition n1 n2 \| n3 n4 n5/],
    ['partition n1 | n1', /partition/],
    ['set x', /set x 1/],
    ['cas color red', /cas x 1 2/],
    ['get a b', /get x/],
    ['load', /load on, or load off/],
    ['load 501', /or load 500/],
    ['load 1.5', /or load 500/],
    ['constructor', /lists the commands/],
  ])('suggests the right syntax for "%s"', (text, expectedMessage) => {
    expect(parseCommand(text)).toMatchObject({
      kind: 'error',
      message: expect.stringMatching(expectedMessage) as unknown,
    });
  });
});

function readHint(text: string): string {
  const parsed = parseCommand(text, {});
  return parsed.kind === 'error' ? parsed.message : '';
}

describe('the hint for a real cluster', () => {
  test.each([
    ['leadr', 'leader'],
    ['Leader N3', 'leader n3'],
    ['no leadr', 'no leader'],
    ['not leder n4', 'not leader n4'],
    ['n2 leader', 'leader n2'],
    ['term=3', 'term 3'],
    ['2 leaders', 'two leaders'],
    ['n2 crashes', 'n2 crashed'],
    ['write commited within 5s', 'write committed'],
  ])('corrects the spelling of "%s"', (condition, correction) => {
    expect(readHint(`run until ${condition}`)).toContain(`did you mean "${correction}"?`);
  });

  test.each([
    'election',
    'new leader',
    'a leader',
    'one leader',
    'term >= 3',
    'no candidate',
    'write uncommitted',
    'commit',
    'overwritte',
  ])('offers conditions that work, and no correction, for "%s"', (condition) => {
    for (const command of ['run until', 'expect']) {
      const [, examples = ''] =
        /^There is no condition "[^"]+"\. Examples: (.*)$/.exec(readHint(`${command} ${condition}`)) ?? [];
      expect(examples.split(', ')).toEqual(expect.arrayContaining(['candidate', 'leader', 'write committed']));
      for (const example of examples.split(', ')) {
        expect(parseCondition(example)).toMatchObject({ needsTrace: undefined });
      }
    }
  });

  test.each(['3 leaders', '1 leader', '0 leaders'])('does not take the count in "%s" for a node', (condition) => {
    expect(readHint(`run until ${condition}`)).toContain('Examples:');
  });

  test('names a limit without its unit', () => {
    expect(readHint('run until leader within soon')).toContain('within 5s');
  });

  test('never leads to a command or a condition that needs a simulation', () => {
    for (const { syntax } of COMMANDS.filter(({ isSimulatedOnly }) => isSimulatedOnly === true)) {
      const [name = ''] = syntax.split(' ');
      expect(readHint(`${name} ? ?`)).not.toContain(syntax);
      if (name !== 'run') expect(readHint(`${name}x`)).not.toContain(`"${name}"`);
    }
    for (const { syntax } of CONDITIONS.filter(({ needsTrace }) => needsTrace === true)) {
      expect(readHint(`run until ${syntax}x`)).not.toContain('did you mean');
      expect(parseCommand(`run until ${syntax}x`)).toMatchObject({
        message: expect.stringContaining(`"${syntax}"?`) as unknown,
      });
    }
  });
});
