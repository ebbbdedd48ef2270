/**
 * Runs a shell in a real terminal, under a private tmux server. Without tmux, or with OXIDE_KV_PTY=script, it uses
 * script(1) and a terminal emulator.
 */

import { execFileSync, spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import headless from '@xterm/headless';

export const PROMPT = 'ready$';
/** `npm_command` is removed because the tests may run under npx, while a user's shell does not. */
const SHELL = `env -u npm_command PS1='${PROMPT} ' NODE_ENV=production bash --norc --noprofile`;
const SIZE = { columns: 120, rows: 40 };
/** Beside the other long tests on two cores, the demo has needed 15 s to start its threads. */
const TIMEOUT_MS = 45_000;
/**
 * Most keys show their effect in the next frame. A longer wait polls less often, because each poll spawns tmux, and
 * spawning is slow when the test process uses much memory.
 */
const POLL_MS_MIN = 40;
const POLL_MS_MAX = 200;
/** A program that was stopped or killed in the middle of a frame never ends it. */
const FRAME_MS_MAX = 3000;
/** The private mode that a program sets while it draws a frame. */
const SYNCHRONIZED_OUTPUT_MODE = 2026;

/** The modes of the terminal itself, independent of what it shows. */
export interface TerminalFlags {
  readonly isAlternateScreen: boolean;
  readonly isCursorShown: boolean;
  readonly isWrapping: boolean;
}

/** A terminal with a shell in it. */
export interface Pty {
  /** Types each argument. An argument is text or a tmux key name: Enter, Space, Escape, PgUp, or C- and a letter. */
  sendKeys(...names: readonly string[]): void;
  /** Pastes text as a terminal does: between marks, if the program has asked for them. */
  paste(text: string): void;
  /** Returns the text on the screen, but not while a frame is half drawn over another. */
  screen(): string;
  /** Returns the text on the screen together with the scrollback. */
  history(): string;
  flags(): TerminalFlags;
  resize(columns: number, rows: number): void;
  close(): void;
}

/** Opens a terminal of 120 columns and 40 rows. Throws if this machine cannot provide one. */
export function openPty(): Pty {
  const wantsScript = process.env['OXIDE_KV_PTY'] === 'script';
  if (!wantsScript && spawnSync('tmux', ['-V']).error === undefined) return new TmuxPty();
  if (spawnSync('script', ['--version']).error === undefined) return new ScriptPty();
  throw new Error('Cannot open a terminal: neither tmux nor script is installed');
}

/** Polls the screen until `matches` holds. Rejects with the last screen after a timeout. */
export async function pollScreen(pty: Pty, description: string, matches: (screen: string) => boolean): Promise<void> {
  const deadline = Date.now() + TIMEOUT_MS;
  for (let pauseMs = POLL_MS_MIN; ; pauseMs = Math.min(1.3 * pauseMs, POLL_MS_MAX)) {
    const screen = pty.screen();
    if (matches(screen)) return;
    if (Date.now() > deadline) {
      throw new Error(`Timed out after ${TIMEOUT_MS} ms waiting for: ${description}\n${screen}`);
    }
    await sleep(pauseMs);
  }
}

class TmuxPty implements Pty {
  readonly #socket = `oxide-kv-test-${process.pid}`;

  constructor() {
    const { columns, rows } = SIZE;
    this.#runTmux('-f', '/dev/null', 'new-session', '-d', '-s', 'ui', '-x', `${columns}`, '-y', `${rows}`, SHELL);
  }

  sendKeys(...names: readonly string[]): void {
    this.#runTmux('send-keys', '-t', 'ui', ...names);
  }

  paste(text: string): void {
    this.#runTmux('set-buffer', text, ';', 'paste-buffer', '-p', '-t', 'ui');
  }

  /**
   * tmux captures a frame that it has read only in part. A frame is drawn from the top, and leaves the cursor below its
   * last row. So text below the cursor is the rest of the frame before. The cursor's own row does not tell, because a
   * prompt stands there too, and so the last row of a frame may still be incomplete.
   */
  screen(): string {
    const deadline = Date.now() + FRAME_MS_MAX;
    const printCursorRow = ['display', '-p', '-t', 'ui', '#{?alternate_on,#{cursor_y},#{pane_height}}'];
    for (;;) {
      const [cursorRow, ...rows] = this.#runTmux(...printCursorRow, ';', 'capture-pane', '-p', '-t', 'ui').split('\n');
      const isWhole = rows.slice(Number(cursorRow) + 1).every((row) => row === '');
      if (isWhole || Date.now() > deadline) return rows.join('\n');
    }
  }

  history(): string {
    return this.#runTmux('capture-pane', '-p', '-S', '-', '-t', 'ui');
  }

  flags(): TerminalFlags {
    const [alternate, cursor, wrap] = this.#runTmux(
      'display',
      '-p',
      '-t',
      'ui',
      '#{alternate_on} #{cursor_flag} #{wrap_flag}',
    )
      .trim()
      .split(' ');
    return { isAlternateScreen: alternate === '1', isCursorShown: cursor === '1', isWrapping: wrap === '1' };
  }

  resize(columns: number, rows: number): void {
    this.#runTmux('resize-window', '-t', 'ui', '-x', `${columns}`, '-y', `${rows}`);
  }

  close(): void {
    spawnSync('tmux', ['-L', this.#socket, 'kill-server']);
  }

  #runTmux(...args: readonly string[]): string {
    return execFileSync('tmux', ['-L', this.#socket, ...args], { encoding: 'utf8' });
  }
}

const KEY_SEQUENCES: ReadonlyMap<string, string> = new Map([
  ['Enter', '\r'],
  ['Space', ' '],
  ['Escape', '\u001b'],
  ['PgUp', '\u001b[5~'],
]);

class ScriptPty implements Pty {
  readonly #child: ChildProcess;
  readonly #terminal: headless.Terminal;
  #rawOutput = '';
  #screenBeforeFrame = '';

  constructor() {
    const { columns, rows } = SIZE;
    this.#terminal = new headless.Terminal({ cols: columns, rows, allowProposedApi: true, scrollback: 1000 });
    this.#terminal.parser.registerCsiHandler({ prefix: '?', final: 'h' }, (modes) => {
      if (modes.includes(SYNCHRONIZED_OUTPUT_MODE)) this.#screenBeforeFrame = this.screen();
      return false;
    });
    const command = `stty rows ${rows} cols ${columns}; exec ${SHELL}`;
    const args =
      process.platform === 'linux' ? ['-qfec', command, '/dev/null'] : ['-q', '/dev/null', 'sh', '-c', command];
    this.#child = spawn('script', args, { env: { ...process.env, TERM: 'xterm-256color' } });
    this.#child.stdout?.on('data', (bytes: Uint8Array) => {
      this.#rawOutput += new TextDecoder().decode(bytes);
      this.#terminal.write(bytes);
    });
  }

  sendKeys(...names: readonly string[]): void {
    for (const name of names) {
      const control = /^C-([a-z])$/.exec(name)?.[1];
      const text = KEY_SEQUENCES.get(name) ?? name;
      // Ctrl+A sends 1, Ctrl+B sends 2, and so on. The character code of "a" is 97.
      this.#child.stdin?.write(control === undefined ? text : String.fromCharCode(control.charCodeAt(0) - 96));
    }
  }

  paste(text: string): void {
    this.#child.stdin?.write(this.#terminal.modes.bracketedPasteMode ? `\u001b[200~${text}\u001b[201~` : text);
  }

  screen(): string {
    if (this.#terminal.modes.synchronizedOutputMode) return this.#screenBeforeFrame;
    const { active } = this.#terminal.buffer;
    return Array.from(
      { length: this.#terminal.rows },
      (_, row) => active.getLine(active.viewportY + row)?.translateToString(true) ?? '',
    ).join('\n');
  }

  history(): string {
    const { normal } = this.#terminal.buffer;
    return Array.from({ length: normal.length }, (_, i) => normal.getLine(i)?.translateToString(true) ?? '').join('\n');
  }

  flags(): TerminalFlags {
    return {
      isAlternateScreen: this.#terminal.buffer.active.type === 'alternate',
      isCursorShown: this.#rawOutput.lastIndexOf('\u001b[?25h') >= this.#rawOutput.lastIndexOf('\u001b[?25l'),
      isWrapping: this.#terminal.modes.wraparoundMode,
    };
  }

  resize(columns: number, rows: number): void {
    for (const tty of this.#readPsColumn('tty')) {
      execFileSync('stty', ['-F', `/dev/${tty}`, 'rows', `${rows}`, 'cols', `${columns}`]);
    }
    this.#terminal.resize(columns, rows);
  }

  close(): void {
    // `script` exits by itself once its shell is gone.
    for (const pid of this.#readPsColumn('pid')) process.kill(Number(pid), 'SIGKILL');
    this.#terminal.dispose();
  }

  /** Reads a column of `ps` for the shell that `script` started. */
  #readPsColumn(column: 'pid' | 'tty'): readonly string[] {
    const result = spawnSync('ps', ['-o', `${column}=`, '--ppid', `${this.#child.pid}`], {
      encoding: 'utf8',
    });
    return result.stdout
      .split('\n')
      .map((line) => line.trim())
      .filter((line) => line !== '');
  }
}
