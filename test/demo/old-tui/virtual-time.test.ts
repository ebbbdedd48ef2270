/** Time in free play, over a simulated cluster. */
import { describe, expect, it, onTestFinished } from 'vitest';
import { Typist } from './typist.ts';

describe('time in free play', () => {
  it('starts with an act, unless the user has stopped or stepped it, or types commands', async () => {
    const typist = await Typist.sitDown({ nodes: 3, seed: 5 });
    onTestFinished(() => typist.leave());
    const isRunning = (): boolean | undefined => typist.cluster.view().time?.isRunning;
    const press = (char: string): void => typist.session.keys([{ kind: 'char', char }]);
    press('c');
    expect(isRunning()).toBe(true);
    press(' ');
    press('r');
    expect(isRunning()).toBe(false);
    press(' ');
    expect(isRunning()).toBe(true);
    typist.session.line('stop');
    typist.session.line('cut n1');
    expect(isRunning()).toBe(false);
  });
});
