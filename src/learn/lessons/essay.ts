/**
 * The essay on the front page. A test checks its texts against the state of the servers. The reader sees the next
 * section while a question is open, so the beginning of a section must not give the previous answer away.
 */
import { at } from '../../lib/assert.ts';
import type { Message } from '../../sim/trace/trace.ts';
import { createQuestion, type LessonSetup } from './lesson.ts';

type RingPart = 'ring' | 'timers';
type LogPart =
  | 'logs'
  | 'commitment'
  | 'commitIndex'
  | 'stateMachine'
  | 'nextIndex'
  | 'history'
  | 'configurations'
  | 'partition';

/**
 * What the lecture puts on the wall for a section, besides its question and the captions of its steps. Each text is one
 * slide, and must make sense to somebody who has just looked up.
 */
export interface SlideTexts {
  /** Introduces the first picture and its new terms, in at most three lines. Omit it if the premise says it all. */
  readonly situation?: string;
  /** One line above the question. With the picture, it holds all that the answer depends on. Every question has one. */
  readonly premise?: string;
  /** The whole rule that the run has shown, in at most three lines. */
  readonly rule: string;
}

/** The second run of a figure. The first one shows what fails while a rule is off, and this one has the rule on. */
interface Rerun extends Partial<Pick<LessonSetup, 'prelude' | 'extensions' | 'leaseReads'>> {
  /** The few words with which the picture marks the rule as off or on. */
  readonly ruleName: string;
  /** The first lines of the first run's script, if the rule makes no difference to them. They are not shown again. */
  readonly skipped?: readonly string[];
  readonly script: readonly string[];
}

/** A section has one idea, one figure and one action. Its name is its address, and names its topic. */
export interface Section extends LessonSetup {
  /** The picture (`ring` or `logs`), and those of its parts and RPCs that the text has introduced. */
  readonly shows: readonly (RingPart | LogPart | 'terms' | Message['rpc'])[];
  /** The line under the picture before the script has been played. */
  readonly caption: string;
  /** The label of the button that plays the script, if there is no question. */
  readonly action?: string;
  /** Whether the reader can crash and restart servers in the figure itself. Other figures link to free play. */
  readonly hasSwitches?: true;
  /**
   * The script lines that the figure plays. `line => caption` ends a step, whose motion is all lines since the previous
   * caption. A caption appears before that motion, announces all that moves, and must still be true afterwards.
   */
  readonly script: readonly string[];
  /** The step whose picture the lecture shows with the answer, if the run goes on to something else. Default: the last. */
  readonly answerStepIndex?: number;
  readonly rerun?: Rerun | undefined;
  readonly slides: SlideTexts;
}

/** The fields of a lesson that has no goals, and only shows a state. */
export const NO_TASK = { goals: [], hints: [], explanation: '', solution: [] } as const;
/**
 * The essay runs the algorithm of Figure 2, without extensions and without no-op entries. By default, n1 times out
 * first.
 */
export const DEFAULTS: Pick<
  LessonSetup,
  keyof typeof NO_TASK | 'nodes' | 'seed' | 'timeoutOrder' | 'extensions' | 'omitsNoop'
> = { ...NO_TASK, nodes: 5, seed: 27, timeoutOrder: [1, 2], extensions: [], omitsNoop: true };

export const ELECTED: readonly string[] = ['run until leader n1', 'run 20ms'];
export const WRITTEN: readonly string[] = [...ELECTED, 'set x 1 via n1', 'run until ok', 'run until equal'];
const FIGURE_8_A = [
  'run until leader n5',
  'set y 5 via n5',
  'run 100ms',
  'clock n2 slow',
  'clock n3 slow',
  'clock n4 slow',
  'timeout n1',
  ...ELECTED,
  'partition n1 n2 | n3 n4 n5',
  'set x 7 via n1',
  'run 20ms',
];
const FIGURE_8_A_TO_C = [
  'crash n1',
  'run 1ms => n1 crashes before `x=7` gets any further.',
  'run until leader n5 => n5 times out. It cannot reach n2, but wins term 3 with the votes of n3, n4 and itself.',
  'isolate n5',
  'set x 9 via n5',
  'run until n5 has entry 2 of term 3 => **(b)** n5 loses its links, and appends a client’s `x=9` at index 2.',
  'crash n5',
  'heal',
  'cut n1>n4',
  'restart n1',
  'run 60ms => n5 crashes before `x=9` reaches anybody. n1 restarts, with its `commitIndex` at 0.',
  'run until candidate n1',
  'run 20ms => n1 times out, but cannot win term 3: n3 has already voted, and n4 is out of reach.',
  'run until leader n1 => n1 times out again, and wins term 4 with the votes of n2, n3 and itself.',
  'run until 3 copies of entry 2 of term 2',
  'run 20ms => **(c)** n1 copies `x=7` to n3. That makes a majority.',
];
const FIGURE_8_C = [...FIGURE_8_A, ...FIGURE_8_A_TO_C.map((line) => line.replace(/ => .*/, ''))];

/** A section that may leave out the fields of `DEFAULTS`. */
export type SectionContent = Omit<Section, keyof typeof DEFAULTS> & Partial<Section>;

const CONTENTS: readonly SectionContent[] = [
  {
    name: 'one-server',
    title: 'Why servers must agree',
    text: '**Raft** makes several servers act as one reliable store. To see why, begin with one. It records each write in a **log**, and then executes it on its data, the **state machine**.',
    shows: ['logs', 'stateMachine'],
    nodes: 1,
    timeoutOrder: [],
    prelude: ELECTED,
    caption: 'One key-value server, simulated in your browser.',
    action: 'Write x=1, then crash the server',
    script: [
      'set x 1 via n1',
      'run until ok => A client writes `x=1`. n1 logs it, executes it, and answers.',
      'crash n1',
      'run 1ms => n1 crashes. Its log is still on its disk, but nobody can read or write.',
    ],
    explanation:
      'With one server, one crash stops the whole service, and one broken disk loses the data. So we need copies on several servers. The hard part is to keep them equal.',
    slides: {
      situation:
        'A store on one server. It records each write in its **log**, the numbered cells, and then executes it on its data, the **state machine**.',
      rule: 'With one server, one crash stops the service, and one broken disk loses the data. So we need **copies on several servers**.',
    },
  },
  {
    name: 'copies-disagree',
    title: 'Copies without agreement',
    text: 'Here is a naive design, which is not Raft: a **leader** takes the writes, and answers without waiting for the other copies. The network has cut n1 off. The others take it for dead, and n2 has taken over.',
    shows: ['logs', 'stateMachine', 'partition'],
    nodes: 3,
    mutantName: 'commits-without-majority',
    prelude: [...ELECTED, 'isolate n1', 'run until leader n2', 'run 20ms'],
    caption: 'No message crosses the red line. n1 does not know that it has been replaced.',
    question: createQuestion(
      'n1 gets `x=1`, then n2 gets `x=2`. What will a read return?',
      'Always 1',
      'Always 2',
      '1 or 2 (right)',
    ),
    script: [
      'set x 1 via n1',
      'run until ok => Not Raft: a client writes `x=1` to n1, which executes it and answers.',
      'set x 2 via n2',
      'run until ok',
      'run 60ms => Another writes `x=2` to n2. That reaches n3, but not n1.',
    ],
    explanation:
      'Both clients were told “ok”, and now the value of `x` depends on whom you ask. No server can tell a crashed neighbour from a cut link, so copies alone are not enough: the servers must agree on each write before they execute it.',
    slides: {
      situation:
        'A naive design, not Raft: a **leader** takes the writes, and answers without waiting for the other copies. The network is cut at the red line, so n2 has taken over.',
      premise: 'Not Raft: n1 is cut off, and each leader executes a write at once.',
      rule: '**The copies disagree**, although both clients were told “ok”. A cut link looks just like a crash, so servers must agree on each write before they execute it.',
    },
  },
  {
    name: 'one-log',
    title: 'One log for all',
    text: 'Now the servers run Raft, and all links work. The same two writes arrive. This time a server executes a write only when its place in the log has been agreed.',
    shows: ['logs', 'stateMachine'],
    nodes: 3,
    prelude: ELECTED,
    caption: 'Three servers, each with a log and a state machine.',
    action: 'Write x=1 and x=2',
    script: [
      'set x 1 via n1',
      'run until ok => `x=1` gets index 1. The leader waits for a copy, and then executes it and answers.',
      'set x 2 via n1',
      'run until ok',
      'run 60ms => `x=2` gets index 2 in every log. On the leader’s word, all execute both, in order.',
    ],
    explanation:
      'On deterministic machines, equal logs give equal states: this is a **replicated state machine** (§2). **Consensus** is the problem of agreeing on that one log, although servers crash and links fail. Raft solves it, and the next sections show how.',
    slides: {
      situation:
        'The same two writes, with Raft and working links. A server executes a write only when its place in the log is agreed, so a leader that is cut off would have to wait.',
      rule: 'On deterministic machines, equal logs give equal states: a **replicated state machine** (§2). **Consensus** is agreeing on that one log, although servers crash and links fail.',
    },
  },
  {
    name: 'five-servers',
    title: 'Five servers, one leader',
    text: 'In Raft, one **leader** puts the writes in order. That works while a majority of the servers can talk, and stops otherwise. Raft assumes that servers keep their disks and do not lie. What if the crowned leader dies?',
    shows: ['ring'],
    prelude: ELECTED,
    caption: 'Five servers and their links. Each has a log, which is not drawn here.',
    action: 'Crash the leader',
    hasSwitches: true,
    script: [
      'crash n1 => n1 crashes, and leaves the others without a leader.',
      'run until leader n2 => The other four elect n2 as their new leader.',
    ],
    explanation:
      'The other four chose a new leader to put the writes in order, with nothing but messages that can be late or lost. This page builds up the rules of Raft, one at a time.',
    slides: {
      situation:
        'Five servers keep the same data. The one with the crown is the **leader**: it puts the writes in order. What if it dies?',
      rule: '**Raft** keeps working while a majority of the servers can talk, and stops otherwise. Messages may be late or lost, but servers keep their disks and do not lie.',
    },
  },
  {
    name: 'election-timeout',
    title: 'The election timeout',
    text: 'At first, every server is a **follower**, which only responds. If it hears from no leader, and grants no vote, for its **election timeout**, it starts an election. Each election begins a new, numbered **term**.',
    shows: ['ring', 'terms', 'timers'],
    prelude: [],
    caption: 'Each arc is what is left of a randomized timeout.',
    question: createQuestion('Which server starts an election?', 'n1 (right)', 'n3', 'All five at once'),
    script: ['run until candidate => The arcs run down. n1 times out first, and begins term 1.'],
    explanation:
      'The shortest timeout elapsed first. n1 became a **candidate**: it raised its term and voted for itself. Because the timeouts are randomized, one server usually has a head start (§5.2).',
    slides: {
      situation:
        'Every server starts as a **follower**. If it hears from no leader, and grants no vote, for its **election timeout**, it starts an election in a new, numbered **term**.',
      premise: 'Each arc is the time that is left of a server’s election timeout.',
      rule: 'A follower whose election timeout elapses becomes a **candidate**: it raises its term and votes for itself. Timeouts are randomized, so one server usually has a head start (§5.2).',
    },
  },
  {
    name: 'request-vote',
    title: 'Asking for votes',
    text: 'In this run, n5 timed out first. It is a **candidate** for term 1: it votes for itself, and sends a **RequestVote** to all others. A server votes for at most one candidate per term, first come, first served.',
    shows: ['ring', 'terms', 'timers', 'RequestVote'],
    timeoutOrder: [5],
    prelude: ['run until candidate', 'run 0.5ms'],
    caption: 'Four requests are on their way. Colour always means the term: blue is term 1.',
    question: createQuestion('How many votes does n5 need in all?', 'Two', 'Three (right)', 'All five'),
    script: [
      'run until n4 voted for n5 => The requests arrive. The others adopt term 1, and grant their votes.',
      'run until leader n5 => n5 has its own vote. Two more arrive, and make it the leader.',
    ],
    explanation:
      'Three of five are a **majority**: more than half of all servers, whether or not they are running. n5 need not wait for the other two, which might have crashed (§5.2).',
    slides: {
      situation:
        'In this run, n5 timed out first, and sends a **RequestVote** to all others. A server votes for at most one candidate per term, first come, first served. Colour means the term.',
      premise: 'n5 is a candidate in a cluster of five, and has voted for itself.',
      rule: 'A candidate wins with the votes of a **majority**: more than half of all servers, whether or not they are running. It does not wait for the rest (§5.2).',
    },
  },
  {
    name: 'two-candidates',
    title: 'Two candidates',
    text: 'Randomness can be unlucky. Here n2 timed out just before the RequestVote of n1 reached it. Both are candidates in term 1, and they compete for the remaining votes.',
    shows: ['ring', 'terms', 'timers', 'RequestVote', 'heartbeat'],
    seed: 32,
    prelude: ['run until candidate', 'timeout n2', 'run until two candidates in one term', 'run 1ms'],
    caption: 'Each candidate has its own vote so far, and has asked all others.',
    question: createQuestion('Can both become leader of term 1?', 'Yes', 'No (right)'),
    script: [
      'run 4ms => n4 and n5 vote for n1, and n3 for n2. All other requests are refused.',
      'run until leader n1 => The replies leave n2 with two votes, and n1 with three. n1 wins, and tells the others.',
      'run 10ms => The **heartbeat** messages of n1 arrive. All reply, and n2 becomes a follower.',
    ],
    explanation:
      'Any two majorities share a server, and that server votes only once per term. So a term has at most one leader. A candidate that hears from the leader of its term becomes a follower again (§5.2).',
    slides: {
      premise: 'n1 and n2 timed out together. Both are candidates, and ask all others.',
      rule: 'Any two majorities share a server, which votes only once per term. So **a term has at most one leader**. A candidate that hears from that leader becomes a follower (§5.2).',
    },
  },
  {
    name: 'split-vote',
    title: 'One voter fewer',
    text: 'In this run, n5 is down. Again n1 and n2 have timed out almost together, and are candidates in term 1. The RequestVote of n1 will be the first to reach n4, and that of n2 the first to reach n3.',
    shows: ['ring', 'terms', 'timers', 'RequestVote'],
    // No timeout is arranged here: this seed makes two of them collide by chance.
    seed: 227,
    timeoutOrder: [],
    prelude: ['crash n5', 'run until two candidates in one term', 'run 1ms'],
    caption: 'Four servers are running, and two of them ask for votes.',
    question: createQuestion('Who wins term 1?', 'n1', 'n2', 'Nobody (right)'),
    answerStepIndex: 1,
    script: [
      'run 4ms => n4 votes for n1, and n3 for n2. All other requests are refused, or reach nobody.',
      'run 5ms => The replies arrive. Each candidate gets two votes, but needs three. Nobody wins.',
      'run until candidate n3 => The timeouts are randomized. This time n3 alone times out, and asks for votes in term 2.',
      'run 5ms => The other three adopt term 2, and grant their votes.',
      'run until leader n3 => The votes arrive, and make n3 the leader of term 2.',
    ],
    explanation:
      'This is a **split vote**: term 1 ends without a leader. The next timeout begins a new term, with new votes. Each server picks its timeout at random every time, so the same tie is unlikely to repeat (§5.2).',
    slides: {
      premise: 'n5 is down. n4 will hear candidate n1 first, and n3 will hear candidate n2 first.',
      rule: 'After a **split vote**, a term ends without a leader, and the next timeout begins a new one. Each timeout is picked at random again, so the tie is unlikely to repeat (§5.2).',
    },
  },
  {
    name: 'heartbeats',
    title: 'A quiet day',
    text: 'n1 leads, and no client has anything to write. But the election timers of the followers never stop. If one of them runs out, that follower starts an election.',
    shows: ['ring', 'terms', 'timers', 'heartbeat'],
    prelude: ELECTED,
    caption: 'Each follower has an arc: the time until its election timeout.',
    question: createQuestion('What prevents another election?', 'A fixed time in office', 'More messages (right)'),
    answerStepIndex: 0,
    script: [
      'run 31ms => The arcs run down a little. Then n1 sends a heartbeat to every follower.',
      'run 10ms => Each heartbeat restarts the timer of a follower, which replies.',
      'run 50ms => Soon the next round does the same. So no arc ever runs out.',
    ],
    explanation:
      'The leader sends **heartbeats** at intervals much shorter than the election timeout, and each restarts the timer of a follower. A term has no fixed length: it lasts until somebody times out (§5.2).',
    slides: {
      premise: 'n1 leads, and no client writes. The timers of the followers keep running.',
      rule: 'The leader sends **heartbeats** at intervals much shorter than the election timeout. Each restarts a follower’s timer. A term lasts until somebody times out (§5.2).',
    },
  },
  {
    name: 'leader-crash',
    title: 'When the leader crashes',
    text: 'Now you can explain how a crashed leader is replaced. n1 is about to stop. It will lose its memory, and keep only what it has written to disk, such as its term and its vote.',
    shows: ['ring', 'terms', 'timers', 'heartbeat', 'RequestVote'],
    prelude: ELECTED,
    caption: 'n1 leads term 1.',
    question: createQuestion('How is the crash of n1 noticed?', 'From n1', 'By timeout (right)', 'From a client'),
    script: [
      'crash n1 => n1 crashes, and sends no more heartbeats.',
      'run until candidate => The arcs run down. n2 times out first, and asks for votes in term 2.',
      'run until n4 voted for n2 => n3, n4 and n5 adopt term 2, and grant their votes. n1 stays silent.',
      'run until leader n2',
      'run 10ms => The votes make n2 the leader. It sends heartbeats, and its followers reply.',
    ],
    explanation:
      'They never know for sure: a crashed leader and an unreachable one are equally silent. A timer runs out, and a new term begins. Five servers keep working with any two down, because three are still a majority (§5.2).',
    slides: {
      premise: 'n1, the leader of term 1, is about to crash.',
      rule: 'A crashed leader and an unreachable one are equally silent: followers only notice a **timeout**. Five servers keep working with any two down, since three are a majority (§5.2).',
    },
  },
  {
    name: 'replicated-log',
    title: 'The log',
    text: 'A leader exists to put writes in order. Every server keeps a **log** on disk, drawn here as a row. Each **entry** has an **index**, its position, and holds a command and the term in which a leader received it. You are the client.',
    shows: ['logs', 'terms'],
    prelude: ELECTED,
    caption: 'The same five servers. Their logs are still empty.',
    action: 'Write x=1',
    script: [
      'set x 1 via n1',
      'run until copies 1 => The client sends `x=1`, and n1 appends it at index 1. The bold number is its term.',
      'run until copies 5 => AppendEntries carries the entry to each follower, which stores it and replies.',
      'run 10ms => The replies reach n1, and n1 answers the client.',
    ],
    explanation:
      'The leader appends the command to its own log, and sends it to each follower in an **AppendEntries** message. Entries flow only from the leader to the followers (§5.3). A heartbeat is simply an AppendEntries without entries.',
    slides: {
      situation:
        'Every server keeps a **log** on disk, drawn as a row. Each **entry** has an **index**, and holds a command and the term in which a leader received it.',
      rule: 'The leader appends a command to its log, and sends it to each follower in an **AppendEntries**. Entries flow only from the leader. A heartbeat is an AppendEntries without entries (§5.3).',
    },
  },
  {
    name: 'committing',
    title: 'Committing an entry',
    text: 'A client has sent `y=2`. Only n1 has the entry, so a crash could still lose it. n1 answers the client when that can no longer happen: when the entry is **committed**. The links to n4 and n5 are slow.',
    shows: ['logs', 'terms', 'commitment'],
    prelude: [...WRITTEN, 'slow n1>n4 80ms', 'slow n1>n5 80ms', 'set y 2 via n1', 'run until copies 1'],
    caption: 'An entry is dashed until its server knows that it is committed. Then it is filled.',
    question: createQuestion('How many copies are needed in all?', 'One', 'Three (right)', 'All five'),
    script: [
      'run until copies 3 => n2 and n3 store `y=2`, and reply. The copies for n4 and n5 are still on their way.',
      'run until ok => With two replies, n1 knows of three copies. It commits `y=2`, and answers the client.',
    ],
    explanation:
      'An entry is committed once the leader that created it has replicated it on a majority **in that same term**. That commits all entries before it too. A slow minority delays nothing, and n1 keeps trying until n4 and n5 have the entry too (§5.3).',
    slides: {
      situation:
        'Only n1 has `y=2`, so a crash could still lose it. n1 answers once that cannot happen: when the entry is **committed**. An entry is dashed until its server knows that.',
      premise: 'n1 may answer once `y=2` would survive the loss of any two servers.',
      rule: 'An entry is **committed** once the leader that created it has replicated it on a majority, in that same term. That commits all entries before it too. A slow minority delays nothing (§5.3).',
    },
  },
  {
    name: 'applying',
    title: 'Applying an entry',
    text: 'A server **applies** an entry by executing it in its **state machine**, here its copy of the data. That cannot be undone, so it stops at its `commitIndex`, the highest index that it knows to be committed.',
    shows: ['logs', 'terms', 'commitment', 'commitIndex', 'stateMachine', 'heartbeat'],
    prelude: [...WRITTEN, 'set y 2 via n1', 'run until ok'],
    caption: 'The bar marks the `commitIndex` of a server. Only n1 has applied `y=2`.',
    question: createQuestion('Whom must n2 hear from to apply `y=2`?', 'The leader (right)', 'A majority', 'A client'),
    script: [
      'run 36.2ms => The next heartbeat of n1 carries its `commitIndex`, which is 2.',
      'run until equal => Each follower raises its own `commitIndex` to 2, and applies `y=2`.',
    ],
    explanation:
      'Only the leader counts copies. It puts its `commitIndex` in every AppendEntries, heartbeats included, so followers learn of a commit a little later. All apply the same entries in the same order, and reach the same state (§5.3).',
    slides: {
      situation:
        'A server **applies** an entry by executing it in its **state machine**. That cannot be undone, so it stops at the bar: its `commitIndex`, the highest index that it knows to be committed.',
      premise: 'n2 stores `y=2`, but does not know that it is committed.',
      rule: 'Only the leader counts copies, and every AppendEntries carries its `commitIndex`. All servers apply the same entries in the same order, and reach the same state (§5.3).',
    },
  },
  {
    name: 'stale-leader',
    title: 'Two leaders',
    text: 'Networks fail too. This time n1 did not crash, but was isolated. It still acts as the leader of term 1, while the others have elected n2 for term 2. Next, the links are repaired.',
    shows: ['ring', 'terms', 'timers', 'heartbeat', 'AppendEntries'],
    prelude: [...WRITTEN, 'isolate n1', 'run until leader n2', 'run 20ms'],
    caption: 'The red marks are cut links.',
    question: createQuestion('Which leader steps down?', 'n1 (right)', 'n2', 'Both'),
    script: [
      'heal => The links work again.',
      'run 23.2ms => n1 sends heartbeats of term 1. The others are in term 2, and reject them.',
      'run until follower n1',
      'run 3ms => The rejections carry term 2, so n1 adopts that term, and becomes a follower.',
    ],
    explanation:
      'Every message carries the term of its sender. A server rejects requests from an earlier term. When it sees a later term, it adopts that term and becomes a follower. Terms act as a logical clock (§5.1).',
    slides: {
      situation:
        'Networks fail too: the red marks are cut links. n1 is isolated, and still acts as the leader of term 1. The others have elected n2 for term 2.',
      premise: 'n1 leads term 1, and n2 leads term 2. Next, the links are repaired.',
      rule: 'Every message carries its sender’s term. A server rejects a request from an earlier term. When it sees a later term, it adopts that term and becomes a follower (§5.1).',
    },
  },
  {
    name: 'conflicting-entries',
    title: 'Two entries for one index',
    text: 'Suppose that clients kept writing while n1 was isolated. One sent `y=2` to n1, and another sent `z=3` to n2. Each leader put its entry at index 2. Again, the links are about to be repaired.',
    shows: ['logs', 'terms', 'commitment', 'commitIndex'],
    prelude: [
      ...WRITTEN,
      'isolate n1',
      'set y 2 via n1',
      'run until leader n2',
      'run 20ms',
      'set z 3 via n2',
      'run until n5 committed 2',
      'run 20ms',
    ],
    caption: 'n1 holds `y=2` of term 1, and the others hold `z=3` of term 2.',
    question: createQuestion('What becomes of `y=2`?', 'It is replicated', 'It is overwritten (right)'),
    script: [
      'heal',
      'run until follower n1 => The links work again. n2 rejects a request from term 1, so n1 steps down.',
      'run 5ms => n1 tells its client that the outcome of `y=2` is unknown.',
      'run until equal',
      'run 5ms => n2 sends its entry for index 2. n1 deletes `y=2`, and stores `z=3` instead.',
    ],
    explanation:
      'Two entries **conflict** if they have the same index and different terms. The follower deletes its own and all after it, and takes the leader’s (§5.3). `y=2` was never committed, so no server applied it, and no client was told that it succeeded.',
    slides: {
      situation:
        'Clients kept writing while n1 was isolated. One sent `y=2` to n1, and another sent `z=3` to n2. Each leader put its entry at index 2.',
      premise: 'Only n1 has `y=2`, and the others have `z=3`. Next, the links are repaired.',
      rule: 'Entries **conflict** if they have the same index and different terms. The follower deletes its own and all after it, and takes the leader’s (§5.3). `y=2` was never committed or acknowledged.',
    },
  },
  {
    name: 'consistency-check',
    title: 'A follower that is behind',
    text: 'In another run, n5 has missed `y=2`. The new leader n2 does not know that: its `nextIndex` for n5, the next entry to send there, is 3. So its AppendEntries says: “Continue after index 2, which has term 1.”',
    shows: ['logs', 'terms', 'commitment', 'commitIndex', 'nextIndex', 'AppendEntries'],
    prelude: [
      ...WRITTEN,
      'cut n1>n5',
      'cut n2>n5',
      'set y 2 via n1',
      'run until n2 committed 2',
      'timeout n2',
      'run until leader n2',
      'run 40ms',
      'heal',
      'run 10.5ms',
    ],
    caption: 'The request is on its way to n5. It names the entry at index 2, which is outlined.',
    question: createQuestion('What does n5 do with this request?', 'Accepts it', 'Buffers it', 'Rejects it (right)'),
    answerStepIndex: 0,
    script: [
      'run until n5 in term 2',
      'run 1ms => n5 has no entry at index 2, and rejects the request.',
      'run 2.7ms => On that rejection, n2 lowers `nextIndex` to 2, and tries again with `y=2`.',
      'run until n5 has entry 2 of term 1',
      'run 10ms => The logs match at index 1, so n5 stores `y=2`. Its reply raises `nextIndex` to 3.',
    ],
    explanation:
      'This is the **consistency check**: a follower accepts an AppendEntries only if it has the entry named there, with the same index and term. After a rejection, the leader lowers `nextIndex` and retries. So logs that agree on an entry agree on all earlier ones (§5.3).',
    slides: {
      situation:
        'n5 has missed `y=2`, and the new leader n2 does not know that. Its `nextIndex` for n5, the next entry to send there, is 3.',
      premise: 'n2 tells n5: “Continue after index 2, which has term 1.”',
      rule: 'The **consistency check**: a follower accepts an AppendEntries only if it has the preceding entry, with the same index and term. If not, the leader lowers `nextIndex` and retries (§5.3).',
    },
  },
  {
    name: 'election-restriction',
    title: 'Who can be elected',
    text: 'Followers copy the log of their leader, so it matters who leads. In this run, `y=2` is committed, but n4 and n5 have missed it. Now n1 has crashed, and n5 is about to time out.',
    shows: ['logs', 'terms', 'commitment', 'commitIndex', 'RequestVote'],
    prelude: [...WRITTEN, 'partition n1 n2 n3 | n4 n5', 'set y 2 via n1', 'run 100ms', 'crash n1', 'heal'],
    caption: 'n1 has lost its `commitIndex` in the crash. Four servers are running, and n5 needs three votes.',
    question: createQuestion('Will n5 win this election?', 'Yes', 'No (right)'),
    script: [
      'timeout n5',
      'run until candidate n5',
      'run 1ms => n5 times out, and asks for votes in term 2. Each voter compares the last entries.',
      'run 30ms => n4 grants its vote. n2 and n3 have longer logs, and refuse. Two votes are not enough.',
    ],
    explanation:
      'A server refuses its vote if its own log is more **up-to-date**: the term of the last entry is later, or it is the same and the log is longer. Every majority includes a server with the committed `y=2`, so no candidate without it can win (§5.4.1). n2 or n3 will win a later term.',
    slides: {
      situation:
        'Followers copy their leader’s log, so it matters who leads. `y=2` is committed, but n4 and n5 have missed it. n1 has crashed: it keeps its log, but loses its `commitIndex`.',
      premise: 'n1 is down, and all links work. n5 lacks `y=2`, and times out first.',
      rule: 'A server with a more **up-to-date** log refuses its vote: its last entry has a later term, or the same term and a higher index. So no winner lacks a committed entry (§5.4.1).',
    },
  },
  {
    name: 'figure-8-old-entry',
    title: 'Figure 8: an old entry',
    text: 'One rule is still missing, and the paper shows why in Figure 8, where our n1 is S1. It begins harmlessly: n1 leads term 2, and has copied `x=7` to n2. Then two leaders crash in a row. Keep your eye on index 2.',
    shows: ['logs', 'terms', 'commitment', 'commitIndex'],
    timeoutOrder: [5, 1],
    prelude: FIGURE_8_A,
    caption: '**(a)** `x=7` of term 2 is on two servers.',
    action: 'Play (a) to (c)',
    script: FIGURE_8_A_TO_C,
    explanation:
      'Three of five servers store `x=7`, and the leader knows it. Yet n1 commits nothing: all its entries are from earlier terms, and it now leads term 4. `x=7` stays dashed everywhere, and on n1 even `y=5` does, since a restart resets `commitIndex`. Is n1 too careful?',
    slides: {
      situation:
        'One rule is still missing, and Figure 8 of the paper shows why. **(a)** n1 leads term 2, and has copied `x=7` to n2. Keep your eye on index 2.',
      rule: '`x=7` is on three of five servers, and the leader knows it. Yet n1 does not commit it, because the entry is from term 2, and n1 now leads term 4. Is n1 too careful?',
    },
  },
  {
    name: 'figure-8-overwritten',
    title: 'Figure 8: one ending',
    text: 'This is (c) again. `x=7` of term 2 is on a majority, and n5 has a different entry at that index, of term 3. Next, n1 crashes once more, and n5 comes back.',
    shows: ['logs', 'terms', 'commitment', 'commitIndex', 'AppendEntries', 'RequestVote'],
    timeoutOrder: [5, 1],
    prelude: FIGURE_8_C,
    caption: '**(c)** `x=7` is on n1, n2 and n3.',
    question: createQuestion('Can `x=7` still be lost?', 'Yes (right)', 'No'),
    script: [
      'crash n1',
      'restart n5',
      'run 100ms => n1 crashes, and n5 restarts.',
      'run until candidate n5',
      'run 20ms => n5 times out, but cannot win term 4: n2 and n3 have already voted in it.',
      'run until leader n5',
      'run 2.5ms => n5 times out again, and wins term 5: its last entry has the latest term.',
      'run until 4 copies of entry 2 of term 3',
      'run 5ms => **(d)** The logs match at index 1, so n2 to n4 store `x=9`. That overwrites `x=7`.',
      'restart n1',
      'run until n1 in term 5',
      'run 1ms => n1 restarts. It rejects a request to continue after index 2, where the terms differ.',
      'run until 5 copies of entry 2 of term 3',
      'run 5ms => n5 tries again after index 1, and overwrites the last copy of `x=7`.',
    ],
    explanation:
      'The log of n5 ends in term 3, so it is more up-to-date than logs that end in term 2. Had n1 committed `x=7`, a committed entry would now be gone. Hence the last rule: a leader **never commits an entry of an earlier term by counting its copies** (§5.4.2).',
    slides: {
      premise: '**(c)** `x=7` is on a majority. Next, n1 crashes, and n5 comes back.',
      rule: 'Had n1 committed `x=7`, a committed entry would now be gone. So a leader **never commits an entry of an earlier term by counting its copies** (§5.4.2).',
    },
  },
  {
    name: 'figure-8-committed',
    title: 'Figure 8: another ending',
    text: 'Go back to (c) once more. This time n1 stays up a little longer, and you send it a write. That gives n1 an entry of its own term. The paper draws that entry on S1 already at (c).',
    shows: ['logs', 'terms', 'commitment', 'commitIndex'],
    timeoutOrder: [5, 1],
    prelude: FIGURE_8_C,
    caption: '**(c)** `x=7` is on n1, n2 and n3.',
    action: 'Write in term 4',
    script: [
      'set z 1 via n1',
      'run until copies 1 => The client sends `z=1`, and n1 appends it in term 4.',
      'run until copies 3 => n2 and n3 store `z=1`, and reply. That makes a majority.',
      'run until ok => **(e)** On their replies, n1 commits `z=1`, and `x=7` with it, and answers the client.',
    ],
    explanation:
      'A majority of logs now ends in term 4, so n5 cannot win, and everything up to `z=1` is committed (§5.4.2). Unlike the leaders on this page, a real one does not wait for a client: it begins its term with an empty **no-op** entry (§8). It reaches (e) only once that no-op is on a majority.',
    slides: {
      situation:
        'Back to **(c)**. This time n1 stays up a little longer, and a client sends it a write. That gives n1 an entry of its own term.',
      rule: 'Once an entry of the leader’s **own term** is on a majority, it is committed with all before it: n5 can no longer win (§5.4.2). So a real leader begins its term with an empty **no-op** entry (§8).',
    },
  },
];

/** The address of the essay's beginning. */
export const ESSAY_FRAGMENT: string = at(CONTENTS, 0).name;

/** The sections that have a figure, in the order of the page. */
export const SECTIONS: readonly Section[] = CONTENTS.map((content) => ({ ...DEFAULTS, ...content }));

/** All sections. The last one has no figure, but lists the safety properties and the ways to go on. */
export const ESSAY: readonly LessonSetup[] = [
  ...SECTIONS,
  {
    ...DEFAULTS,
    name: 'safety-properties',
    title: 'What Raft guarantees',
    text: 'Together, these rules keep the five **safety properties** of Figure 3 true at all times, however servers crash and messages are delayed, lost or reordered. The first four lead to the fifth, which is what clients rely on.',
    prelude: [],
  },
];
