/**
 * For each level, what a student does who meets all its advice and follows each piece at once. A walk is a list of
 * commands and the buttons `Run`, `Undo` and `Reset`. `Ignore` marks advice that is not followed, in order to reach
 * other advice. Every walk ends in a win.
 */
const TO_FIGURE_8_C = 'set x 9 via n5; crash n5; restart n1; Run; Run';
const TWO_AND_THREE = 'partition n1 n2 | n3 n4 n5';

export const ADVICE_WALKS: Readonly<Record<string, readonly string[]>> = {
  'crash-the-leader': ['crash n2; Run; Undo; crash n3; Run; crash n1; Run'],
  'two-leaders-two-terms': [
    'isolate n2; Run; Undo; crash n1; Run; isolate n2; Run',
    'isolate n3; isolate n4; isolate n5; Run; Reset; isolate n1; Run',
  ],
  'no-majority': ['crash n3; crash n4; crash n5; Run; Reset; crash n1; crash n2; Run; crash n3; Run'],
  'a-split-vote': ['timeout n2; Run; Undo; timeout n2; timeout n5; Run'],
  'an-overwritten-write': [
    'set x 1 via n1; Run; isolate n1; Run; set x 1 via n1; Run; heal; Run',
    // The lost write is not the last one.
    'isolate n1; set x 1 via n1; heal; Run; Undo; Run; set x 1 via n2; heal; Run',
    // An equal write is committed.
    'isolate n1; Run; set x 1 via n2; set x 1 via n1; heal; Run',
  ],
  'an-unknown-outcome': [
    'set x 1 via n1; Run; Run; set x 1 via n1; Run; Run; set x 1 via n1; Run; crash n1; Run; set x 1 via n2; Run',
  ],
  'the-consistency-check': ['heal; Run; timeout n1; Reset; timeout n3; Run; heal; Run'],
  'the-election-restriction': ['heal; timeout n5; Run; Reset; timeout n5; Run; Undo; heal; Run; timeout n5; Run'],
  'elected-by-half': [
    'isolate n1; Run; Run; isolate n3; heal; isolate n3; Run; Reset; partition n1 n2 | n3 n4; Run; Run',
  ],
  'committed-without-a-majority': [
    `isolate n1; set x 1 via n1; Reset; set x 1 via n1; Run; crash n1; Run; Reset; ${TWO_AND_THREE}; Run; set x 1 via n1; Run`,
  ],
  'a-stale-read': [
    `isolate n1; Run; set x 2 via n3; Run; get x via n1; Run; Reset; ${TWO_AND_THREE}; Run; set x 2 via n3; Run; get x via n1; Run`,
  ],
  'the-longest-log-wins': ['restart n1; Run; crash n3; Reset; crash n2; Run; restart n1; Run'],
  'no-consistency-check': ['heal; Run; Run; timeout n1; Reset; set x 1 via n1; heal; Run; Run'],
  'a-command-applied-twice': [
    'del x; crash n1; Run; Run; Reset; crash n1; del x; Run; Run; Reset; del x; Run; Run; crash n1; Run; Reset; del x; Run; crash n1; Run; Run',
  ],
  'no-fsync': ['crash n1; restart n1; power cut; restart all; Run; get x via n1; Run'],
  'a-wiped-disk': [
    'crash n1; restart n3; Run; Reset; wipe n2; restart n3; Run; restart n2; Reset; wipe n2; crash n1; restart n2; restart n3; Run',
    'wipe n1; wipe n2; restart n1; restart n2; Run; restart n1; Run',
    'wipe n2; wipe n3; crash n1; restart n2; restart n3; Run; Reset; wipe n2; crash n1; restart n2; restart n3; Run',
  ],
  'the-no-op-entry': [
    'set x 2 via n1; crash n1; Undo; Run; isolate n1; Run; get x via n2; Run',
    'set x 2 via n1; Run; Run; Ignore; crash n1; Run; get x via n2; Run; Reset; set x 2 via n1; Run; crash n1; Run; get x via n2; Run',
  ],
  'a-vote-counted-twice': [
    'deliver voteReply n2>n3; Run; Run; Undo; duplicate voteReply n2>n3; deliver voteReply n2>n3; Run',
  ],
  'a-forgotten-vote': [
    'deliver vote n1>n2; Run; deliver vote n3>n2; Run; Reset; deliver vote n3>n2; Run; restart n2; deliver vote n1>n2; Run',
    'restart n2; deliver vote n1>n2; Run; deliver vote n3>n2; Run; Undo; restart n2; deliver vote n3>n2; Run',
  ],
  'a-delayed-appendentries': [
    'Run; Reset; crash n1; restart n3; Run; Reset; deliver append n1>n2; crash n1; restart n3; Run',
  ],
  'figure-8': [
    [
      'Run; Reset; crash n1; Run; crash n5; restart n1; Undo; Undo',
      `${TO_FIGURE_8_C}; set x 9 via n1; Run; Undo`,
      'Run; Run; Reset; crash n1; Run',
      `${TO_FIGURE_8_C}; crash n1; restart n5; Run; Undo; Undo`,
      'Run; crash n1; restart n5; Run; Run',
    ].join('; '),
  ],
  installsnapshot: ['restart n5; Run; Undo; snapshot n2; Run; restart n5; Run; Undo; snapshot n1; restart n5; Run'],
  'joint-consensus': ['restart n3; Undo; restart n4; restart n2; Run'],
  'a-disruptive-server': ['heal; Run; Reset; Run; heal; Run'],
  'pre-vote-and-check-quorum': ['heal; Run; Undo; cut n1>n2; Run; isolate n1; Run'],
};
