/** Uses Ink for layout only: frames go to a FrameTarget, and Ink handles neither keys nor the terminal's modes. */
import { render, type Instance } from 'ink';
import { createElement } from 'react';
import { App, PlacementContext } from './app.tsx';
import type { FrameSize, FrameTarget } from './frame-sink.ts';
import type { Look } from './look.ts';
import { Placement } from './placement.ts';
import type { State } from './state.ts';
import { writeTo } from './tty-output.ts';

/** The one Ink instance of a screen. */
export class InkScreen {
  readonly #stdout: NodeJS.WriteStream;
  readonly #placement: Placement;
  readonly #onError: (error: unknown) => void;
  #instance: Instance | undefined;
  #isClosed = false;

  /** @param onError called when a component throws; the screen cannot be used afterwards */
  constructor(target: FrameTarget, look: Look, onError: (error: unknown) => void) {
    this.#placement = new Placement(look);
    this.#onError = onError;
    this.#stdout = stdoutFor(target, (frame) => {
      // Ink writes an empty text as a barrier when it ends.
      if (frame !== '' && !this.#isClosed) target.write(this.#placement.compose(frame));
    });
  }

  /** Draws `state`, at once. */
  show(state: State): void {
    this.#placement.begin();
    const app = createElement(
      PlacementContext.Provider,
      { value: this.#placement },
      createElement(App, { state }),
    );
    if (this.#instance !== undefined) {
      this.#instance.rerender(app);
      return;
    }
    this.#instance = render(app, {
      stdout: this.#stdout,
      // Whole frames at every commit, no console patching, no cursor games (and no notice of the CI variable).
      debug: true,
      patchConsole: false,
      exitOnCtrlC: false,
      isScreenReaderEnabled: false,
    });
    this.#instance.waitUntilExit().catch(this.#onError);
  }

  /** Ends Ink, and drops its last frame. */
  close(): void {
    this.#isClosed = true;
    this.#instance?.unmount();
  }
}

/** Node's stdout with another `write`. Ink must not take it for a terminal, or it hides the cursor. */
function stdoutFor(size: FrameSize, take: (frame: string) => void): NodeJS.WriteStream {
  const stdout: NodeJS.WriteStream = Object.create(process.stdout, {
    columns: { get: () => size.columns },
    rows: { get: () => size.rows },
    isTTY: { value: false },
    write: { value: writeTo(take) },
    on: { value: () => stdout },
    off: { value: () => stdout },
  });
  return stdout;
}
