/** One algorithm must get the same verdict and the same steps, whatever its language and its number of workers. */

import { describe, expect, test } from 'vitest';
import type { Language } from '../../../src/lab/languages.ts';
import type { LabResult, Stage } from '../../../src/lab/protocol.ts';
import { formatReport } from '../../../src/lab/report/report.ts';
import { runLab } from '../../../src/lab/run-lab.ts';
import type { Progress } from '../../../src/lab/search/parts.ts';
import { DEEP, sampleRows } from '../../support/tags.ts';
import type { Edit } from '../fixtures.ts';
import { ADAPTED_LANGUAGES, NEEDS_LANGUAGES, writeNode } from './nodes.ts';

type Variant = { readonly name: string; readonly stage: Stage } & Readonly<Record<Language, readonly Edit[]>>;

const VOTE_NOT_SAVED: Variant = {
  name: 'does not save its vote',
  stage: 4,
  typescript: [['this.votedFor = from; this.save();', 'this.votedFor = from;']],
  python: [['self.save()  # the vote', '']],
  go: [['r.save() // the vote', '']],
};

const WRONG_NODES: readonly Variant[] = [
  VOTE_NOT_SAVED,
  {
    name: 'votes twice',
    stage: 1,
    typescript: [['this.votedFor === null ||', 'true ||']],
    python: [['and is_free', '']],
    go: [['r.votedFor == 0 ||', 'true ||']],
  },
  {
    name: 'counts an earlier round for a read',
    stage: 6,
    typescript: [['round: ++this.round', 'round: this.round']],
    python: [['self.round += 1', '']],
    go: [['r.round++', '']],
  },
];

const TIMEOUT_DRAWN_ONCE: Readonly<Record<Language, readonly Edit[]>> = {
  typescript: [['this.io.random()', '(this.drawn ??= this.io.random())']],
  python: [
    ['random.uniform(150, 300)', 'self.timeout'],
    ['self.io = io', 'self.io = io; self.timeout = random.uniform(150, 300)'],
  ],
  go: [
    ['type Raft struct {', 'type Raft struct {\ntimeout float64'],
    [
      'r.io.SetTimer("election", 150+150*r.io.Random())',
      'if r.timeout == 0 { r.timeout = 150+150*r.io.Random() }; r.io.SetTimer("election", r.timeout)',
    ],
  ],
};

/** Leaves out what each language spells in its own way: the JSON of messages, and the texts. */
function describeResult({ attempted, passed, untested, notes, outcome }: LabResult): unknown {
  if (outcome.kind !== 'failed') return { attempted, passed, untested, noteCount: notes.length, outcome };
  const { stage, property, steps, cause } = outcome.failure;
  const plainSteps = steps.map((step) => ({ ...step, sent: step.sent.map(({ id, to, type }) => ({ id, to, type })) }));
  return { attempted, passed, stage, property, steps: plainSteps, causeStep: cause?.step };
}

describe('in TypeScript, Python and Go', NEEDS_LANGUAGES, () => {
  test('a correct node passes with the same situations', { ...DEEP, timeout: 900_000 }, async () => {
    const expected = await runLab(writeNode('typescript'), { seed: 1 });
    expect(expected.passed).toHaveLength(6);
    expect(describeResult(await runLab(writeNode('go'), { seed: 1 }))).toEqual(describeResult(expected));

    // Python is slower, so it plays only the last stage, which has every kind of event. `EVERYTHING=1` plays all.
    const stageCount = process.env['EVERYTHING'] === '1' ? 6 : 1;
    const controller = new AbortController();
    const onProgress = (progress: Progress): void => {
      if (progress.passed.length >= stageCount) controller.abort(progress);
    };
    const options = { seed: 1, firstStage: 6, signal: controller.signal, onProgress } as const;
    const { passed } = await runLab(writeNode('python'), options).catch((reason: Progress) => reason);
    // Another worker may have finished further stages meanwhile.
    expect(passed.length).toBeGreaterThanOrEqual(stageCount);
    expect(passed[0]?.stage).toBe(6);
    expect(expected.passed).toEqual(expect.arrayContaining([...passed]));
  });

  test.for(['typescript', ...ADAPTED_LANGUAGES] as const)(
    'a timeout that is drawn once gets a note: %s',
    async (language) => {
      const { notes } = await runLab(writeNode(language, TIMEOUT_DRAWN_ONCE[language]), { seed: 1, lastStage: 1 });
      expect(notes.map(({ text }) => text)).toEqual([expect.stringContaining('a new timeout for each election')]);
    },
  );

  test.for(sampleRows(WRONG_NODES, 3))(
    'a node that $name fails in the same steps',
    { timeout: 300_000 },
    async (variant) => {
      const options = { seed: 1, firstStage: variant.stage };
      const expected = await runLab(writeNode('typescript', variant.typescript), options);
      expect(expected.outcome).toMatchObject({ failure: { stage: variant.stage } });

      for (const language of ADAPTED_LANGUAGES) {
        const result = await runLab(writeNode(language, variant[language]), options);
        expect(describeResult(result)).toEqual(describeResult(expected));
        if (variant !== VOTE_NOT_SAVED) continue;

        const report = formatReport(result, { width: 100, isColored: false });
        if (language === 'python') expect(report).not.toMatch(/\b[a-z]+[A-Z]| null\b/);
        expect(report).toContain(language === 'python' ? 'voted_for None' : 'votedFor 0');
      }
    },
  );
});
