/** Every hotkey of the built demo, on a real cluster in a real terminal. */
import { expect, onTestFinished, test } from 'vitest';
import { BIN } from '../../cli/processes.ts';
import { findFreePorts } from '../../support/ports.ts';
import { openPty, pollScreen } from '../../support/pty.ts';
import { requirePrograms } from '../../support/requirements.ts';

test('every hotkey acts on the real cluster', { ...requirePrograms('tmux'), timeout: 180_000 }, async () => {
  const pty = openPty();
  onTestFinished(() => pty.close());
  const press = async (keys: string, effect: RegExp): Promise<void> => {
    pty.keys(keys);
    await pollScreen(pty, `${effect} after ${keys}`, (screen) => effect.test(screen));
  };
  const port = await findFreePorts(5);
  pty.keys(`node ${BIN} demo --client-port ${port}`);
  await press('Enter', /HEALTHY.*real cluster.*\n *[1-9]\d* writes acknowledged.*client port 127/);

  await press('2c', /n2 ━+ crashed[^]*target n2/);
  await press('r', /HEALTHY[^]*n2 ━+ running[^]*thread +6 ┃/);
  await press('z', /n2 ━+ frozen/);
  await press('z', /HEALTHY/);
  await press('x', /n2 ━+ isolated/);
  await press(':set greeting hello\r', /› greeting +hello += +– += += +=/);
  await press('x', /HEALTHY[^]*› greeting +hello( +=){5}/);
  await press('p', /minority.*minority/);
  await press('h', /HEALTHY/);
  await press('w', /load 20\/s/);
  await press('w', /load off/);
  await press(':get greeting\r', /get greeting → hello/);
  await press('/greet\r', /Keys \/greet.* 1 key/);
  await press(':del greeting\r', /del greeting → deleted/);
  await press('m', /Menu for n2/);
  await press('f', /n2 ━+ disk full/);
  await press('md', /HEALTHY/);
  await press('Enter', /n2 · running · thread 6 · client[^]*currentTerm/);
  await press('?', /Commands, after :/);
  await press('?', /Keys \/greet/);
  await press('с', /Unknown key/);
  await press('t', /Tour 1\//);
  await press('Escape', /^(?![^]*Tour 1)/);

  pty.resize(60, 20);
  await press('1', /needs\s+80×24/);
  pty.resize(80, 24);
  await press('Right', /^ oxide-kv.*\n.*✓ linearizable[^]*▸n2[^]*c crash.*h heal/);
  await press('q', /ready\$\s*$/);
  expect(pty.flags()).toMatchObject({ isAlternate: false, isCursorShown: true });
});
