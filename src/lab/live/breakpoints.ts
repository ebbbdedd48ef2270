/** Lets `run until` check the demo's conditions on the student's nodes. */

import { textToLatin1 } from '../../lib/bytes.ts';
import { majority } from '../../raft/quorum.ts';
import { type Condition, CONDITIONS } from '../../script/conditions.ts';
import {
  createTrackedWrite,
  type ObservedNode,
  type ObservedView,
  type TrackedWrite,
  updateTrackedWrite,
} from '../../script/write-outcome.ts';
import { findLeader, type LiveNode } from './live-node.ts';
import type { Step } from './mailbox.ts';

/** A refusal has room to list the conditions that are no longer than this. */
const LISTED_CHARACTERS_MAX = 11;
/** Conditions can refer to this many of the user's latest writes. */
const WRITES_MAX = 32;
/** A new write is looked for among this many entries at the end of each log. */
const TAIL_ENTRIES = 64;

export function isObservable({ needsTrace, needsStore }: Pick<Condition, 'needsTrace' | 'needsStore'>): boolean {
  return needsTrace !== true && needsStore !== true;
}

export function checkIsObservable(condition: Condition): void {
  if (isObservable(condition)) return;
  const syntaxes = CONDITIONS.filter(isObservable).map(({ syntax }) => syntax);
  const examples = syntaxes.filter((syntax) => syntax.length <= LISTED_CHARACTERS_MAX).join(', ');
  throw new Error(`the lab cannot observe that. It takes: ${examples}; more: guides/commands.md`);
}

export class Breakpoints {
  readonly #nodes: readonly LiveNode[];
  #writes: readonly TrackedWrite[] = [];

  constructor(nodes: readonly LiveNode[]) {
    this.#nodes = nodes;
  }

  /** Follows a command of the user, such as `x=1`, through the logs. */
  addWrite(command: string): void {
    const [key = '', ...value] = command.split('=');
    const write = createTrackedWrite({ kind: 'set', key, value: value.join('=') }, this.#buildView());
    this.#writes = [...this.#writes, write].slice(-WRITES_MAX);
  }

  /** This must see every step, because a later step may take a write out of a log again. */
  observe({ before, after }: Step): void {
    if (before.log === after.log && before.commitIndex === after.commitIndex) return;
    const isOpen = ({ outcome }: TrackedWrite, i: number): boolean =>
      outcome === 'logged' || (outcome === undefined && i === this.#writes.length - 1);
    if (!this.#writes.some(isOpen)) return;

    const view = this.#buildView();
    this.#writes = this.#writes.map((write) => updateTrackedWrite(write, view, {}, write === this.#writes.at(-1)));
  }

  /** Describes the actual state in a few words, or returns undefined if the condition holds. */
  findMismatch(condition: Condition): string | undefined {
    return condition.findMismatch({
      view: this.#buildView(),
      // The student's nodes answer no writes, and no condition of the lab asks for a response.
      requests: this.#writes.map((write) => ({ status: 'waiting', write })),
      getHistoryStatus: () => ({ responseCount: 0, violation: undefined, uncheckableKeys: [] }),
      readKeyspace: (id, { keys }) => {
        const node = this.#nodes[id - 1];
        if (node === undefined || node.status === 'crashed') return undefined;
        const values = new Map([...node.values].map(([key, text]) => [textToLatin1(key), { text }]));
        return { values: keys.map((key) => values.get(key)) };
      },
    });
  }

  #buildView(): ObservedView {
    const nodes = this.#nodes.map(observeNode);
    return { atMs: 0, nodes, leader: findLeader(this.#nodes), quorum: majority(nodes.length) };
  }
}

function observeNode(node: LiveNode): ObservedNode {
  const { role, currentTerm, votedFor, commitIndex, log, snapshot } = node.state;
  const raft = {
    role,
    term: currentTerm,
    vote: votedFor ?? 0,
    commit: commitIndex,
    applied: findLastApplied(node),
    first: (snapshot?.index ?? 0) + 1,
    last: { index: log.length, term: log.at(-1)?.term ?? 0 },
    config: { voters: [node.id, ...node.peers], outgoing: [] },
    configIndex: 0,
  };
  const tailStart = Math.max(0, log.length - TAIL_ENTRIES);
  const tail = log
    .slice(tailStart)
    .map(({ term, command }, i) => ({ index: tailStart + i + 1, term, summary: command ?? '' }));
  const local = { terms: node.listTerms(), log: tail };
  return { id: node.id, state: node.status, status: { revision: node.appliedCount, raft, local } };
}

/** A node need not pass its no-ops to `io.apply`, so those count as applied once they are committed. */
function findLastApplied({ state: { log, commitIndex }, appliedCount }: LiveNode): number {
  let commandCount = 0;
  const position = log.findIndex(({ command }) => command !== null && ++commandCount > appliedCount);
  return position === -1 ? commitIndex : Math.min(position, commitIndex);
}
