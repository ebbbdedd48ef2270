/** Plays the guides' exercise for `lab run` from its own text, in a real terminal. */

import { dirname } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { BIN } from '../../cli/processes.ts';
import { type Action, listItems, listQuotes, parseActions, showsQuotes } from '../../dashboard/worksheet.ts';
import { openPty, pollScreen, type Pty } from '../../support/pty.ts';
import { findPassage } from '../../support/readme.ts';
import { requirePrograms } from '../../support/requirements.ts';
import { writeNode } from '../adapters/nodes.ts';

const SECTION = findPassage(/# An exercise.*?<\/details>/s);
const [STEPS = [], ANSWERS = []] = SECTION.split('<details>').map(listItems);
const PRESSES_MAX = 6;

/** The rows of the diagram change with each step, unlike the header's rate of writes. */
function readMessages(pty: Pty): string {
  return /╭─ Messages.*╯/s.exec(pty.screen())?.[0] ?? '';
}

async function perform(pty: Pty, folder: string, { kind, text, until }: Action): Promise<void> {
  if (kind === 'shell') {
    pty.sendKeys(`cd '${folder}' && ${text.replace('npx oxide-kv', `node ${BIN}`)}`, 'Enter');
    return await pollScreen(pty, 'the dashboard', (screen) => screen.includes('PAUSED'));
  }
  if (until === undefined) return pty.sendKeys(kind === 'command' ? `:${text}\r` : text);

  for (let count = 0; !showsQuotes(pty.screen(), [until]); count++) {
    expect(count, pty.screen()).toBeLessThan(PRESSES_MAX);
    const before = readMessages(pty);
    pty.sendKeys(text);
    await pollScreen(pty, 'a step', () => readMessages(pty) !== before);
  }
}

test.for(['typescript', 'python', 'go'] as const)(
  'the exercise goes as its answers say, with a node in %s',
  requirePrograms('tmux', 'python3', 'go'),
  async (language) => {
    const folder = dirname(writeNode(language));
    const pty = openPty();
    onTestFinished(() => pty.close());
    pty.resize(120, 30);

    expect(STEPS).toHaveLength(5);
    for (const [i, step] of STEPS.entries()) {
      for (const action of parseActions(step)) await perform(pty, folder, action);
      const quotes = listQuotes(at(ANSWERS, i));
      expect(quotes).not.toEqual([]);
      await pollScreen(pty, quotes.join(', '), (screen) => showsQuotes(screen, quotes));
    }
  },
);
