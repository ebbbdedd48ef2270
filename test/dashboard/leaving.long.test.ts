/**
 * People leave a page with `q`, as in `less`, and drop a line with Ctrl-C, as in a shell. Neither key may then end the
 * dashboard, because that deletes the cluster of the demo.
 */

import { describe, expect, onTestFinished, test } from 'vitest';
import { handleKey } from '../../src/dashboard/input/keys.ts';
import type { UiState } from '../../src/dashboard/state/dashboard-state.ts';
import { Cluster } from '../../src/index.ts';
import { BIN } from '../cli/processes.ts';
import { readSource } from '../lab/fixtures.ts';
import { writeFiles } from '../lab/student-files.ts';
import { findFreePorts } from '../support/ports.ts';
import { openPty, pollScreen } from '../support/pty.ts';
import { requirePrograms } from '../support/requirements.ts';
import { SIZES } from './frames.ts';
import { drawScreen, openSession } from './support.ts';

const CTRL_C = '\u0003';
const QUIT = { shouldQuit: true };
const KEYS_BY_PAGE: Readonly<Record<NonNullable<UiState['page']>, string>> = {
  help: '?',
  events: 'e',
  details: '\r',
  menu: 'm',
};
const VIEWS = [
  ['the first view', ''],
  ['the messages', 'i'],
  ['the tour', 't'],
  ['a pause', ' '],
] as const;

describe.each(VIEWS)('over %s', (_, viewKeys) => {
  test.each(Object.entries(KEYS_BY_PAGE))('q closes the %s, and the footer says so', async (page, pageKey) => {
    const { session, type } = await openSession(3);
    const drawFooters = (): readonly unknown[] =>
      SIZES.map((size) => drawScreen(session.getState(), size).split('\n').at(-1));
    await type(viewKeys, 0);
    const before = drawFooters();
    expect(before).toEqual(SIZES.map(() => expect.stringMatching(/ q quit$/)));

    await type(pageKey, 0);
    expect(session.getState().uiState.page).toBe(page);
    expect(drawFooters()).toEqual(SIZES.map(() => expect.stringMatching(/ q back$/)));
    // The menu takes `t` from the footer. On the other pages, nothing else changes.
    if (page !== 'menu') expect(drawFooters()).toEqual(before.map((line) => String(line).replace('quit', 'back')));
    expect(handleKey('ctrl+c', session.getState())).toEqual(QUIT);
    expect(handleKey('q', session.getState())).toEqual({ page: undefined });

    await type('q', 0);
    expect(drawFooters()).toEqual(before);
    expect(handleKey('q', session.getState())).toEqual(QUIT);
  });
});

describe.each([
  ['command', ':'],
  ['filter', '/'],
])('at the line of a %s', (kind, lineKey) => {
  test.each([
    ['a word', 'carsh'],
    ['a space', ' '],
    ['a word to the right of the cursor', 'carsh\u0001'],
  ])('Ctrl-C drops %s, and quits only the second time', async (_, text) => {
    const { session, type } = await openSession(3);
    await type(lineKey + text, 0);
    expect(handleKey('ctrl+c', session.getState()).shouldQuit).toBeUndefined();

    await type(CTRL_C, 0);
    expect(session.getState().uiState).toMatchObject({ input: { kind, text: '' }, filter: '' });
    expect(handleKey('ctrl+c', session.getState())).toEqual(QUIT);
  });
});

test('after Ctrl-C, the history begins again at its newest command', async () => {
  const { session, type } = await openSession(3);
  await type(':get a\r:get b\r:');
  session.handleKeys(['upArrow', 'upArrow', 'ctrl+c', 'upArrow']);
  expect(session.getState().uiState.input?.text).toBe('get b');
});

/** Each function returns the arguments of a command that shows the dashboard. */
const COMMANDS: Readonly<Record<string, () => Promise<string>>> = {
  demo: async () => `demo --nodes 1 --client-port ${await findFreePorts(1)}`,
  async top() {
    const cluster = await Cluster.start({ nodes: 1, clientPorts: true });
    onTestFinished(() => cluster.stop());
    return `top -e ${cluster.node(1).client}`;
  },
  'lab run': () => Promise.resolve(`lab run '${writeFiles(readSource({ name: 'live', edits: [] }))}'`),
};

describe.each(Object.entries(COMMANDS))('%s in a real terminal', (_, createArguments) => {
  async function startDashboard() {
    const pty = openPty();
    onTestFinished(() => pty.close());
    const waitFor = (effect: RegExp): Promise<void> => pollScreen(pty, `${effect}`, (screen) => effect.test(screen));
    const pressAndExpect = (keys: string, effect: RegExp): Promise<void> => {
      pty.sendKeys(keys);
      return waitFor(effect);
    };
    await pressAndExpect(`node ${BIN} ${await createArguments()}; echo "exit $?"\r`, /HEALTHY[^]*q quit/);
    return { pty, waitFor, pressAndExpect };
  }

  test('outlasts q on a page and Ctrl-C on a line, and quits at two presses', requirePrograms('tmux'), async () => {
    const { pressAndExpect } = await startDashboard();
    await pressAndExpect('?', /Help.*Ctrl-C quit[^]*q back/);
    await pressAndExpect('q', /q quit/);
    await pressAndExpect('/abc', /\/ abc█/);
    await pressAndExpect('C-c', /\/ █/);
    await pressAndExpect('cq', /HEALTHY[^]*\/ cq█/);
    await pressAndExpect(CTRL_C + CTRL_C, /^exit 0/m);
  });

  test.for([
    { keys: '?', view: /Help/, quitKey: 'q' },
    { keys: '/abc', view: /abc█/, quitKey: 'q' },
    { keys: '/abc', view: /abc█/, quitKey: 'C-c' },
  ])(
    'quits at $quitKey after $keys while it is too small',
    requirePrograms('tmux'),
    async ({ keys, view, quitKey }) => {
      const { pty, waitFor, pressAndExpect } = await startDashboard();
      await pressAndExpect(keys, view);
      pty.resize(60, 20);
      await waitFor(/needs 80×24/);
      await pressAndExpect(quitKey, /^exit 0/m);
    },
  );
});
