/** What a visitor sees first: a running cluster, and an invitation to disturb it. */
import type { Lesson, Place } from './lesson.ts';

const OPENING: Lesson = {
  name: 'opening',
  title: 'An interactive guide to Raft',
  isGuided: false,
  positions: [
    {
      name: 'opening',
      title: 'Five servers, one log',
      nodes: 5,
      seed: 27,
      eager: [3, 2],
      extensions: [],
      // A change of leader gives the logs entries of two terms.
      before: [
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
      goals: [],
      hints: [],
      why: '',
      solution: [],
    },
  ],
};

/** The place that opens if the address names none. */
export const START: Place = { lesson: OPENING, index: 0 };
