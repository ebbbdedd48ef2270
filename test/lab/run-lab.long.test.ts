/** Tests `runLab()` with its worker, including student code that the iteration limit cannot stop. */

import { basename } from 'node:path';
import { expect, test } from 'vitest';
import { runLab } from '../../src/lab/run-lab.ts';
import { createNodeSource, writeFiles } from './student-files.ts';

test('code that runs out of memory or time produces an error report, which names the line if a loop is the cause', async () => {
  const bodies = [
    'for (let a = [0.5]; ; ) a = a.concat(a);',
    'for (const a = []; ; ) a.push(new Uint8Array(1e7).fill(1));',
    'Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);',
  ];
  const results = await Promise.all(bodies.map((body) => runLab(writeFiles(createNodeSource(body)), { seed: 1 })));
  const errors = results.map(
    ({ outcome }) => outcome.kind === 'error' && [outcome.error.kind, outcome.error.location?.line],
  );
  expect(errors).toEqual([
    ['limit', 7],
    ['limit', 7],
    ['limit', undefined],
  ]);
});

test('the failing run includes what the node printed, although the search for failures does not record output', async () => {
  const source = createNodeSource("console.log('term', this.currentTerm); throw new Error('no');");
  const { outcome } = await runLab(writeFiles(source), { seed: 1 });
  expect(outcome).toMatchObject({
    failure: { steps: [{ printed: ['term 0'] }], error: { location: { line: 7 } } },
  });
});

test('the result lists the files that were read or were missing', async () => {
  const path = writeFiles({ 'raft.ts': "import './a';", 'a.ts': "import './b.js';" });
  const { files, outcome } = await runLab(path, { seed: 1 });
  expect(files.map((file) => basename(file))).toEqual(['raft.ts', 'a.ts', 'b.ts']);
  expect(outcome).toMatchObject({ error: { location: { file: 'a.ts', line: 1 } } });
});

test('an abort signal stops a running check', async () => {
  const controller = new AbortController();
  const onProgress = (): void => controller.abort(new Error('saved again'));
  const check = runLab(writeFiles(createNodeSource('')), { seed: 1, signal: controller.signal, onProgress });
  await expect(check).rejects.toThrow('saved again');
});
