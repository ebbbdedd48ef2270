import { describe, expect, it } from 'vitest';
import { screenView } from '../../../src/demo/old-tui/model.ts';
import { logPanel } from '../../../src/demo/old-tui/panels/log.ts';
import { FakeCluster } from './fake-cluster.ts';
import { areaOf, textsOf } from './harness.ts';

/** The last line of the log panel after these writes. */
function commands(cells: number, ...writes: readonly (readonly [key: string, value: string])[]): string {
  const cluster = new FakeCluster(3);
  for (const [key, value] of writes) cluster.write(key, value);
  const view = screenView(cluster.view(), false);
  return (textsOf(logPanel(areaOf(view, cells)).lines, cells).at(-1) ?? '').trim();
}

describe('the commands below the log', () => {
  it('are never half a word: what does not fit is told by its value, or left out', () => {
    const text = commands(80, ['color', 'red'], ['color', 'turquoise'], ['x', '1'], ['color', 'blue']);
    expect(text).toMatch(/ red +… +x=1 +blue$/);
  });

  it('are whole where there is room', () => {
    expect(commands(104, ['color', 'red'])).toMatch(/ color=red$/);
  });
});
