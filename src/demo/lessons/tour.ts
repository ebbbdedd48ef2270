/**
 * Defines the landing page and the guided tour. A test plays each page, and checks the page's texts against the servers' state.
 */
import { createQuestion, type LessonSetup } from './lesson.ts';

/** The fields of a page that has no goals, and only shows a state. */
export const NO_TASK = { goals: [], hints: [], explanation: '', solution: [] } as const;
/** The cluster that all pages use. n1 has the shortest election timeout, and n2 the second shortest. */
const CLUSTER = { ...NO_TASK, nodes: 5, seed: 27, timeoutOrder: [1, 2], extensions: [] } as const;
const N1_LEADS = ['run until leader n1', 'run until equal'];
const X_IS_APPLIED = [...N1_LEADS, 'set x 1 via n1', 'run until ok', 'run until equal'];
const X_AND_Y_ARE_APPLIED = [...X_IS_APPLIED, 'set y 2 via n1', 'run until ok', 'run until equal'];
const X_IS_SENT = [...N1_LEADS, 'slow n1>n4 80ms', 'slow n1>n5 80ms', 'set x 1 via n1', 'run until copies 1'];
const N5_IS_BEHIND = [...N1_LEADS, 'cut n1>n5', 'set x 1 via n1', 'run until ok', 'set y 2 via n1'];
const N1_IS_REPLACED = ['run until leader n2', 'run until committed 3'];

const PAGES: readonly Omit<LessonSetup, 'name'>[] = [
  {
    ...CLUSTER,
    title: 'Five servers, one store',
    prelude: [],
    text: 'These five **servers** act as one key-value store. Each has its own copy of the data, and they communicate only by messages.\n\nRaft makes all servers execute the same commands in the same order, even if some crash and messages are lost or late. So their copies stay equal (§2).',
  },
  {
    ...CLUSTER,
    title: 'The election timeout',
    prelude: [],
    text: 'One server, the **leader**, decides the order of the commands. All servers start as **followers**, which only respond.\n\nA follower that hears from no leader for its **election timeout** starts an election. Each timeout is random; the arc shows what is left of it.',
    question: createQuestion('Which server starts an election?', 'n1 (right)', 'n3', 'All five at once'),
    goals: ['candidate'],
    explanation:
      'The timeout of n1 elapsed first. n1 became a **candidate**, began term 1 and voted for itself.\n\nRaft divides time into **terms**, which are numbered consecutively. Each begins with an election (§5.1).',
    solution: ['run until candidate'],
  },
  {
    ...CLUSTER,
    title: 'RequestVote',
    stopEvents: ['granted vote'],
    prelude: ['run until candidate'],
    text: 'The candidate n1 sends a **RequestVote** to every other server. A server votes for at most one candidate per term, first come, first served. So far n1 has only its own vote.\n\n**Click any message** in the picture to see what it carries, and what its receiver will check.',
    question: createQuestion('How many votes does n1 need, including its own?', 'Two', 'Three (right)', 'All five'),
    goals: ['leader n1'],
    explanation:
      'Three of five are a **majority**: more than half of all servers, whether or not they are running. n1 is now the leader of term 1. It need not wait for the other two, which might have crashed (§5.2).',
    solution: ['run until leader n1'],
  },
  {
    ...CLUSTER,
    title: 'Two candidates',
    stopEvents: ['refused vote'],
    prelude: ['run until candidate', 'timeout n2', 'run until two candidates in one term'],
    text: 'In this run, the timeout of n2 elapsed before the RequestVote of n1 arrived. Now n1 and n2 are both candidates in term 1, and compete for the other three votes.',
    question: createQuestion('Can both become leader of term 1?', 'Yes', 'No (right)'),
    goals: ['leader', 'equal'],
    explanation:
      'Any two majorities share a server, and that server votes only once per term. So a term has at most one leader: this is **Election Safety**.\n\nThe loser became a follower when it heard from the winner (§5.2).',
    solution: ['run until leader', 'run until equal'],
  },
  {
    ...CLUSTER,
    title: 'An idle cluster',
    stopEvents: ['heartbeat'],
    prelude: ['run until leader n1', 'run until committed 1', 'run 20ms'],
    text: 'n1 leads, and no client has anything to write. The election timers of the followers keep running.\n\nFor now, ignore what messages say about commits and indexes. The next three pages explain it.',
    question: createQuestion(
      'What prevents another election?',
      'A leader is elected for a fixed time',
      'The leader keeps sending messages (right)',
    ),
    goals: ['equal'],
    explanation:
      'The leader sends **heartbeats**, and each restarts the election timer of a follower (§5.2).\n\nIn the paper, a heartbeat is an empty AppendEntries, the message that carries commands to the followers. Our servers send a shorter one, which omits two of its fields (`prevLogIndex` and `prevLogTerm`).',
    solution: ['run until equal'],
  },
  {
    ...CLUSTER,
    title: 'Log entries',
    prelude: N1_LEADS,
    text: 'Each server keeps a **log** of **entries**. An entry has an **index**, its position, and holds a command and the term in which a leader created it.\n\nIndex 1 is a **no-op**, an empty entry with which our leaders begin their term; Figure 2 omits it, and §8 adds it.\n\nNow you are a client: write `x=1`.',
    goals: ['copies 1'],
    explanation:
      'n1 appended `x=1` to its log, at index 2 with term 1. It sends the entry to each follower in an **AppendEntries** message. Entries only ever flow from the leader to the followers (§5.3).',
    solution: ['set x 1 via n1', 'run until copies 1'],
  },
  {
    ...CLUSTER,
    title: 'Committing an entry',
    stopEvents: ['commit'],
    prelude: X_IS_SENT,
    text: 'Only n1 has `x=1`, so the entry could still be lost: it is not **committed** yet. The client waits for its response. The AppendEntries are on their way, and those to n4 and n5 are slow.',
    question: createQuestion(
      'When may n1 report success?',
      'At once, with its own copy',
      'When it knows of three copies (right)',
      'When it knows of five copies',
    ),
    goals: ['ok'],
    explanation:
      'An entry is **committed** once the leader that created it has replicated it on a majority, here n1, n2 and n3. That also commits all entries before it.\n\nA committed entry is never lost, and a slow minority delays nothing (§5.3).',
    solution: ['run until ok'],
  },
  {
    ...CLUSTER,
    title: 'Applying an entry',
    stopEvents: ['commit'],
    prelude: [...X_IS_SENT, 'run until ok'],
    text: 'A server **applies** an entry by executing its command in its **state machine**, here its copy of the data. That cannot be undone.\n\nn1 has applied `x=1`: its `commitIndex`, the highest index that it knows to be committed, is 2. n2 stores the entry too.',
    question: createQuestion(
      'What does n2 need before it applies `x=1`?',
      'A message from n1 (right)',
      'A message from a majority',
      'A read from a client',
    ),
    goals: ['x = 1 on n2'],
    explanation:
      'n2 did not know that the entry was committed. The leader includes its `commitIndex` in every AppendEntries and heartbeat. Only when that arrived did n2 apply `x=1`, and raise its `lastApplied` to 2 (§5.3).',
    solution: ['run until x = 1 on n2'],
  },
  {
    ...CLUSTER,
    title: 'When the leader crashes',
    prelude: X_IS_APPLIED,
    text: 'Next, n1 crashes. It loses its memory, but keeps what Raft requires on stable storage: its current term, its vote and its log.',
    question: createQuestion(
      'How do the followers find out?',
      'n1 reports it',
      'Their timers elapse (right)',
      'A client reports it',
    ),
    goals: ['leader n2'],
    explanation:
      'No heartbeat restarted the election timers. The timeout of n2 elapsed first, and n2 won the election for term 2.\n\nFive servers keep working with any two of them down, because three are still a majority.',
    solution: ['crash n1', 'run until leader n2'],
  },
  {
    ...CLUSTER,
    title: 'Who can be elected',
    stopEvents: ['refused vote'],
    prelude: [
      ...N1_LEADS,
      'partition n1 n2 n3 | n4 n5',
      'set x 1 via n1',
      'run until ok',
      'run 100ms',
      'crash n1',
      'heal',
    ],
    text: '`x=1` is committed, but only n1, n2 and n3 store it: n4 and n5 were unreachable. Then n1 crashed. Next, the election timeout of n5 elapses first.',
    question: createQuestion('Will n5 win this election?', 'Yes', 'No (right)'),
    goals: ['leader n2'],
    explanation:
      'n2 and n3 refused, because their logs are more **up-to-date**: a later last term wins, and on a tie, the longer log.\n\nEvery majority includes a server that refuses a candidate without the committed `x=1`. n2 won term 3 instead (§5.4.1).',
    solution: ['timeout n5', 'run until leader n2'],
  },
  {
    ...CLUSTER,
    title: 'Two leaders',
    stopEvents: ['step down'],
    prelude: [...X_IS_APPLIED, 'isolate n1', ...N1_IS_REPLACED],
    text: 'In this run n1 did not crash, but was isolated by the network. It still acts as the leader of term 1, while the others have elected n2 in term 2. Next, the network heals.',
    question: createQuestion('Which leader steps down?', 'n1 (right)', 'n2', 'Both'),
    goals: ['equal'],
    explanation:
      'Every message carries the term of its sender. A server rejects requests with an older term, and when it sees a newer one, it adopts that term and becomes a follower. So n1 now follows n2 in term 2 (§5.1).',
    solution: ['heal', 'run until equal'],
  },
  {
    ...CLUSTER,
    title: 'Two entries for one index',
    stopEvents: ['overwrite'],
    prelude: [...X_IS_APPLIED, 'isolate n1', 'set y 2 via n1', ...N1_IS_REPLACED],
    text: 'This is the same run, but a client sent `y=2` to n1 while it was isolated. n1 has it at index 3, uncommitted. At that index, the new leader n2 has its no-op of term 2. Next, the network heals.',
    question: createQuestion(
      'What becomes of `y=2`?',
      'It is replicated',
      'It moves to index 4',
      'It is overwritten (right)',
    ),
    goals: ['equal'],
    explanation:
      'Two entries **conflict** if they have the same index and different terms. The follower deletes its own, with all that follow it: the log of the leader **overwrites** them (§5.3).\n\n`y=2` was never committed, so no server applied it, and no client was told that it succeeded.',
    solution: ['heal', 'run until equal'],
  },
  {
    ...CLUSTER,
    title: 'A follower that is behind',
    stopEvents: ['rejected AppendEntries', 'rejection reply'],
    prelude: [...N5_IS_BEHIND, 'run until n2 committed 3', 'timeout n2', 'run until leader n2', 'heal'],
    text: 'n5 has missed two entries. The new leader n2 does not know that: its `nextIndex` for n5, the next entry to send, is 4.\n\nSo n2 sends only its no-op. Each AppendEntries also names the entry before the new ones, by `prevLogIndex` and `prevLogTerm`.',
    question: createQuestion(
      'What does n5 do with this entry?',
      'Stores it at index 4',
      'Buffers it for later',
      'Rejects it (right)',
    ),
    goals: ['n5 rejected AppendEntries', 'equal'],
    explanation:
      'A follower rejects AppendEntries unless it has an entry at `prevLogIndex` with the term `prevLogTerm`. This is the **consistency check**.\n\nn2 lowered `nextIndex` and retried from index 2, where the check passed. The paper goes back one entry per rejection; our leader skips several (§5.3).',
    solution: ['run until equal'],
  },
  {
    ...CLUSTER,
    title: 'The safety properties',
    prelude: X_AND_Y_ARE_APPLIED,
    text: 'With a few more rules, Raft guarantees the five **safety properties** of Figure 3. The first four ensure the fifth: no two servers ever apply different entries at the same index.\n\nThis page checks all five after every step. In the levels you put them to the test, and see what fails when a rule is switched off.',
  },
];

/** The guided tour, which introduces the terms of the paper. */
export const TOUR: readonly LessonSetup[] = PAGES.map((page, i) => ({ name: `tour-${i + 1}`, ...page }));

/** The first thing that a visitor sees is this running cluster, with an invitation to crash its leader. */
export const LANDING_PAGE: LessonSetup = {
  ...CLUSTER,
  name: 'opening',
  title: 'Five servers, one log',
  timeoutOrder: [3, 2],
  // The prelude changes the leader, so that the logs contain entries from two terms.
  prelude: [
    'run until leader n3',
    'set x 3 via n3',
    'run until ok',
    'run until equal',
    'timeout n1',
    'run until leader n1',
    'load on',
    'run 100ms',
  ],
  isRunning: true,
  text: 'The **leader** appends each write to its log and sends it to the **followers**. When a majority has stored an entry of the current term, the leader **commits** it.\n\nThis cluster is live. Crash the leader and see what happens.',
};
