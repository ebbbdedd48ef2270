/**
 * Puts whole frames on a terminal: it writes only the runs of changed cells, between synchronized-update
 * brackets. It never clears the screen and never scrolls. While the terminal is busy, only the newest frame is kept.
 *
 * It replaces Ink's own output, which clears screen and scrollback for every frame that is as tall as the screen.
 */
import { cellsOf, Painter, type Cells } from './cells.ts';

/** Takes the bytes of frames, one write at a time. */
export interface FrameOutput {
  /** Writes `text`, and calls `done` once when the terminal has accepted all of it. */
  write(text: string, done: () => void): void;
}

export interface FrameSize {
  readonly columns: number;
  readonly rows: number;
}

/** Shows whole frames: one terminal, or several screens. */
export interface FrameTarget extends FrameSize {
  /** Shows `frame`, its lines separated by `\n`. */
  write(frame: string): void;
}

/* Mode 2026 (synchronized update): the terminal shows the frame as a whole. Others ignore it. */
const BEGIN = '\u001b[?2026h';
const END = '\u001b[?2026l';

/** One terminal's screen. Lines of a frame hold text and SGR sequences only, and are at most `columns` wide. */
export class FrameSink implements FrameTarget {
  readonly #output: FrameOutput;
  readonly #paper: string;
  #size: FrameSize;
  /** The lines on the screen; undefined if unknown. */
  #shown: ({ readonly line: string; readonly cells: Cells } | undefined)[] = [];
  /** The newest frame that could not be written yet. */
  #pending: string | undefined;
  /** Control sequences that are sent with the next frame. */
  #aside = '';
  #isBusy = false;
  #isClosed = false;
  #onIdle: (() => void) | undefined;

  /** @param paper SGR parameters of every cell that has none; default: the terminal's own */
  constructor(output: FrameOutput, size: FrameSize, paper = '') {
    this.#output = output;
    this.#paper = paper;
    this.#size = size;
  }

  get columns(): number {
    return this.#size.columns;
  }

  get rows(): number {
    return this.#size.rows;
  }

  /** Whether {@link close} was called: nothing is written any more. */
  get closed(): boolean {
    return this.#isClosed;
  }

  /** Shows `frame`, its lines separated by `\n`. Lines beyond the screen are left out; missing ones are blank. */
  write(frame: string): void {
    if (this.#isClosed) return;
    if (this.#isBusy) {
      this.#pending = frame;
      return;
    }
    const changes = this.#diff(frame);
    const text = (changes === '' ? '' : BEGIN + changes + END) + this.#aside;
    if (text === '') return;
    this.#isBusy = true;
    this.#aside = '';
    this.#output.write(text, () => this.#drained());
  }

  /** Puts `text` into the clipboard with the next frame, where the terminal allows that (OSC 52). */
  copy(text: string): void {
    this.#aside = `\u001b]52;c;${Buffer.from(text).toString('base64')}\u0007`;
  }

  /** The terminal has another size: the next frame is written in full. */
  resize(size: FrameSize): void {
    this.#size = size;
    this.repaint();
  }

  /** Something else wrote to the screen: the next frame is written in full. */
  repaint(): void {
    this.#shown = [];
    this.#pending = undefined;
  }

  /** Writes nothing from now on, so that nothing lands on the shell's screen afterwards. Idempotent. */
  close(): void {
    this.#isClosed = true;
    this.#pending = undefined;
  }

  /** Writes again after {@link close}, as after a suspension. */
  reopen(): void {
    this.#isClosed = false;
    this.repaint();
  }

  /** Resolves when no write is pending. */
  idle(): Promise<void> {
    if (!this.#isBusy) return Promise.resolve();
    return new Promise((resolve) => {
      this.#onIdle = resolve;
    });
  }

  #diff(frame: string): string {
    const { columns, rows } = this.#size;
    const lines = frame.split('\n', rows);
    const painter = new Painter();
    for (let row = 0; row < rows; row++) {
      const line = lines[row] ?? '';
      const shown = this.#shown[row];
      if (shown?.line === line) continue;
      const cells = cellsOf(line, columns, this.#paper);
      painter.paint(row, shown?.cells, cells);
      this.#shown[row] = { line, cells };
    }
    return painter.finish();
  }

  #drained(): void {
    this.#isBusy = false;
    const frame = this.#pending;
    this.#pending = undefined;
    if (frame !== undefined) this.write(frame);
    if (!this.#isBusy) {
      this.#onIdle?.();
      this.#onIdle = undefined;
    }
  }
}
