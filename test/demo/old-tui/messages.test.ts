/** What the user must be able to read at every size: the newest event, the newest answer, what is wrong, and nothing that is over. */
import { afterEach, describe, expect, it } from 'vitest';
import type { FrameSize } from '../../../src/demo/old-tui/frame-sink.ts';
import { FakeCluster } from './fake-cluster.ts';
import { UNJUDGED } from '../../../src/demo/old-tui/positions.ts';
import { Bench } from './harness.ts';

const NO_PROMISES = { promises: { keptCount: 0, brokenCount: 0 }, ...UNJUDGED };

const SIZES: readonly FrameSize[] = [
  { columns: 60, rows: 16 },
  { columns: 80, rows: 24 },
  { columns: 120, rows: 40 },
  { columns: 200, rows: 60 },
];
const LONG =
  'leader ⇒ follower in term 2: no answer from a majority for 255 ms, and its log 1–7 waits for whoever leads next';

let open: Bench[] = [];

afterEach(() => {
  for (const bench of open) bench.close();
  open = [];
});

function staged(size: FrameSize, ascii = false): { readonly bench: Bench; readonly cluster: FakeCluster } {
  const bench = new Bench(size, 5, { ascii });
  open.push(bench);
  const cluster = new FakeCluster(5);
  bench.attach(cluster);
  return { bench, cluster };
}

/** The frame as running text: of panels side by side only the left one. */
function prose(bench: Bench): string {
  const lines = bench.text().split('\n');
  return lines
    .map((line) => (line.startsWith('│') ? (line.split('│')[1] ?? '') : line))
    .join(' ')
    .replace(/\s+/g, ' ');
}

describe.each(SIZES)('at $columns x $rows', (size) => {
  it('the newest event is there to its end', () => {
    const { bench, cluster } = staged(size);
    cluster.emit(1, 2, 'role', LONG);
    expect(prose(bench)).toContain(LONG);
  });

  it('the answer to a write says how many nodes have it, and a failure why', () => {
    const { bench, cluster } = staged(size);
    bench.type('wcolor red\r');
    const result = { id: 1, request: 'write color red', tookMs: 51, node: 1, askedAtMs: 0 } as const;
    const written = { what: 'color = red', index: 9, term: 4, sinceTerm: 4 };
    bench.act({ kind: 'result', result: { ...result, verdict: 'ok', answer: 'at index 9', written } });
    expect(prose(bench)).toContain('✓ color = red: a majority has it (51ms)');
    cluster.write('color', 'red');
    cluster.publish();
    expect(prose(bench)).toContain('✓ color = red: 5 of 5 nodes have it (51ms)');
    const answer =
      'No answer within 5000 ms: the write may have happened or may still happen, so read the key';
    bench.act({ kind: 'result', result: { ...result, verdict: 'unknown', answer } });
    expect(prose(bench)).toContain('? write color red: unknown (51ms): No answer within');
    expect(prose(bench)).toContain('so read the key');
    bench.type('\u001b[H');
    expect(prose(bench)).not.toContain('so read the key');
  });

  it('what a node says is wrong stands there for as long as it is', () => {
    const { bench, cluster } = staged(size);
    cluster.problems = [
      'It takes part in no election: it has lost log entries up to 7, and waits for a leader',
    ];
    cluster.publish();
    expect(prose(bench)).toContain('! n1 takes part in no election');
    expect(prose(bench)).toContain('waits for a leader');
    cluster.problems = [];
    cluster.publish();
    expect(prose(bench)).not.toContain('no election');
  });

  it('that a node has stopped stands there once, though the others say it too', () => {
    const { bench, cluster } = staged(size);
    const view = cluster.view();
    const said = ['It has stopped: no disk', 'n1 has stopped: no disk', 'n1 has stopped: no disk'];
    const nodes = view.nodes.map((node, i) => {
      const problem = said[i];
      const status = node.status && { ...node.status, problems: problem === undefined ? [] : [problem] };
      return { ...node, status };
    });
    bench.act({ kind: 'view', view: { ...view, nodes } });
    expect(prose(bench)).toContain('! n1 has stopped: no disk');
    expect(prose(bench)).not.toContain('more');
  });

  it('--ascii draws nothing but ASCII', () => {
    const { bench, cluster } = staged(size, true);
    cluster.problems = ['log 1–7 is damaged…'];
    cluster.stage();
    cluster.emit(1, 2, 'role', LONG);
    const walk = [
      '',
      '\t',
      '\t',
      '\t',
      'gs',
      'p1',
      '\u001b',
      'wä→b',
      '\u001b',
      ':',
      '\u001b',
      '2md',
      'n',
      'g',
      'e',
      '?',
    ];
    for (const keys of walk) {
      bench.type(keys);
      expect(bench.text(), keys).toMatch(/^[\u0020-\u007e\n]*$/);
    }
    bench.type('\u001b');
    if (size.columns >= 80) expect(bench.text()).toContain('leader => follower');
  });
});

describe('the list of events', () => {
  it('counts a repeated question where it was first asked', () => {
    const { bench, cluster } = staged({ columns: 80, rows: 24 });
    const text = 'n1 n2 cannot elect anybody: 2 votes, 3 needed';
    cluster.emit(1, 0, 'unelected', text);
    for (let times = 2; times <= 37; times++) {
      cluster.emit(2, 4, 'commit', `commits up to ${times}`);
      cluster.emit(1, 0, 'unelected', text, times);
    }
    expect(bench.state.events.map(({ kind }) => kind)).toEqual(['unelected', 'commit']);
    expect(bench.text()).toContain(`${text} (asked 37 times)`);
  });
});

describe('a message', () => {
  it('goes when it is no longer true, or another key is pressed', () => {
    const { bench, cluster } = staged({ columns: 80, rows: 24 });
    bench.type('3r');
    expect(bench.state.toast?.text).toBe('n3 is running: c crashes it');
    void cluster.node(3).crash();
    expect(bench.state.toast).toBeUndefined();
    bench.type('z');
    expect(bench.state.toast?.text).toContain('only a running node');
    bench.type('1');
    expect(bench.state.toast).toBeUndefined();
  });
});

describe('keys', () => {
  it('that move act each time, however fast they come', () => {
    const { bench, cluster } = staged({ columns: 80, rows: 24 });
    for (let i = 0; i < 20; i++) cluster.emit(1, 2, 'role', `event ${i}`);
    const key = { kind: 'named', name: 'down' } as const;
    for (let i = 0; i < 6; i++) bench.act({ kind: 'key', key, nowMs: 5000 });
    expect(bench.text()).toContain('6 newer above');
  });

  it('q asks while a load or a change runs', () => {
    const { bench } = staged({ columns: 80, rows: 24 });
    const { workload, history } = bench.state;
    bench.act({ kind: 'progress', workload: { ...workload, isOn: true }, history, ...NO_PROMISES });
    bench.type('q');
    expect(bench.effects).toEqual([]);
    expect(bench.text()).toContain('quit while the load is running?');
    bench.type('n');
    bench.act({ kind: 'progress', workload, history, ...NO_PROMISES });
    bench.type('maq');
    expect(bench.text()).toContain('quit while "add" is under way?');
    bench.type('y');
    expect(bench.effects.at(-1)).toEqual({ kind: 'quit' });
  });
});
