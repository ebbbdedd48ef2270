/** Finds the requests that are pending at the end of a shared run, so that the screen can show their answers. */
import type { Step } from '../../sim/linearizability/history.ts';
import { OxideError } from '../../lib/errors.ts';
import type { ShownCluster, VisitListener } from '../../sim/time-travel/api.ts';
import type { Act, StageAnswer } from '../../sim/script/action.ts';
import { parseCommand } from '../../sim/script/commands.ts';
import { answerOf } from '../../sim/script/executor.ts';
import { answered, stepOf } from '../../sim/time-travel/visits.ts';

type Reply = Parameters<ReturnType<VisitListener>>[0];

export interface Unanswered {
  /** The command that the user of that run typed. */
  readonly act: Act<'request'>;
  /** Rejects if the request fails. */
  readonly answer: Promise<StageAnswer>;
}

/** Plays a run, and returns its pending requests. */
export async function playedTo(
  cluster: ShownCluster,
  play: () => Promise<void>,
): Promise<readonly Unanswered[]> {
  const waiting = new Map<Step, Promise<Reply>>();
  const stop = cluster.onVisit?.((request) => {
    const step = stepOf(request);
    if (step === undefined) return () => undefined;
    let resolve: ((reply: Reply) => void) | undefined;
    waiting.set(step, new Promise((settle) => (resolve = settle)));
    return (reply) => {
      waiting.delete(step);
      resolve?.(reply);
    };
  });
  try {
    await play();
  } finally {
    stop?.();
  }
  const typed = (cluster.time?.commands() ?? []).flatMap(({ text }) => requestIn(text) ?? []);
  return [...waiting].flatMap(([step, reply]) => {
    const act = typed.findLast(({ request }) => isAbout(request, step));
    return act === undefined ? [] : [{ act, answer: wordsOf(step, reply, cluster) }];
  });
}

function requestIn(text: string): Act<'request'> | undefined {
  const parsed = parseCommand(text);
  return parsed.kind === 'ok' && parsed.act.kind === 'request' ? parsed.act : undefined;
}

function isAbout(request: object, step: Step): boolean {
  return Object.entries(request).every(([name, value]) => Reflect.get(step, name) === value);
}

async function wordsOf(step: Step, replied: Promise<Reply>, cluster: ShownCluster): Promise<StageAnswer> {
  const reply = await replied;
  if (reply === 'lost') throw new OxideError('unknown', 'The node went down before it answered');
  if (reply.kind === 'error') throw new OxideError(reply.code, reply.message);
  return answerOf(answered(step, reply), cluster, reply.kind === 'done' ? reply.index : undefined);
}
