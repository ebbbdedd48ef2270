/** What the page offers, wherever it is shown: out of the keys and commands that the terminal has. */
import { LEVELS } from '../../../src/demo/lessons/levels.ts';
import { afterEach, describe, expect, test } from 'vitest';
import { at, defined } from '../../../src/lib/assert.ts';
import { type Menu, messageMenu, nodeMenu } from '../../../src/demo/old-web/menu.ts';
import { placeOf, shownOf, watchedText } from '../../../src/demo/old-web/shown.ts';
import { immediate, Typist } from '../old-tui/typist.ts';

let typist: Typist | undefined;

afterEach(async () => {
  await typist?.leave();
  typist = undefined;
});

async function sitDown(...commands: readonly string[]): Promise<Typist> {
  typist = await Typist.sitDown({ nodes: 3, seed: 7 });
  await typist.say(...commands);
  return typist;
}

function namesIn({ parts }: Menu): readonly (readonly string[])[] {
  return parts.map(({ items }) => items.map(({ name }) => name));
}

describe('the menu', () => {
  test('of a node has what can be done to it as it is', async () => {
    const { state } = await sitDown('run until leader', 'crash n1', 'disk n2 slow');
    expect(at(namesIn(nodeMenu(state, 1)), 0)).toEqual(['restart', 'cut']);
    const [life, hardware] = namesIn(nodeMenu(state, 2));
    expect(life).toEqual(['crash', 'restart', 'freeze', 'cut', 'write', 'read']);
    expect(hardware).toEqual(['disk full', 'disk failing', 'disk healthy', 'clock fast', 'clock slow']);
  });

  test('of a message acts on that one, and tells what is in it', async () => {
    const learner = await sitDown('run until leader');
    const messages = learner.state.view?.time?.messages ?? [];
    const { from, to, what, selector } = at(messages, 1);
    const menu = messageMenu(learner.state, selector);
    expect(menu?.title).toBe(`n${from} → n${to}: ${what}`);
    expect(menu?.fields.map(([name]) => name)).toContain('term');
    const drop = menu?.parts[0]?.items.find(({ name }) => name === 'drop');
    learner.session.act(defined(drop?.act, 'act'));
    await immediate();
    const left = learner.state.view?.time?.messages ?? [];
    expect(left.map((each) => each.fields)).toEqual(messages.toSpliced(1, 1).map((each) => each.fields));
    expect(messageMenu(learner.state, 'next append n9>n8')).toBeUndefined();
  });
});

describe('shownOf()', () => {
  test('offers each level, since a phone has no keys', async () => {
    const learner = await sitDown();
    learner.session.keys(Array.from('gt', (char) => ({ kind: 'char', char })));
    const { offers } = shownOf(learner.state, 80);
    const levels = offers.filter(({ isMain }) => isMain);
    expect(levels.map(({ does }) => does)).toEqual(LEVELS.map(({ title }) => title));
    const solved = new Map([['two-kings', 1]]);
    const done = shownOf({ ...learner.state, solved }, 80).offers.find(({ key }) => key === 'b');
    expect(done).toMatchObject({ does: 'Two kings ✓', isMain: false });
  });

  test('has a lesson in paragraphs, and its keys before all others', async () => {
    const learner = await sitDown();
    learner.session.line('tour');
    while (learner.state.lesson === undefined) await new Promise((resolve) => setImmediate(resolve));
    const shown = shownOf(learner.state, 80);
    expect(shown.title).toMatch(/^Tour, 1 of \d+$/);
    expect(shown.words[0]?.[0]).toMatch(/^Five computers/);
    expect(shown.offers[0]).toEqual({ key: 'enter', name: 'Enter', does: 'Go on', isMain: true });
    expect(placeOf(learner.state)).toBe('tour-1');
  });

  test('has what takes the place of the picture’s words as lines: the help, and each page', async () => {
    const { session } = await sitDown('run until leader');
    session.keys([{ kind: 'char', char: '?' }]);
    const help = shownOf(session.state, 80);
    expect([help.title, help.isPage, help.words]).toEqual(['Keys', true, []]);
    expect(JSON.stringify(help.lines)).toContain('restart from its disk');
    expect(help.offers).toContainEqual({ key: 'escape', name: 'Esc', does: 'back', isMain: false });
  });

  test('those who only watch get no keys, and numbers that JSON has', async () => {
    const { state } = await sitDown('run until leader', 'faster', 'faster', 'faster', 'faster', 'faster');
    expect(state.view?.time?.speed).toBe(Infinity);
    expect(watchedText(state, 80)).toContain('"offers":[]');
    expect(watchedText(state, 80)).not.toContain('"speed":null');
  });

  test('those who only watch see what can be answered', async () => {
    const { session } = await sitDown('tour');
    while (session.state.lesson === undefined) await immediate();
    session.keys([{ kind: 'named', name: 'enter' }]);
    while (session.state.coming !== undefined) await immediate();
    expect(placeOf(session.state)).toBe('tour-2');
    expect(watchedText(session.state, 80)).toContain('"1 n1 · 2 n2 · 3 n3 · 4 n4 · 5 n5"');
  });

  test('offers what is done most, and behind it all else: a phone has no keys', async () => {
    const { state } = await sitDown();
    const { offers, more } = shownOf(state, 80);
    expect(offers.map(({ key }) => key).join('')).toBe('wcxhg');
    const keys = more.map(({ key }) => key);
    expect(keys.slice(-2)).toEqual(['y', '?']);
    expect(keys).toContain('T');
    expect(more).toContainEqual({ key: 'tab', name: 'Tab', does: 'next node', isMain: false });
  });
});
