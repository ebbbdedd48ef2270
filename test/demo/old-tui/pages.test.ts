/** Pages: what takes the whole middle of the screen, reached by `g` and a letter, and left by Esc. */
import { afterEach, describe, expect, it } from 'vitest';
import type { FrameSize } from '../../../src/demo/old-tui/frame-sink.ts';
import { FakeCluster } from './fake-cluster.ts';
import { Bench } from './harness.ts';

const SIZES = [
  ['120x40', { columns: 120, rows: 40 }, false],
  ['80x24', { columns: 80, rows: 24 }, false],
  ['60x16', { columns: 60, rows: 16 }, false],
  ['80x24-ascii', { columns: 80, rows: 24 }, true],
] as const;

let open: Bench[] = [];

afterEach(() => {
  for (const bench of open) bench.close();
  open = [];
});

function sitDown(size: FrameSize, ascii = false): { bench: Bench; cluster: FakeCluster } {
  const bench = new Bench(size, 5, { ascii });
  open.push(bench);
  const cluster = new FakeCluster(5);
  cluster.stage();
  bench.attach(cluster);
  return { bench, cluster };
}

function frameOf(bench: Bench): string {
  return `${bench.text().replace(/ +$/gm, '')}\n`;
}

describe('the page of a node', () => {
  it.each(SIZES)('%s is as drawn', async (name, size, ascii) => {
    const { bench } = sitDown(size, ascii);
    bench.type('3\r');
    const frame = frameOf(bench);
    await expect(frame).toMatchFileSnapshot(`golden/node-${name}.txt`);
    if (ascii) expect(frame).toMatch(/^[\u0020-\u007e\n]*$/);
  });

  it('of a node that is down has only what is on its disk', () => {
    const { bench } = sitDown({ columns: 80, rows: 24 });
    bench.type('5gn');
    expect(bench.text()).toMatch(/in memory +nothing: it is crashed/);
    expect(bench.text()).toMatch(/a restart +finds term 4/);
  });

  it('scrolls to its end, goes to the next node, and is left by Esc', () => {
    const { bench } = sitDown({ columns: 60, rows: 16 });
    const panels = bench.text();
    bench.type('\r');
    expect(bench.text()).not.toContain('no-op');
    bench.type('\u001b[F');
    expect(bench.text()).toMatch(/1 +\[1\] +no-op/);
    bench.type('\u001b[H\u001b[C');
    expect(bench.text()).toContain('n2 ○ follower');
    bench.type('\u001b[D\u001b');
    expect(bench.text()).toBe(panels);
  });
});

describe('the page of links', () => {
  it.each(SIZES)(
    '%s is as drawn: one cut, one slow, one lossy, a node cut off',
    async (name, size, ascii) => {
      const { bench, cluster } = sitDown(size, ascii);
      cluster.link(1, 3, { blocked: true });
      cluster.link(2, 4, { delayMs: 40 });
      cluster.link(4, 2, { loss: 0.5 });
      cluster.isolate(5);
      cluster.publish();
      bench.type('gw\u001b[C');
      const frame = frameOf(bench);
      await expect(frame).toMatchFileSnapshot(`golden/links-${name}.txt`);
      if (ascii) expect(frame).toMatch(/^[\u0020-\u007e\n]*$/);
    },
  );

  it('harms the selected link by a key, and heals it by the same', () => {
    const { bench, cluster } = sitDown({ columns: 80, rows: 24 });
    bench.type('2gwx');
    expect(bench.effects).toEqual([{ kind: 'link', from: 2, to: 1, faults: { blocked: true } }]);
    cluster.link(2, 1, { blocked: true });
    cluster.publish();
    expect(bench.text()).toContain('n1 still reaches n2');
    bench.type('x\u001b[B\u001b[Cs');
    expect(bench.effects.slice(1)).toEqual([
      { kind: 'link', from: 2, to: 1, faults: {} },
      { kind: 'link', from: 3, to: 2, faults: { delayMs: 40 } },
    ]);
  });

  it('says why a link cannot be harmed', () => {
    const { bench, cluster } = sitDown({ columns: 80, rows: 24 });
    cluster.isolate(1);
    cluster.publish();
    bench.type('gwl');
    expect(bench.state.toast?.text).toContain('h heals every link');
    bench.type('2\u001b[Cl');
    expect(bench.state.toast?.text).toBe('n2 has no link to itself');
    expect(bench.effects).toEqual([]);
  });
});
