/**
 * The steps of the tour. An explanation states only what the difference between two views proves, in the past tense, and the rules of
 * the Raft paper (§) or of Ongaro's thesis that account for it.
 */
import type { NodeView } from '../../cluster/view.ts';
import { at, defined } from '../../lib/assert.ts';
import type { ShownView } from '../../sim/time-travel/view.ts';
import {
  type Memory,
  type Prompt,
  type TourInput,
  askOnNode,
  askToCrash,
  askToHeal,
  askToRestart,
  checkFaults,
  checkHealth,
  findLeader,
  findNode,
  findTerm,
  formatNodes,
  isFollowing,
  listRunningVoters,
  listSide,
  listVoters,
} from './tour-prompts.ts';

/** The explanation of an effect, or a prompt while the effect is under way. Undefined: the views do not show the action. */
type Progress = { readonly pages: readonly string[] } | (Prompt & { readonly memory?: Memory }) | undefined;

export interface Step {
  readonly title: string;
  /** Whether the step undoes the fault of the previous one. */
  readonly isRepair: boolean;
  /** What must happen before the action; undefined when the cluster is ready. */
  readonly prepare: (input: TourInput) => Prompt | undefined;
  /** Asks for the action. A step without one explains the cluster as soon as it is ready. */
  readonly ask?: (input: TourInput) => Prompt;
  readonly watch: (memory: Memory, input: TourInput) => Progress;
}

/** A view has the last 16 entries of a log. Above this load the user's entry may be in none of four views a second. */
const WRITES_PER_SECOND_MAX = 30;
/** The clock is read once for a view and once for each of its nodes. */
const CLOCK_SLACK_MS = 50;

const ANY_CRASH = { crashed: () => true };

/** The steps in order. Each prepares the cluster for itself, so that any of them can be skipped. */
export const STEPS: readonly Step[] = [
  { title: 'The leader', isRepair: false, prepare: checkHealth, watch: explainLeader },
  { title: 'Write a key', isRepair: false, prepare: checkHealth, ask: askToWrite, watch: watchWrite },
  {
    title: 'Crash the leader',
    isRepair: false,
    prepare: checkHealth,
    ask: ({ view }) =>
      askToCrash(`Crash the leader, n${view.leader}, and watch the roles and terms.`, view.leader),
    watch: watchElection,
  },
  {
    title: 'Restart a node',
    isRepair: true,
    prepare: prepareRestart,
    ask: ({ view }) => {
      const { id } = at(listCrashed(view), 0);
      return askToRestart(`n${id} has lost its memory, but not its disk. Restart it, and watch its log.`, id);
    },
    watch: watchRestart,
  },
  {
    title: 'Partition the network',
    isRepair: false,
    prepare: checkHealth,
    ask: askToPartition,
    watch: watchPartition,
  },
  {
    title: 'Heal the network',
    isRepair: true,
    prepare: prepareHeal,
    ask: () => askToHeal('Heal the network, and watch the logs of the minority.'),
    watch: watchHeal,
  },
  {
    title: 'Lose the majority',
    isRepair: false,
    prepare: (input) => (hasMajority(input.view) ? checkHealth(input, ANY_CRASH) : checkHealth(input)),
    ask: askToCrashMajority,
    watch: watchOutage,
  },
  {
    title: 'Recover',
    isRepair: true,
    prepare: (input) =>
      checkFaults(input, ANY_CRASH) ?? (hasMajority(input.view) ? askToCrashMajority(input) : undefined),
    ask: askToRestartMajority,
    watch: watchRecovery,
  },
];

function explainLeader(_: Memory, { view }: TourInput): Progress {
  const { id, term } = defined(findLeader(view), 'the leader of a healthy cluster').raft;
  const count = listVoters(view).length;
  const spare = count - view.quorum;
  const even = count % 2 === 0 ? ` An even number gains nothing: ${count - 1} nodes tolerate as many.` : '';
  return {
    pages: [
      `n${id} is the leader: it orders all writes. The other nodes are followers. Raft divides time into numbered terms; ` +
        `each begins with an election and has at most one leader (Raft paper, §5.1). This is term ${term}. The leader keeps ` +
        'sending heartbeats, messages that tell the followers that it is alive (§5.2).',
      `Every decision needs a majority, or quorum: here ${view.quorum} of ${count} nodes. Any two majorities have a node in common. ` +
        `So this cluster keeps working with ${spare} ${spare === 1 ? 'node' : 'nodes'} down.${even}`,
    ],
  };
}

function askToWrite({ writesPerSecond }: TourInput): Prompt {
  if (writesPerSecond > WRITES_PER_SECOND_MAX)
    return { text: 'At this load a single write is hard to follow. Lower it first.', command: 'load 2' };
  return { text: 'Write the value 1 to the key x, and watch the logs.', command: 'set x 1' };
}

function watchWrite(memory: Memory, input: TourInput): Progress {
  const old = findLeader(memory.before)?.raft;
  const leader = findLeader(input.view);
  if (old === undefined || leader?.raft.term !== old.term) return undefined;
  const entry =
    memory.entry ??
    leader.local.log.find(({ index, summary }) => index > old.last.index && summary.startsWith('x='));
  if (entry === undefined) return undefined;
  const { index, term } = entry;
  const { id, applied } = leader.raft;
  if (applied < index) {
    const text = `Entry ${index} is in the log of n${id}, uncommitted. Waiting for a majority to store it.`;
    return { ...(checkFaults(input) ?? { text }), memory: { ...memory, entry } };
  }
  return {
    pages: [
      `Each node keeps a log: a sequence of commands, called entries. n${id} appended your write to its log as the entry at ` +
        `index ${index}, marked with term ${term}, and sent it to the followers in an AppendEntries request (§5.3). ` +
        'In the paper, a heartbeat is an empty AppendEntries.',
      `Once a majority had stored this entry of the leader's term, it was committed: it can no longer be lost. commitIndex is the highest index that a ` +
        `node knows to be committed. Only then did n${id} apply the entry to its state machine, the keyspace, and answer you. ` +
        'All nodes apply the same entries in the same order (§5.3).',
    ],
  };
}

function watchElection({ before }: Memory, input: TourInput): Progress {
  const { view } = input;
  const old = findLeader(before)?.raft;
  if (old === undefined || findNode(view, old.id)?.state !== 'crashed') return undefined;
  const leader = findLeader(view)?.raft;
  const fault = checkFaults(input, { crashed: (id) => id === old.id });
  // The voters may report their votes later than the winner reports its role. With another fault they may never do so.
  const isReported = fault !== undefined || listRunningVoters(view).every((node) => isFollowing(view, node));
  if (leader === undefined || !isReported) {
    const text = `n${old.id} is down and sends no heartbeats. Waiting for the others to elect a leader.`;
    return fault ?? { text };
  }
  const { id, term } = leader;
  const voters = listVoters(view).filter(
    ({ status }) => status?.raft.term === term && status.raft.vote === id,
  );
  const votes =
    voters.length >= view.quorum
      ? `the votes of ${formatNodes(voters)}, a majority`
      : 'a majority of the votes';
  const skipped = term > old.term + 1 ? ` The election of term ${old.term + 1} gave no lasting leader.` : '';
  return {
    pages: [
      `A follower that hears no leader for its election timeout starts an election. The timeout is randomized, so that ties are rare ` +
        `(§5.2). The timeout of n${id} ran out. It first asked whether the others would vote for it: this is pre-vote, an extension ` +
        "that the paper does not have (Ongaro's thesis, §9.6).",
      `Then n${id} became a candidate: it moved to term ${term}, voted for itself, and sent RequestVote to the others. ` +
        `It received ${votes}, and became the leader. A node votes for at most one candidate in a term (§5.2).${skipped}`,
      'A node votes only for a candidate whose log is at least as up-to-date as its own: the last entry has a later term, or the same ' +
        `term and at least the same index (§5.4.1). Each committed entry is on some node of every majority, so the winner, n${id}, had them all.`,
    ],
  };
}

function prepareRestart(input: TourInput): Prompt | undefined {
  const { view } = input;
  const obstacle = checkHealth(input, hasMajority(view) ? ANY_CRASH : {});
  if (obstacle !== undefined || listCrashed(view).length > 0) return obstacle;
  const { id } = at(listFollowers(view), 0);
  return askToCrash(`This step restarts a node, but all are running. Crash n${id} first.`, id);
}

function watchRestart({ before }: Memory, input: TourInput): Progress {
  const { view } = input;
  const crashed = listCrashed(before).find(({ id }) =>
    ['starting', 'running'].includes(findNode(view, id)?.state ?? ''),
  );
  const node = crashed && findNode(view, crashed.id);
  const old = crashed?.status?.raft;
  if (node === undefined || old === undefined || node.id === view.leader) return undefined;
  const raft = node.status?.raft;
  if (raft === undefined || !hasCaughtUp(node, before, view))
    return (
      checkHealth(input, hasMajority(view) ? ANY_CRASH : {}) ?? {
        text: `Waiting for n${node.id} to catch up.`,
      }
    );
  const role =
    raft.term > old.term
      ? `It had crashed in term ${old.term}, and has learned of term ${raft.term}: a node adopts any later term that it sees (§5.1).`
      : `It is still term ${raft.term}.`;
  const log =
    raft.last.index > old.last.index
      ? `The leader sent it what it had missed, up to index ${raft.last.index}: it retries until a follower has every entry (§5.5).`
      : 'It had missed no entries.';
  return {
    pages: [
      `n${node.id} started as a follower, and read its persistent state from disk: its term, its vote and its log (Figure 2). ${role} ${log}`,
    ],
  };
}

function askToPartition({ view, writesPerSecond }: TourInput): Prompt {
  // The leader steps down within about an election timeout. Only writes in that time become uncommitted entries.
  const timeoutMs = at(listFollowers(view), 0).status?.local.timerTotalMs ?? 0;
  if (writesPerSecond < 20 && writesPerSecond * timeoutMs < 3000) {
    const text =
      'Next you will cut off the leader. Raise the load first, so that writes still reach it afterwards.';
    return { text, command: 'load 20', keys: 'w until the load is 20 writes a second' };
  }
  const names = listFollowers(view).map(({ id }) => `n${id}`);
  const companions = names.splice(0, listVoters(view).length - view.quorum - 1);
  const command = `partition ${[`n${view.leader}`, ...companions].join(' ')} | ${names.join(' ')}`;
  const text = `Split the network so that the leader, n${view.leader}, is in the minority.`;
  return askOnNode(text, command, view.leader, 'p');
}

function watchPartition({ before }: Memory, input: TourInput): Progress {
  const { view } = input;
  const old = findLeader(before)?.raft;
  const node = old && findNode(view, old.id);
  if (old === undefined || node?.status === undefined || !isInMinority(view, node)) return undefined;
  // A leader also loses its role by a restart, or by hearing of a later term. Neither is check-quorum.
  const { role, term, commit, last } = node.status.raft;
  if (node.stateMs + CLOCK_SLACK_MS < view.atMs - before.atMs || term !== old.term) return undefined;
  const leader = findLeader(view)?.raft;
  if (role === 'leader' || leader === undefined) {
    const text = `n${old.id} cannot reach a majority. Waiting for it to step down, and for the others to elect a leader.`;
    return checkSplit(input) ?? { text };
  }
  const entries =
    last.index > commit
      ? `n${old.id} could not commit ${formatEntries(commit + 1, last.index)} of its log, so it has acknowledged no write there. ` +
        'An uncommitted entry may still be committed by a later leader, or be overwritten (§5.3).'
      : `n${old.id} has no uncommitted entries: no write reached it between the cut and its stepping down.`;
  return {
    pages: [
      `n${old.id} heard from no majority for an election timeout, and stepped down. This is check-quorum, another extension ` +
        `(thesis, §6.2): in the paper it would remain leader of term ${term}, unable to commit, until it saw a later term. ` +
        `The majority elected n${leader.id} in term ${leader.term}.`,
      `${entries} The minority cannot elect a leader. Its pre-votes fail, so its term stays ${term}.`,
    ],
  };
}

/** Asks for repairs until a partition is the only fault, and one of its sides has a majority. */
function checkSplit(input: TourInput): Prompt | undefined {
  const { view } = input;
  const isSplitEvenly = listRunningVoters(view).every((node) => isInMinority(view, node));
  const text = `No side has a majority of ${view.quorum} nodes, so none can elect a leader. Heal the network to try again.`;
  return checkFaults(input, { partition: true }) ?? (isSplitEvenly ? askToHeal(text) : undefined);
}

function prepareHeal(input: TourInput): Prompt | undefined {
  const { view } = input;
  if (view.links.length === 0) {
    const prompt = checkHealth(input) ?? askToPartition(input);
    return { ...prompt, text: `There is no partition to heal yet. ${prompt.text}` };
  }
  const leader = findNode(view, findLeader(view)?.raft.id ?? 0);
  const isLed = leader !== undefined && !isInMinority(view, leader);
  return checkSplit(input) ?? (isLed ? undefined : { text: 'Waiting for the majority to elect a leader.' });
}

function watchHeal({ before }: Memory, input: TourInput): Progress {
  const { view } = input;
  const cutOff = listRunningVoters(before).filter((node) => isInMinority(before, node));
  const returned = cutOff.flatMap(({ id }) => findNode(view, id) ?? []);
  if (view.links.length > 0 || returned.length === 0) return undefined;
  const leader = findLeader(view);
  if (leader === undefined || !returned.every((node) => hasCaughtUp(node, before, view)))
    return checkHealth(input) ?? { text: `Waiting for ${formatNodes(returned)} to catch up.` };
  // The old leader, which has voted for itself, is the best example.
  const examples = [...cutOff.filter(({ id, status }) => status?.raft.vote === id), ...cutOff];
  const overwritten = examples.flatMap((node) => describeOverwritten(node, findNode(view, node.id)) ?? []);
  return {
    pages: [
      `${formatNodes(returned)} caught up with the majority, led by n${leader.raft.id} in term ${leader.raft.term}. Each AppendEntries names the index and ` +
        'term of the entry before the new ones, and a follower refuses it unless its log has that entry. After this consistency ' +
        'check fails, the leader goes back until the logs agree, and sends its entries from there (§5.3).',
      overwritten.length > 0
        ? `${overwritten[0]} What it deleted was never committed, so no client was told of a success; a client may ` +
          'have sent its write again. A leader never overwrites its own log, and a committed entry is never overwritten (Figure 3).'
        : "A follower deletes entries that conflict with the leader's: same index, different term. The logs show no such entry this " +
          'time. There is one when a leader takes a write after it was cut off, which is likely under load or with --slow.',
    ],
  };
}

/** Says which entries of a node have another term now; undefined if the two logs show no conflict. */
function describeOverwritten(old: NodeView, now: NodeView | undefined): string | undefined {
  if (old.status === undefined || now?.status === undefined) return undefined;
  const { commit, last } = old.status.raft;
  for (let index = Math.max(commit + 1, now.status.raft.first); index <= last.index; index++) {
    const [oldTerm, term] = [findTerm(old.status, index), findTerm(now.status, index)];
    if (oldTerm === undefined || term === undefined || oldTerm === term) continue;
    return (
      `At index ${index}, n${old.id} had an entry of term ${oldTerm}, and the leader one of term ${term}. ` +
      `So n${old.id} deleted its ${formatEntries(index, last.index)}, and took the leader's.`
    );
  }
  return undefined;
}

function askToCrashMajority({ view }: TourInput): Prompt {
  const { id } = at(listFollowers(view), 0);
  return askToCrash(`${countRunning(view)} Crash nodes until no majority is left.`, id);
}

function watchOutage(_: Memory, input: TourInput): Progress {
  const { view } = input;
  if (hasMajority(view)) return undefined;
  const fault = checkFaults(input, ANY_CRASH);
  if (fault !== undefined) return fault;
  if (view.leader !== 0)
    return { text: `Waiting for n${view.leader} to notice that it has lost its majority.` };
  return {
    pages: [
      `${countRunning(view)} Without a majority no leader can be elected and no entry committed, so writes wait or fail: the cluster ` +
        `is unavailable. But it gives no wrong answer, and the committed entries, at least up to index ${findCommitIndex(view)}, are on the ` +
        'disks of a majority. Raft gives up availability, never safety (§2).',
    ],
  };
}

function askToRestartMajority({ view }: TourInput): Prompt {
  const id = listCrashed(view)[0]?.id;
  const upCount = listVoters(view).length - listCrashed(view).length;
  if (id === undefined || upCount >= view.quorum) return { text: 'Waiting for the restarted nodes to run.' };
  return askToRestart(`${countRunning(view)} Restart nodes until a majority runs.`, id);
}

function watchRecovery({ before }: Memory, input: TourInput): Progress {
  const { view } = input;
  if (hasMajority(before) || !hasMajority(view)) return undefined;
  const index = findCommitIndex(before);
  const leader = findLeader(view)?.raft;
  if (leader === undefined || leader.commit < index)
    return (
      checkFaults(input, ANY_CRASH) ?? { text: 'A majority runs again. Waiting for it to elect a leader.' }
    );
  return {
    pages: [
      `A majority ran again, and n${leader.id} led it in term ${leader.term}. Everything up to index ${index} was committed before, and ` +
        `its commitIndex has reached ${leader.commit}. A committed entry is in the log of every leader of a later term: this is the ` +
        'Leader Completeness property (Figure 3, §5.4).',
      'That was Raft: leader election, log replication and safety. Try next: restart the other nodes; read your key with "get x"; ' +
        'freeze the leader, and thaw it after the election; isolate a follower, and see that pre-vote keeps its term from rising. ' +
        'With "oxide-kv demo --slow" you can follow each phase of an election.',
    ],
  };
}

function hasMajority(view: ShownView): boolean {
  return listRunningVoters(view).length >= view.quorum;
}

function isInMinority(view: ShownView, node: NodeView): boolean {
  return view.links.length > 0 && node.state === 'running' && listSide(view, node).length < view.quorum;
}

/** Whether a node follows the leader, has an entry of its term, and has committed all that was committed `before`. */
function hasCaughtUp(node: NodeView, before: ShownView, view: ShownView): boolean {
  const raft = node.status?.raft;
  if (raft === undefined || !isFollowing(view, node)) return false;
  return raft.last.term === raft.term && raft.commit >= findCommitIndex(before);
}

function listCrashed(view: ShownView): readonly NodeView[] {
  return listVoters(view).filter(({ state }) => state === 'crashed');
}

function listFollowers(view: ShownView): readonly NodeView[] {
  return listRunningVoters(view).filter(({ id }) => id !== view.leader);
}

/** The highest commitIndex that any node has reported. */
function findCommitIndex(view: ShownView): number {
  return Math.max(0, ...view.nodes.map(({ status }) => status?.raft.commit ?? 0));
}

function countRunning(view: ShownView): string {
  return `Running nodes: ${listRunningVoters(view).length} of ${listVoters(view).length}; a majority is ${view.quorum}.`;
}

function formatEntries(first: number, last: number): string {
  return first === last ? `entry ${first}` : `entries ${first} to ${last}`;
}
