/** The tour for people who listen: whoever types what it says comes to its end. */
import { EventEmitter } from 'node:events';
import { expect, test } from 'vitest';
import { breaker } from '../../../src/sim/mutants/index.ts';
import { VirtualCluster } from '../../../src/sim/time-travel/virtual-cluster.ts';
import { LESSONS } from '../../../src/demo/lessons/lessons.ts';
import { converse } from '../../../src/demo/old-tui/conversation.ts';

/** What the last sentence says to type. */
function answerTo(sentence: string): string {
  return /^Type: (.+)\.$/.exec(sentence)?.[1] ?? /^Type (\S+) for/.exec(sentence)?.[1] ?? '';
}

test('is heard from the first page to the last', async () => {
  const cluster = await VirtualCluster.start({ breaker, nodes: 5, seed: 27 });
  for (let i = 0; i < 5; i++) cluster.time.steer('faster');
  const said: string[] = [];
  const input = new EventEmitter();
  /** Sentences that were heard before the last line was typed. */
  let heardCount = 0;
  const type = (line: string): void => {
    heardCount = said.length;
    input.emit('data', new TextEncoder().encode(`${line}\n`));
  };
  const ended = converse({
    cluster: Promise.resolve(cluster),
    nodes: 5,
    place: { lesson: LESSONS[0], index: 0 },
    input,
    say: (sentence) => void said.push(sentence),
    stopped: new Promise(() => undefined),
  });
  const nextInvitation = async (): Promise<string> => {
    for (;;) {
      const heard = said.slice(heardCount).find((each) => /^(Type|Press Enter|The tour is over)/.test(each));
      if (heard !== undefined) return heard;
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
  };
  let pages = 0;
  for (let invitation = ''; !invitation.startsWith('The tour is over'); pages++) {
    invitation = await nextInvitation();
    type(answerTo(invitation));
  }
  expect(pages).toBeGreaterThan(LESSONS[0].positions.length);
  for (const sentence of said) expect(sentence).toMatch(/[.?!]$/);
  // Nor is there anything of how the cluster came to a page.
  expect(said.join('\n')).not.toMatch(/goes from|moves to/);
  // These are signs on the screen.
  expect(said.join('\n')).not.toMatch(/bracket|"!"/);
  type('quit');
  await ended;
  await cluster.stop();
});
