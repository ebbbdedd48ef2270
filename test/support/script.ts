/**
 * Runs test scripts, which consist of commands, `---`, and the expected output. This file has the common commands. The
 * commands and conditions for Raft cores are in raft-script.ts, and those for whole nodes are in node-script.ts.
 *
 * ```text
 * cluster nodes=3 [voters=1,2,3] [seed=1] [<RaftSettings field>=<number>|on]   creates the cluster
 * crash 2 · restart 2
 * elect 1                    makes n1 the leader, without printing the election
 * partition 1 2 | 3          cuts every link between the groups
 * cut SEL · lose SEL         drops matching messages when they are sent
 * heal                       ends every cut, loss and partition
 * hold SEL                   holds back matching messages, both in flight and future
 * release                    releases the held messages
 * deliver|drop|duplicate|reverse SEL   acts on the matching messages that are in flight now
 * run 500ms · run until CONDITION [within 5s]
 * expect CONDITION
 * hide commit · show [commit]   hides or shows a kind of event in the trace
 * status [1…]
 * ```
 *
 * SEL is a selector for `parseSelector`, such as `1>2 append`, `>2`, `first votes from 1`.
 * CONDITION: `leader` · `leader 1` · `no leader` · `converged`
 * · `logged 2 some words`: exactly 2 events of this cluster contained "some words", including the hidden events
 */

import { defined } from '../../src/lib/assert.ts';
import type { NodeId } from '../../src/raft/entry.ts';
import type { MessageFilter, MessageControl } from '../../src/sim/engine/message-control.ts';
import {
  ExpectationFailure,
  type PartitionGroups,
  type Selector,
  parseGroups,
  parseSelector,
  matchesSelector,
} from '../../src/sim/engine/selectors.ts';
import { parseId, parseMilliseconds, getOption } from './script-parsing.ts';

/** The simulated time after which a `run until` without `within`, or any wait for a response, gives up. */
export const RUN_MS_MAX = 20_000;

/** The arguments of a command, or the words of a condition. */
export type Words = readonly string[];
export type Commands = Readonly<Record<string, (args: Words) => void>>;

/** The operations that the common commands need from a simulated network. `M` is its message type. */
interface Network<M> {
  readonly nowMs: number;
  readonly leader: { readonly id: NodeId } | undefined;
  readonly messages: MessageControl<M>;
  crash(node: NodeId, keptWrites?: number): void;
  partition(groups: PartitionGroups): void;
  heal(): void;
  run(untilMs: number): void;
  /** Returns false if `isDone` does not hold within `withinMs`. */
  runUntil(isDone: () => boolean, withinMs: number): boolean;
}

/** The cluster of a script, with the commands and conditions that are specific to its kind. */
export interface ScriptCluster<M> {
  /** The network is undefined until the first `cluster` command. */
  readonly network: Network<M> | undefined;
  readonly nodeIds: readonly NodeId[];
  /** The text of every event so far, including hidden ones, for the condition `logged`. */
  readonly eventLines: readonly string[];
  /** Maps the first word of each command to its handler. These extend or override the common commands. */
  readonly commands: Commands;
  readonly getKind: (message: M) => string;
  readonly getStatus: (node: NodeId) => readonly string[];
  readonly elect: (node: NodeId) => void;
  /**
   * Tests a condition that is specific to this kind of cluster. Returns undefined if it holds, and otherwise the actual
   * state.
   */
  readonly findMismatch: (condition: Words) => string | undefined;
  /** Called after each command, to print its side effects. */
  readonly afterCommand?: () => void;
}

/** One run of a script. */
export class Script<M extends { readonly from: NodeId; readonly to: NodeId }> {
  /** The output of the current command so far. */
  readonly lines: string[] = [];
  /** The kinds of events that the trace omits. */
  readonly hiddenKinds: Set<string> = new Set();
  readonly #cluster: ScriptCluster<M>;
  readonly #commands: Commands;

  constructor(createCluster: (script: Script<M>) => ScriptCluster<M>) {
    this.#cluster = createCluster(this);
    this.#commands = { ...this.#createCommonCommands(this.#cluster), ...this.#cluster.commands };
  }

  /** Runs one command, and returns its output. @throws ExpectationFailure or InvariantViolation */
  run(command: string): string {
    this.lines.length = 0;
    const [verb = '', ...args] = command.trim().split(/\s+/);
    defined(this.#commands[verb], `command "${verb}"`)(args);
    this.#cluster.afterCommand?.();
    return this.lines.join('\n');
  }

  /** Parses a selector into a predicate for messages. */
  parseFilter(args: Words): MessageFilter<M> {
    const selector = requireSelector(args);
    return (message) => matchesSelector(selector, message.from, message.to, this.#cluster.getKind(message));
  }

  /** Selects messages in flight. A selector that matches none is a mistake in the script. */
  selectMessages(args: Words, isEligible: MessageFilter<M> = () => true): readonly M[] {
    const matches = this.parseFilter(args);
    const messages = this.#messages.selectAndHold(
      (message) => matches(message) && isEligible(message),
      requireSelector(args).selection,
    );
    if (messages.length === 0) throw new ExpectationFailure(`No message in flight matches "${args.join(' ')}"`);
    return messages;
  }

  /** Returns the nodes that `args` names, or all nodes if it names none. */
  parseNodes(args: Words): readonly NodeId[] {
    return args.length === 0 ? this.#cluster.nodeIds : args.map(parseId);
  }

  get #network(): Network<M> {
    return defined(this.#cluster.network, 'cluster (a script must begin with the command "cluster")');
  }

  get #messages(): MessageControl<M> {
    return this.#network.messages;
  }

  #createCommonCommands(cluster: ScriptCluster<M>): Commands {
    const { lines, hiddenKinds } = this;
    const lose = (args: Words): void => this.#messages.startDropping(this.parseFilter(args));
    return {
      crash: (args) => this.#network.crash(parseId(args[0]), Number(getOption(args, 'kept') ?? 0)),
      elect: (args) => this.#elect(parseId(args[0])),
      partition: (args) => this.#network.partition(defined(parseGroups(args.join(' ')), 'groups')),
      cut: lose,
      lose,
      heal: () => this.#network.heal(),
      hold: (args) => this.#messages.startHolding(this.parseFilter(args)),
      deliver: (args) => this.#messages.deliver(this.selectMessages(args)),
      drop: (args) => this.#messages.drop(this.selectMessages(args)),
      duplicate: (args) => {
        for (const message of this.selectMessages(args)) this.#messages.holdMessage({ ...message });
      },
      reverse: (args) => {
        const messages = this.selectMessages(args);
        this.#messages.drop(messages);
        for (const message of messages.toReversed()) this.#messages.holdMessage(message);
      },
      run: (args) => {
        if (args[0] === 'until') this.#runUntil(args.slice(1));
        else this.#network.run(this.#network.nowMs + parseMilliseconds(args[0]));
      },
      expect: (args) => {
        const actual = this.#findMismatch(args);
        if (actual !== undefined) throw new ExpectationFailure(`Expected ${args.join(' ')}, found ${actual}`);
      },
      hide: (args) => {
        for (const kind of args) hiddenKinds.add(kind);
      },
      show: (args) => {
        for (const kind of args.length === 0 ? [...hiddenKinds] : args) hiddenKinds.delete(kind);
      },
      status: (args) => void lines.push(...this.parseNodes(args).flatMap((node) => cluster.getStatus(node))),
    };
  }

  /** Returns undefined if the condition holds, and otherwise the actual state. */
  #findMismatch(condition: Words): string | undefined {
    const [first, second, ...rest] = condition;
    if (first === 'logged') {
      const count = this.#cluster.eventLines.filter((line) => line.includes(rest.join(' '))).length;
      return count === Number(second) ? undefined : String(count);
    }
    if (first !== 'leader' && first !== 'no') return this.#cluster.findMismatch(condition);
    const leader = this.#network.leader?.id ?? 0;
    const isMet = first === 'no' ? leader === 0 : leader > 0 && (second === undefined || parseId(second) === leader);
    return isMet ? undefined : `n${leader}`;
  }

  #elect(node: NodeId): void {
    const lineCount = this.lines.length;
    this.#cluster.elect(node);
    if (this.#network.leader?.id !== node) throw new ExpectationFailure(`n${node} is not elected`);
    this.lines.length = lineCount;
  }

  #runUntil(args: Words): void {
    const withinIndex = args.indexOf('within');
    const condition = withinIndex < 0 ? args : args.slice(0, withinIndex);
    const limitMs = withinIndex < 0 ? RUN_MS_MAX : parseMilliseconds(args[withinIndex + 1]);
    if (!this.#network.runUntil(() => this.#findMismatch(condition) === undefined, limitMs)) {
      throw new ExpectationFailure(`Timed out waiting for: ${condition.join(' ')}`);
    }
  }
}

function requireSelector(args: Words): Selector {
  return defined(parseSelector(args.join(' ')), `message selector "${args.join(' ')}"`);
}
