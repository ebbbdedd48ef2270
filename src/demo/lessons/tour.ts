/** The tour, and the start of the demo. They are needed before the first frame, so this file imports little. */
import type { Lesson, Place, Position, Question } from './lesson.ts';
import { OPENING } from './opening.ts';

/** n3 leads first, and n1 as soon as n3 cannot. */
const FIVE = { nodes: 5, seed: 27, eager: [3, 1], hints: [] } as const;
const N3_LEADS = ['run until leader n3', 'run 100ms'];
const RED_IS_SAFE = [...N3_LEADS, 'write color red via n3', 'run 100ms'];
const BLUE_IS_ALONE = [...RED_IS_SAFE, 'cut n3', 'write color blue via n3', 'run until copies 1'];

/** A page without a question or a task. */
function words(text: string, before: readonly string[] = []): Position {
  return { ...FIVE, before, text, goals: [], why: '', solution: [] };
}

/** @param choices the answers, by their keys; the right one begins with `=` */
function ask(text: string, choices: Readonly<Record<string, string>>): Question {
  const all = Object.entries(choices);
  const right = all.find(([, word]) => word.startsWith('='))?.[0] ?? '';
  return { text, choices: new Map(all.map(([key, word]) => [key, word.replace(/^=/, '')])), right };
}

const PAGES: readonly Position[] = [
  words(
    'Five computers, called nodes, form a cluster: all keep the same list of writes. Any two of them may fail, and nothing is lost. How do they agree, when any message may be late or lost? Raft is the answer. Time is stopped while you read.',
  ),
  {
    ...FIVE,
    before: [],
    text: 'One node has to lead, so that all lists have the same order. None does yet: each waits for a leader, and shows how much of its time is left. A node whose time is up asks for votes.',
    question: ask('Which node will be the first to ask?', {
      1: 'n1',
      2: 'n2',
      3: '=n3',
      4: 'n4',
      5: 'n5',
    }),
    goals: ['candidate'],
    why: 'n3 had the shortest wait. It begins term 1, and asks the others for their votes. A term is a round of voting, with a number.',
    solution: ['run until candidate'],
  },
  {
    ...FIVE,
    before: ['run until candidate'],
    text: 'n3 has one vote, its own. It asks the other four, and each of them has one vote to give in this term.',
    question: ask('How many of the five votes does n3 need to lead?', {
      2: 'two',
      3: '=three',
      5: 'all five',
    }),
    goals: ['leader n3'],
    why: 'Three of five are more than half: a majority. n3 need not wait for the last two, which might be broken. It leads term 1 now. "I would" was the answer in a trial before the vote, the "pre-vote": a node that cannot win begins no term.',
    solution: ['run until leader n3'],
  },
  {
    ...FIVE,
    before: N3_LEADS,
    sketch: [
      'n1   n2   n3   n4   n5',
      '          ✓────✓────✓    three votes for n3',
      '✓────✓────✓              three votes for n1?',
    ],
    text: 'Three votes were enough for n3. Suppose that n1 had asked as well, and that n1 and n2 had voted for n1. Then n1 would need one more.',
    question: ask('Could n1 win term 1 as well?', { y: 'yes', n: '=no' }),
    goals: [],
    why: 'Any two groups of three share a node, here n3, and it votes only once in a term. So a term never has two leaders: that is why it takes a majority.',
    solution: [],
  },
  {
    ...FIVE,
    before: N3_LEADS,
    text: 'A program that uses the cluster is a client. It writes to the leader, which copies each write to the others. Now you are the client: set color to red.',
    goals: ['copies 1'],
    why: 'n3 has red on its disk, marked with the number of the term. No other node has it, so red is not safe yet: if n3 burned down now, it would be gone.',
    solution: ['write color red via n3', 'run until copies 1'],
  },
  {
    ...FIVE,
    before: [
      ...N3_LEADS,
      'slow n3>n4 80ms',
      'slow n3>n5 80ms',
      'write color red via n3',
      'run until copies 1',
    ],
    text: 'The client waits for "ok", a promise that red will never be lost. Red is on its way to the others, and n4 and n5 are far away.',
    question: ask('When may n3 say "ok"?', {
      1: 'at once',
      2: '=when three have it',
      3: 'when all five have it',
    }),
    goals: ['ok'],
    why: 'Three of five have it: red is safe, since one of them is left even if two fail. To wait for all five takes as long as the slowest, and for ever if one is broken.',
    solution: ['run until ok'],
  },
  {
    ...FIVE,
    eager: [3, 4],
    before: [...N3_LEADS, 'partition n1 n2 n3 | n4 n5', 'write color red via n3', 'run until ok', 'heal'],
    text: 'Red is safe: n1, n2 and n3 have it. n4 and n5 were cut off for a moment, and lack it. Next, you crash n3: its memory is gone, and only its disk stays. Then n4 will be the first to ask for votes.',
    question: ask('Will n4 be the next leader?', { y: 'yes', n: '=no' }),
    goals: ['leader n2'],
    why: 'n1 and n2 have red, and vote for no node without it. So n2 leads, and red is there. A safe value is always on three nodes, and a leader needs three votes: at least one voter has the value.',
    solution: ['crash n3', 'run until leader n2'],
  },
  {
    ...FIVE,
    before: [...RED_IS_SAFE, 'freeze n3', 'run until leader n1', 'run 100ms', 'thaw n3'],
    text: 'Another run: this time n3 did not crash. It only stood still for a moment, as computers do, and noticed nothing. Meanwhile the others elected n1 in term 2. Now two nodes believe that they lead.',
    question: ask('Which of them gives way?', { 1: 'n1', 3: '=n3' }),
    goals: ['equal'],
    why: 'The higher term wins. Every message carries the term of its sender: n3 hears of term 2, knows that its own is over, and follows n1. That is what a term is for: an old leader learns that it is old.',
    solution: ['run until equal'],
  },
  {
    ...FIVE,
    before: [...RED_IS_SAFE, 'cut n3'],
    text: 'Back to when n3 was the only leader. Somebody has cut the cable of n3. It leads, and does not know yet that it reaches nobody. You are a client on its side of the cut: set color to blue.',
    goals: ['copies 1'],
    why: 'n3 took the write, as a leader does. Blue is on one node of five, so it is not safe yet. While the cable is cut, no other node can get it.',
    solution: ['write color blue via n3', 'run until copies 1'],
  },
  {
    ...FIVE,
    before: BLUE_IS_ALONE,
    text: 'The client waits, and n3 hears from nobody. A leader that no majority answers gives up after a quarter of a second.',
    question: ask('What should n3 tell the client about blue?', {
      1: 'ok',
      2: 'it failed',
      3: '=unknown',
    }),
    goals: ['unknown'],
    why: '"Ok" might be wrong, since blue may get lost. "It failed" might be wrong, too: n3 still has blue, and may copy it later. So the honest answer is "unknown".',
    solution: ['run until unknown'],
  },
  {
    ...FIVE,
    before: [...BLUE_IS_ALONE, 'run until leader n1'],
    text: 'The other four are a majority, and elected n1. It never heard of blue, and has an empty entry in its place, the "no-op" with which each leader begins. Next, you heal the cable.',
    question: ask('What becomes of blue?', { 1: 'all nodes get it', 2: '=it is lost' }),
    goals: ['equal'],
    why: 'Blue is lost: only n3 had it. Now n3 has heard of the higher term, follows n1, and takes over its list. No promise was broken, since nobody was told that blue was safe.',
    solution: ['heal', 'run until equal'],
  },
  {
    ...FIVE,
    before: [...RED_IS_SAFE, 'cut n3', 'write color gold via n3', 'run until copies 1'],
    text: 'The same again, with gold: n3 was cut off, and took it alone. But this time you heal the cable at once, before the others elect a new leader.',
    question: ask('What becomes of gold?', { 1: '=it becomes safe', 2: 'it is lost' }),
    goals: ['ok'],
    why: 'n3 still led, and copied gold to the others: gold is safe. It began just like blue, and ended otherwise. So a client that hears "unknown" has to read, to see what became of its write.',
    solution: ['heal', 'run until ok'],
  },
  {
    ...FIVE,
    before: [...RED_IS_SAFE, 'crash n2', 'crash n4', 'crash n5', 'write color pink', 'run 1s'],
    text: 'Three of five nodes have crashed. A client has written pink, and waits. n1 and n3 are no majority: they ask each other for votes, and neither can win.',
    question: ask('How many nodes must come back before the client gets its answer?', {
      1: '=one',
      2: 'two',
      3: 'all three',
    }),
    goals: ['ok'],
    why: 'With n4 there are three of five again: a majority. They elect a leader, and pink is safe. A cluster can answer only while a majority of its nodes reach each other. No answer is better than a wrong one.',
    solution: ['restart n4', 'run until ok'],
  },
  words(
    'That was Raft: one vote in each term, a majority for every decision, and no promise that cannot be kept. Now it is your turn: crash nodes, cut cables, write. For levels to solve, choose "go to" (g), then "levels" (t).',
    RED_IS_SAFE,
  ),
];

/** The guided tour, which explains Raft. */
export const TOUR: Lesson = { name: 'tour', title: 'Tour', isGuided: true, positions: PAGES };

const FIRST: Lesson = {
  name: 'opening',
  title: 'Try to make it lose a promise',
  isGuided: false,
  positions: OPENING,
};

/** The default start of the demo. */
export const START: Place = { lesson: FIRST, index: 0 };

/** Whether the text of this position can be read while the cluster starts. */
export function isStart({ lesson, index }: Place): boolean {
  return index === 0 && (lesson === TOUR || lesson === FIRST);
}
