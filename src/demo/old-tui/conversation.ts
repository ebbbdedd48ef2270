/** The demo for screen readers: each event is one sentence, printed once, and commands are read line by line. Nothing is drawn. */
import type { ShownCluster } from '../../sim/time-travel/api.ts';
import { LineSplitter } from '../../lib/line-splitter.ts';
import { type DemoOptions, ScreenSession } from './session.ts';
import { commandsOf, newsOf, statusSentences, storyOf } from './spoken.ts';
import { keyOfLine, lessonSentences, WELCOME } from './spoken-lesson.ts';
import type { State } from './state.ts';

const LINE_BYTES_MAX = 8192;

/** The source of typed lines, such as `process.stdin`. */
export interface LineInput {
  on(event: 'data', listener: (bytes: Uint8Array) => void): unknown;
  on(event: 'end', listener: () => void): unknown;
}

/**
 * Prints what happens until `quit` is typed, the input ends or `stopped` resolves.
 *
 * @throws the error with which `cluster` rejects
 */
export async function converse(
  options: DemoOptions & {
    readonly input: LineInput;
    readonly say: (sentence: string) => void;
    readonly stopped: Promise<void>;
  },
): Promise<void> {
  const { nodes, say, place } = options;
  const tell = (state: State): void => {
    newsOf(told, state).forEach(say);
    told = state;
  };
  const session = new ScreenSession({
    ...options,
    cluster: options.cluster.then(atFullPace),
    ascii: false,
    // Any size will do: nothing is drawn.
    size: { columns: 120, rows: 40 },
    show: tell,
  });
  let told = session.state;
  const lines = new LineSplitter(LINE_BYTES_MAX);
  options.input.on('data', (bytes) => {
    lines.push(bytes);
    for (let line = lines.next(); line !== undefined; line = lines.next())
      obey(new TextDecoder().decode(line).trim(), session, say);
    if (lines.overflowed) session.end();
  });
  options.input.on('end', () => session.end());
  session.endAfter(options.stopped);
  say(`Starting ${nodes} ${nodes === 1 ? 'node' : 'nodes'}. Type help for the commands, quit to end.`);
  if (place?.lesson.isGuided === true) say(WELCOME);
  if (place !== undefined) lessonSentences(session.state).forEach(say);
  try {
    await session.run();
  } finally {
    session.close();
  }
}

/** Slow motion helps only those who see it. */
function atFullPace(cluster: ShownCluster): ShownCluster {
  while ((cluster.view().time?.speed ?? 1) < 1) cluster.time?.steer('faster');
  return cluster;
}

function obey(line: string, session: ScreenSession, say: (sentence: string) => void): void {
  const key = keyOfLine(line, session.state);
  if (key !== undefined) return session.keys([key]);
  switch (line) {
    case '':
      return;
    case 'quit':
    case 'q':
      session.end();
      return;
    case 'help':
    case '?':
      commandsOf().forEach(say);
      return;
    case 'status':
      statusSentences(session.state).forEach(say);
      return;
    case 'events':
      storyOf(session.state).forEach(say);
      return;
    default:
      if (session.state.lesson?.lesson.isGuided !== true) return session.line(line);
      say('The tour expects a different input.');
      lessonSentences(session.state).slice(-1).forEach(say);
  }
}
