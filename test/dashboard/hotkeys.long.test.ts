/** Tests every hotkey of the built demo, on a real cluster in a real terminal. */

import { expect, onTestFinished, test } from 'vitest';
import { BIN } from '../cli/processes.ts';
import { findFreePorts } from '../support/ports.ts';
import { openPty, pollScreen } from '../support/pty.ts';
import { requirePrograms } from '../support/requirements.ts';

test('every hotkey acts on the real cluster', requirePrograms('tmux'), async () => {
  const pty = openPty();
  onTestFinished(() => pty.close());
  const pressAndExpect = async (keys: string, effect: RegExp): Promise<void> => {
    pty.sendKeys(keys);
    await pollScreen(pty, `${effect} after ${keys}`, (screen) => effect.test(screen));
  };
  const port = await findFreePorts(5);
  pty.sendKeys(`node ${BIN} demo --client-port ${port}`);
  await pressAndExpect('Enter', /HEALTHY.*real cluster.*\n *[1-9]\d* writes? acknowledged.*client port 127/);

  await pressAndExpect('2c', /n2 ━+ crashed[^]*target n2/);
  await pressAndExpect('r', /HEALTHY[^]*n2 ━+ running[^]*thread +6 ┃/);
  await pressAndExpect('z', /n2 ━+ frozen/);
  await pressAndExpect('z', /HEALTHY/);
  await pressAndExpect('x', /n2 ━+ isolated/);
  await pressAndExpect(':set greeting hello\r', /› greeting +hello += +– += += +=/);
  await pressAndExpect('x', /HEALTHY[^]*› greeting +hello( +=){5}/);
  await pressAndExpect('p', /minority.*minority/);
  await pressAndExpect('h', /HEALTHY/);
  await pressAndExpect('w', /load 20\/s/);
  await pressAndExpect('w', /load off/);
  await pressAndExpect(':get greeting\r', /get greeting → hello/);
  await pressAndExpect('/greet\r', /Keys \/greet.* 1 key/);
  await pressAndExpect(':del greeting\r', /del greeting → deleted/);
  await pressAndExpect('m', /Menu for n2/);
  await pressAndExpect('f', /n2 ━+ disk full/);
  await pressAndExpect('md', /HEALTHY/);
  await pressAndExpect('Enter', /n2 · running · thread 6 · client[^]*currentTerm/);
  await pressAndExpect('?', /Commands, after :/);
  await pressAndExpect('?', /Keys \/greet/);
  // This is a Cyrillic letter that looks like the hotkey c.
  await pressAndExpect('с', /Unknown key/);
  await pressAndExpect('t', /Tour 1\//);
  await pressAndExpect('Escape', /^(?![^]*Tour 1)/);

  pty.resize(60, 20);
  await pollScreen(pty, 'a request for more room', (screen) => /needs\s+80×24/.test(screen));
  pty.resize(80, 24);
  // Keys are ignored until the demo has noticed the new size.
  await pollScreen(pty, 'the dashboard', (screen) => screen.includes('c crash'));
  await pressAndExpect('Right', /^ oxide-kv.*\n.*✓ linearizable[^]*▸n3[^]*c crash.*h heal/);
  await pressAndExpect('q', /ready\$\s*$/);
  expect(pty.flags()).toMatchObject({ isAlternateScreen: false, isCursorShown: true });
});
