import { expect, onTestFinished, test, vi } from 'vitest';
import { openPty, pollScreen } from './pty.ts';
import { requireLinux } from './requirements.ts';

/** Draws a frame as Ink does. At a key it draws the next one, and stalls in the middle, as on a busy machine. */
const PROGRAM = [
  String.raw`printf '\e[?1049h\e[2J\e[Hold top\nold middle\nold bottom\n'`,
  'read -sn 1',
  String.raw`printf '\e[?2026h\e[3Anew top\n'`,
  'sleep 0.3',
  String.raw`printf 'new middle\nnew bottom\n\e[?2026l'`,
  'read',
].join('; ');

test.for(['tmux', 'script'])(
  'shows no frame that is half drawn, under %s',
  requireLinux('tmux', 'script'),
  async (kind) => {
    vi.stubEnv('OXIDE_KV_PTY', kind);
    const pty = openPty();
    vi.unstubAllEnvs();
    onTestFinished(() => pty.close());
    pty.sendKeys(PROGRAM, 'Enter');
    await pollScreen(pty, 'the first frame', (screen) => screen.trim() === 'old top\nold middle\nold bottom');

    pty.sendKeys('x');
    let frame = '';
    await pollScreen(pty, 'the second frame', (screen) => {
      frame = screen.trim();
      return frame.includes('new top');
    });
    expect(frame).toBe('new top\nnew middle\nnew bottom');
  },
);
