/**
 * Plays the whole tour on the built demo, in a terminal of 80×24. The test presses the keys that the screen asks for.
 */

import { expect, onTestFinished, test } from 'vitest';
import { BIN } from '../cli/processes.ts';
import { findFreePorts } from '../support/ports.ts';
import { openPty, PROMPT, pollScreen } from '../support/pty.ts';

const PAGES_MAX = 70;
const STEP_HINT = 'for each step.';
/** What the pages say, in this order. */
const TOPICS = [
  /n\d is the leader/,
  /entry at index \d+/,
  /pause the cluster/,
  /for each step/,
  /has won/,
  /pre-vote/,
  /RequestVote/,
  /up-to-date/,
  /persistent state/,
  /check-quorum/,
  /consistency check/,
  /waits for a majority/,
  /ReadIndex/,
  /InstallSnapshot/,
  /Running nodes: 2 of 5/,
  /unavailable/,
  /asked for votes, but n\d/,
  /election restriction/,
  /Leader Completeness/,
];

/** Returns the top border of the tour's panel, and the text of the panel as one line. */
function readPage(screen: string): { readonly topBorder: string; readonly text: string } {
  const [, topBorder = '', body = ''] = /(Tour \d+\/10:.*)\n((?:│.*\n)+)╰/.exec(screen) ?? [];
  return { topBorder, text: body.replaceAll(/[│\s]+/g, ' ').trim() };
}

/** Returns the keys that a page asks for, or undefined while the tour waits for the cluster. */
function chooseKeys({ topBorder, text }: ReturnType<typeof readPage>): readonly string[] | undefined {
  if (/t (next|finish)/.test(topBorder)) return ['t'];
  const [, command] = /Type ":(.*)" and Enter\.$/.exec(text) ?? [];
  if (command !== undefined) return [':', command, 'Enter'];
  // This test presses "." faster than a busy machine steps, and Space would then only interrupt the steps.
  if (text.includes('Resume it')) return [':', 'resume', 'Enter'];
  if (text.endsWith('Press Space.')) return ['Space'];
  if (text.endsWith(STEP_HINT)) return ['.'];
  const keys = /Press (\w)(?: to select n\d)?, then (\w)\.$/.exec(text) ?? /Press (\w)(?: until .*)?\.$/.exec(text);
  return keys?.slice(1);
}

test('plays the tour on a real cluster', async () => {
  const pty = openPty();
  onTestFinished(() => pty.close());
  pty.resize(80, 24);
  pty.sendKeys(`${process.execPath} ${BIN} demo --client-port ${await findFreePorts(5)}`, 'Enter');
  await pollScreen(pty, 'a leader', (screen) => screen.includes('LEADER'));
  pty.sendKeys('t');
  await pollScreen(pty, 'the tour', (screen) => screen.includes('Tour 1/10'));
  pty.sendKeys('Escape');
  await pollScreen(pty, 'no tour', (screen) => !screen.includes('Tour 1/10'));
  pty.sendKeys('t');

  let screen = '';
  let page = readPage(screen);
  const pages: string[] = [];
  while (!page.topBorder.includes('t finish')) {
    const { text: previousText } = page;
    await pollScreen(pty, `the page after "${previousText}"`, (currentScreen) => {
      screen = currentScreen;
      const nextPage = readPage(currentScreen);
      // Several steps may pass before the election reaches its next phase.
      if (nextPage.text === previousText && previousText.endsWith(STEP_HINT)) pty.sendKeys('.');
      // The next key has to wait until the command prompt has closed.
      return nextPage.text !== previousText && chooseKeys(nextPage) !== undefined && currentScreen.includes('q quit');
    });
    page = readPage(screen);
    expect(pages.push(page.text), pages.join('\n')).toBeLessThan(PAGES_MAX);
    // A step opens the messages, which take the place of the nodes in a small terminal.
    if (!screen.includes('─ Messages')) {
      for (const id of [1, 2, 3, 4, 5]) expect(screen).toMatch(new RegExp(`^│ .n${id} `, 'm'));
    } else if (page.text.includes('if the messages hide it')) {
      pty.sendKeys('i');
    }
    expect(screen).toMatch(/c crash +r restart .* h heal/);
    pty.sendKeys(...(chooseKeys(page) ?? []));
  }
  let laterText = pages.join('\n');
  for (const topic of TOPICS) {
    expect(laterText).toMatch(topic);
    laterText = laterText.slice(laterText.search(topic));
  }
  await pollScreen(pty, 'the end of the tour', (currentScreen) => !currentScreen.includes('Tour 10/10'));
  pty.sendKeys('q');
  await pollScreen(
    pty,
    'the shell',
    (currentScreen) => !pty.flags().isAlternateScreen && currentScreen.trimEnd().endsWith(PROMPT),
  );
});
