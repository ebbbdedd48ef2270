/**
 * Scripts for a cluster in virtual time: one command of the prompt on each line. The output is a script again: `#` begins a comment, and
 * indented lines are the events of an earlier run.
 */
import type { ShownCluster } from '../time-travel/api.ts';
import type { ClusterEvent } from '../../cluster/view.ts';
import { messageOf, OxideError } from '../../lib/errors.ts';
import { ExpectationFailure } from '../engine/selectors.ts';
import { type StageAnswer, type Act, actText } from './action.ts';
import { type StageCommand, parseCommand } from './commands.ts';
import { Stage, verdictOf } from './executor.ts';

/** A line of a script. */
export interface ScriptLine {
  /** From 1. */
  readonly number: number;
  readonly text: string;
  /** Undefined for a comment or an empty line. */
  readonly act: Act | undefined;
}

/** A line that cannot be parsed or carried out, or an expectation that does not hold. */
export class ScriptFailure extends Error {
  override readonly name = 'ScriptFailure';

  constructor(line: number, why: string) {
    super(`line ${line}: ${why}`);
  }
}

/** Parses a script. @throws ScriptFailure for the first invalid line */
export function readScript(source: string, commands?: readonly StageCommand[]): readonly ScriptLine[] {
  return source
    .trimEnd()
    .split(/\r?\n/)
    .flatMap((text, i): ScriptLine[] => {
      const number = i + 1;
      if (/^\s+\S/.test(text)) return [];
      if (text.trim() === '' || text.startsWith('#')) return [{ number, text, act: undefined }];
      const parsed = parseCommand(text, commands);
      if (parsed.kind === 'error') throw new ScriptFailure(number, parsed.why);
      return [{ number, text, act: parsed.act }];
    });
}

/**
 * Carries out a script. Writes and restarts need time: they end while later lines let time run.
 *
 * @param report gets each line before it is carried out, and each event
 * @throws ScriptFailure for the first line that fails
 */
export async function runScript(
  script: readonly ScriptLine[],
  cluster: ShownCluster,
  report: (news: ScriptLine | ClusterEvent) => void,
): Promise<void> {
  const stage = new Stage(cluster);
  let isOn = false;
  // Earlier events are delivered at once, and skipped.
  const stopListening = cluster.onEvent((event) => isOn && report(event));
  isOn = true;
  try {
    for (const line of script) {
      report(line);
      if (line.act !== undefined) await perform(line.act, line.number, stage, report);
    }
  } finally {
    stopListening();
    await stage.close();
  }
}

async function perform(
  act: Act,
  line: number,
  stage: Stage,
  report: (event: ClusterEvent) => void,
): Promise<void> {
  try {
    const { answered } = await stage.begin(act);
    if (hasAnswer(act)) void reportAnswer(act, answered, stage, report);
    await nextLineAfter(act, answered);
  } catch (error) {
    const isExpected = error instanceof OxideError || error instanceof ExpectationFailure;
    throw isExpected ? new ScriptFailure(line, messageOf(error)) : error;
  }
}

/** Settles when the next line can follow: for acts that take time, at once. Rejects if the script has to stop. */
export async function nextLineAfter(act: Act, answered: Promise<unknown>): Promise<void> {
  // The next line needs their result.
  const isMomentary = act.kind === 'runFor' || act.kind === 'expect' || act.kind === 'undo';
  try {
    await (isMomentary ? answered : Promise.race([answered, immediate()]));
  } catch (error) {
    if (!hasAnswer(act)) throw error;
  }
}

function hasAnswer({ kind }: Act): boolean {
  return kind === 'request' || kind === 'change' || kind === 'expire';
}

/** Reports the answer of a request as an event. */
async function reportAnswer(
  act: Act,
  answered: Promise<StageAnswer>,
  { clock }: Stage,
  report: (event: ClusterEvent) => void,
): Promise<void> {
  const text = `${actText(act)}: ${await endOf(answered)}`;
  report({ atMs: clock.nowMs(), node: 0, level: 0, kind: 'answer', text, detail: { kind: 'notice' } });
}

/** The end of a request, in words. Never rejects. */
export async function endOf(answered: Promise<StageAnswer>): Promise<string> {
  try {
    const { text } = await answered;
    return text === '' ? 'ok' : `ok, ${text}`;
  } catch (error) {
    return `${verdictOf(error)}: ${messageOf(error)}`;
  }
}

/** Resolves after all acts that fail at once have failed. */
function immediate(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
