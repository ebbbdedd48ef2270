import { describe, expect, it } from 'vitest';
import type { Hardware, NodeStanding, NodeView } from '../../../src/cluster/view.ts';
import { screenView, type ScreenView } from '../../../src/demo/old-tui/model.ts';
import { cardLines, tableLines } from '../../../src/demo/old-tui/panels/nodes.ts';
import { FakeCluster } from './fake-cluster.ts';
import { areaOf, textsOf } from './harness.ts';

/** Everything that can be unusual about a node, in every combination, with the words that have to be read. */
function* troubles(): Generator<{ readonly change: Partial<NodeView>; readonly words: readonly string[] }> {
  const standings: readonly NodeStanding[] = ['voter', 'leaving'];
  const hardware: readonly Hardware[] = (['healthy', 'slow', 'full', 'failing'] as const).flatMap((disk) =>
    (['right', 'fast', 'slow'] as const).map((clock) => ({ disk, clock })),
  );
  for (const standing of standings)
    for (const cut of [true, false])
      for (const state of ['running', 'frozen', 'crashed'] as const)
        for (const { disk, clock } of hardware)
          yield {
            change: { standing, cut, state, hardware: { disk, clock } },
            words: [
              ...(cut ? ['CUT OFF'] : []),
              ...(disk === 'healthy' ? [] : [`DISK ${disk.toUpperCase()}`]),
              ...(clock === 'right' ? [] : [`CLOCK ${clock.toUpperCase()}`]),
              ...(standing === 'voter' ? [] : ['leaving']),
            ],
          };
}

/** `count` nodes, of which n3 leads and `id` is changed. */
function changed(count: number, id: number, change: Partial<NodeView>): ScreenView {
  const cluster = new FakeCluster(count);
  cluster.stage();
  const view = cluster.view();
  const nodes = view.nodes.map((node) => (node.id === id ? { ...node, ...change } : node));
  return screenView({ ...view, nodes }, false);
}

/** A line break may stand between two words. */
function expectWords(text: string, words: readonly string[]): void {
  for (const word of words) expect(text.toLowerCase()).toContain(word.toLowerCase());
}

describe('the nodes', () => {
  it.each([60, 80, 100, 120])('in a table of %i cells: whatever is unusual can be read whole', (cells) => {
    for (const id of [2, 3]) {
      for (const { change, words } of troubles()) {
        const view = changed(5, id, change);
        const lines = textsOf(tableLines(areaOf(view, cells)), cells);
        expectWords(lines[id] ?? '', words);
        expect(lines.join('\n')).not.toContain('…');
      }
    }
  });

  it.each([24, 40])('on cards of %i cells: whatever is unusual can be read whole', (cells) => {
    for (const id of [2, 3]) {
      for (const { change, words } of troubles()) {
        const view = changed(5, id, change);
        const node = view.nodes.find((each) => each.id === id);
        if (node === undefined) throw new Error('no node');
        const lines = textsOf(cardLines(node, areaOf(view, cells), 12), cells);
        expect(lines).toHaveLength(12);
        expectWords(lines.join('\n'), words);
        expect(lines.join('\n')).not.toContain('…');
      }
    }
  });

  it('have all columns of the table while nothing is unusual', () => {
    const [heading = ''] = textsOf(tableLines(areaOf(changed(5, 1, {}), 80)), 80);
    expect(heading.trim().split(/\s+/)).toEqual([
      'node',
      'role',
      'term',
      'vote',
      'commit/last',
      'timer',
      'grp',
      'state',
    ]);
  });
});
