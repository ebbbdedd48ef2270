/** Plays a run from plain data, and shrinks a failing run by leaving out actions for as long as the same property breaks. */
import { Random } from '../../lib/random.ts';
import { checkLiveness } from './liveness.ts';
import type { Program, Stage } from './protocol.ts';
import { Violation } from './safety.ts';
import { type Action, type FaultFreePlan, type Message, World } from './world.ts';

/** The limits on the replays that shrink one run. A run with a fault-free phase takes far longer, so it gets fewer. */
const REPLAYS_MAX = 4000;
const FAULT_FREE_REPLAYS_MAX = 100;
const PAIRS_LENGTH_MAX = 40;

export interface Setup {
  readonly program: Program;
  readonly stage: Stage;
  readonly size: number;
  readonly seed: string;
}

/** A run that violated a property. It can be replayed from `setup`, `actions` and `faultFreePlan`. */
export interface FailedRun {
  readonly setup: Setup;
  /** The actions before the fault-free phase. */
  readonly actions: readonly Action[];
  readonly faultFreePlan: FaultFreePlan | undefined;
  readonly world: World;
  readonly violation: Violation;
}

/**
 * Starts a cluster and plays a run on it. The result is undefined if all properties held.
 * @param play executes the actions, and returns the plan of the fault-free phase that should follow, if any
 */
export function playRun(
  setup: Setup,
  play: (world: World) => FaultFreePlan | undefined,
): FailedRun | undefined {
  const world = new World(setup.program, setup.size, setup.stage);
  let faultFreePlan: FaultFreePlan | undefined;
  try {
    world.start(new Random(setup.seed));
    faultFreePlan = play(world);
    if (faultFreePlan !== undefined) checkLiveness(world, faultFreePlan);
    return undefined;
  } catch (error) {
    if (!(error instanceof Violation)) throw error;
    const actions = world.steps.map(({ action }) => action).filter(({ atMs }) => atMs === undefined);
    return { setup, actions, faultFreePlan, world, violation: error };
  }
}

/**
 * Finds the counterpart of a message from an earlier run. If the step that sent it was removed, the newest message of the same
 * type on the same link is used.
 */
function findMessage({ sent }: World, original: Message): Message | undefined {
  const similarMessages = sent.filter(
    ({ from, to, type }) => from === original.from && to === original.to && type === original.type,
  );
  return (
    similarMessages.find(
      ({ cause, position }) => cause === original.cause && position === original.position,
    ) ?? similarMessages.at(-1)
  );
}

/** Repeats actions, and skips those that have become impossible. */
function replay(
  setup: Setup,
  actions: readonly Action[],
  faultFreePlan: FaultFreePlan | undefined,
): FailedRun | undefined {
  return playRun(setup, (world) => {
    for (const { id, node, move, randomValue } of actions) {
      if (move.kind === 'message') {
        const message = findMessage(world, move.message);
        if (message !== undefined) world.take({ id, node, move: { kind: 'message', message }, randomValue });
      } else if (move.kind !== 'command' || world.node(node).state.role === 'leader') {
        world.take({ id, node, move, randomValue });
      }
    }
    return faultFreePlan;
  });
}

/** Repeats a run of a muted program, in order to record what the nodes print. */
export function replayWithPrints(run: FailedRun): FailedRun {
  run.setup.program.setMuted?.(false);
  const replayedRun = replay(run.setup, run.actions, run.faultFreePlan);
  return replayedRun?.violation.property === run.violation.property ? replayedRun : run;
}

/** Returns a run that breaks the same property with as few actions as could be found. */
export function shrink(run: FailedRun): FailedRun {
  let shortestRun = run;
  const tryRun = (actions: readonly Action[], faultFreePlan: FaultFreePlan | undefined): void => {
    const result = replay(run.setup, actions, faultFreePlan);
    if (result?.violation.property === run.violation.property) shortestRun = result;
  };
  // A safety violation in the fault-free phase is converted to ordinary actions, so that it is shrunk and reported like any
  // other.
  if (run.faultFreePlan !== undefined)
    tryRun(
      run.world.steps.map(({ action }) => action),
      undefined,
    );

  let replaysLeft = shortestRun.faultFreePlan === undefined ? REPLAYS_MAX : FAULT_FREE_REPLAYS_MAX;
  const tryActions = (actions: readonly Action[]): void => {
    if (replaysLeft-- > 0) tryRun(actions, shortestRun.faultFreePlan);
  };
  for (let length = Infinity; shortestRun.actions.length < length;) {
    length = shortestRun.actions.length;
    // Long ranges of actions are removed without overlap, and short ranges at every position.
    for (let count = length; count > 0; count = count > 6 ? Math.floor(count / 2) : count - 1) {
      for (let start = shortestRun.actions.length - count; start >= 0;) {
        tryActions(shortestRun.actions.toSpliced(start, count));
        start = Math.min(start - (count > 6 ? count : 1), shortestRun.actions.length - count);
      }
    }
    if (shortestRun.actions.length < length || length > PAIRS_LENGTH_MAX) continue;
    // Some actions can only be removed as a pair, such as the timeouts of two competing candidates.
    for (let second = length - 1; second > 0; second--) {
      for (let first = second - 1; first >= 0 && second < shortestRun.actions.length; first--) {
        tryActions(shortestRun.actions.toSpliced(second, 1).toSpliced(first, 1));
      }
    }
  }
  if (shortestRun.faultFreePlan !== undefined)
    tryRun(shortestRun.actions, { ...shortestRun.faultFreePlan, down: [] });
  return shortestRun;
}
