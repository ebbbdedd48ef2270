/**
 * Draws each step of a run at random from everything that the skeleton allows. The adversary finds the deep mistakes
 * that its goals lead to, and a random walk finds the shallow ones that no goal leads to.
 */

import type { Random } from '../../lib/random.ts';
import { type LabSimulation, type Message, type Trigger, findNextTimer, listCalls } from './simulation.ts';

/** Plays one run. Like the adversary, it picks its own probabilities, so that some kinds of step never occur in it. */
export function walkRandomly(simulation: LabSimulation, random: Random): void {
  const { nodes, stage, steps, sentMessages } = simulation;
  const probabilities = {
    earlyTimer: random.pick([0, 0.1, 0.2, 0.3]),
    loss: random.pick([0, 0.1, 0.3]),
    redelivery: random.pick([0, 0.05, 0.2]),
    command: stage > 1 ? random.pick([0.03, 0.1, 0.2]) : 0,
    repeatedCommand: random.pick([0, 0.5]),
    restart: stage >= 4 ? random.pick([0, 0.01, 0.04]) : 0,
    crashInStep: stage >= 4 ? random.pick([0, 0.1, 0.3]) : 0,
  };

  const takeStep = (node: number, trigger: Trigger): void => {
    const idleShare = trigger.kind === 'timer' ? 0 : random.pick([0, 0, 0.5, 0.99]);
    const step = simulation.execute({ id: steps.length, node, trigger, randomValue: random.fraction(), idleShare });
    // A crash after the last write equals a crash after the step together with the loss of messages.
    const lastWriteOffset = step === undefined ? 0 : listCalls(step).findLastIndex(({ kind }) => kind === 'persist');
    if (lastWriteOffset > 0 && random.chance(probabilities.crashInStep)) {
      takeStep(node, { kind: 'restart', callCount: random.int(1, lastWriteOffset + 1) });
    }
  };

  const inFlight: Message[] = [];
  const takeRandomStep = (): void => {
    const leaders = nodes.filter(({ state }) => state.role === 'leader');
    const isRepeated = random.chance(probabilities.repeatedCommand);
    if (leaders.length > 0 && random.chance(probabilities.command)) {
      return takeStep(random.pick(leaders).id, { kind: 'command', isRepeated });
    }
    if (simulation.hasSnapshots && random.chance(0.1)) {
      return takeStep(random.pick(nodes).id, { kind: 'snapshot', lag: random.int(0, 1) });
    }
    if (stage === 6 && leaders.length > 0 && random.chance(0.1)) {
      return takeStep(random.pick(leaders).id, { kind: 'read' });
    }
    if (random.chance(probabilities.restart)) return takeStep(random.pick(nodes).id, { kind: 'restart' });

    if (!random.chance(probabilities.earlyTimer)) {
      const isOld = sentMessages.length > 0 && random.chance(probabilities.redelivery);
      const [message] = isOld ? [random.pick(sentMessages)] : inFlight.splice(random.int(0, inFlight.length - 1), 1);
      if (message !== undefined) return takeStep(message.to, { kind: 'message', message });
    }

    // Of two nodes, the one whose timer is due sooner is chosen, so that leaders last. Half of the steps end after that
    // timer.
    const { id, remainingMs } = [random.pick(nodes), random.pick(nodes)]
      .map((node) => ({ id: node.id, remainingMs: (findNextTimer(node)?.dueMs ?? Infinity) - node.clockMs }))
      .reduce((first, second) => (first.remainingMs <= second.remainingMs ? first : second));
    takeStep(id, { kind: 'timer', withinMs: random.pick([remainingMs + 1, Infinity]) });
  };

  let seenCount = 0;
  for (let remaining = random.pick([60, 120, 200]); remaining > 0; remaining--) {
    inFlight.push(...sentMessages.slice(seenCount).filter(() => !random.chance(probabilities.loss)));
    seenCount = sentMessages.length;
    takeRandomStep();
  }
}
