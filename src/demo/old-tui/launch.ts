/**
 * Starts the UI. This file and its imports are small: the first frame is on the screen before Ink and React are
 * loaded and before the cluster runs.
 */
import { FrameSink, type FrameSize } from './frame-sink.ts';
import type { Key } from './keys.ts';
import { Look } from './look.ts';
import { wrap } from './text.ts';
import type { DemoOptions, ScreenSession } from './session.ts';
import { Terminal } from './terminal.ts';
import { TtyOutput } from './tty-output.ts';
import type { ThemeName } from './theme.ts';

/** Input that arrives before there is a session. */
interface Early {
  readonly keys: Key[];
  readonly stray: string[];
  /** A signal has arrived. */
  isOver: boolean;
}

/** How long to wait for the terminal to accept the last frame. */
const LAST_FRAME_MS = 200;

export interface TuiOptions extends DemoOptions {
  /** Only ASCII on the screen. Default false. */
  readonly ascii?: boolean;
  /** Default: the terminal's own colours. */
  readonly theme?: ThemeName;
}

/**
 * Runs the UI in the terminal until the user quits or a signal arrives, which sets the exit code.
 * The terminal is always restored; an uncaught exception ends the process with exit code 70.
 * Input and output have to be a terminal.
 *
 * @returns a text to print afterwards, such as the command that replays the run; empty: nothing
 * @throws the error with which `cluster` rejects
 */
export async function runTui(options: TuiOptions): Promise<string> {
  // The session handles a rejection, once it is loaded.
  options.cluster.catch(() => undefined);
  const look = new Look(options);
  const output = new TtyOutput();
  const terminal = new Terminal(output);
  const sink = new FrameSink(output, terminal.size, look.paper);
  const early: Early = { keys: [], stray: [], isOver: false };
  terminal.listeners.onLeave = () => sink.close();
  terminal.listeners.onKeys = (keys) => void early.keys.push(...keys);
  terminal.listeners.onStray = (text) => void early.stray.push(text);
  terminal.listeners.onSignal = () => {
    early.isOver = true;
  };
  terminal.open();
  sink.write(firstFrame(options, sink.columns, look));
  const connect = (session: ScreenSession): void => {
    const { listeners } = terminal;
    const resize = (size: FrameSize): void => {
      sink.resize(size);
      session.resize(size);
    };
    listeners.onKeys = (keys) => session.keys(keys);
    listeners.onStray = (text) => session.stray(text);
    listeners.onSignal = () => session.end();
    listeners.onResize = resize;
    listeners.onEnter = () => {
      sink.reopen();
      resize(terminal.size);
    };
    if (early.isOver) session.end();
    session.keys(early.keys);
    for (const text of early.stray) session.stray(text);
  };
  try {
    const [{ ScreenSession: Session }, { InkScreen }] = await Promise.all([
      import('./session.ts'),
      import('./ink-screen.ts'),
    ]);
    const screen = new InkScreen(sink, look, (error) => terminal.crash(error));
    const session = new Session({
      ...options,
      ascii: look.ascii,
      size: terminal.size,
      show: (state) => screen.show(state),
      suspend: () => terminal.suspend(),
      copy: (text) => sink.copy(text),
    });
    try {
      const running = session.run();
      connect(session);
      await running;
      return session.state.sharedRun;
    } finally {
      session.close();
      screen.close();
    }
  } finally {
    await drained(sink);
    terminal.close();
  }
}

function firstFrame({ nodes, place }: TuiOptions, columns: number, look: Look): string {
  const title = look.paint([' ', ['OXIDE-KV', 'bold'], '  starting'], columns);
  const first = place?.lesson.positions[place.index];
  const text = first?.text ?? `Starting ${nodes} nodes`;
  return [title, '', ...wrap(text, columns - 4, 4).map((line) => `  ${line}`)].join('\n');
}

/* The rest of a half-written frame would land on the shell's screen. */
async function drained(sink: FrameSink): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<void>((resolve) => {
    timer = setTimeout(resolve, LAST_FRAME_MS);
  });
  await Promise.race([sink.idle(), late]);
  clearTimeout(timer);
}
