/**
 * Formats the result of a check for a terminal. The text depends only on the result, so a file and a seed always give
 * the same report.
 */

import { formatCount, formatTable } from '../../lib/units.ts';
import { spell } from '../languages.ts';
import type { CodeError, Failure, LabResult, Stage, StageResult } from '../protocol.ts';
import { formatSituations } from '../search/situations.ts';
import { drawDiagram } from './diagram.ts';
import { formatLog, getRereadTitle, type Line, wrapLine } from './report-text.ts';

export interface ReportOptions {
  /** The number of columns, at least 80. */
  readonly width: number;
  readonly isColored: boolean;
}

/** The names of the stages. */
export const STAGE_NAMES: Readonly<Record<Stage, string>> = {
  1: 'election',
  2: 'replication',
  3: 'commit and apply',
  4: 'crash and restart',
  5: 'snapshots',
  6: 'reads',
};

const ERROR_TITLES: Readonly<Record<CodeError['kind'], string>> = {
  syntax: 'Your code cannot be loaded',
  exception: 'Your code threw an exception',
  convention: 'Your code breaks a convention of the lab',
  limit: 'Your code exceeds a limit of the lab',
  lab: 'The lab could not go on',
};

/** The ANSI code of each style. Colour carries no information that is not also in the text. */
const COLORS: Readonly<Record<NonNullable<Line['style']>, string>> = {
  passed: '32',
  failed: '1;31',
  heading: '1',
  cause: '1;35',
  change: '36',
  faint: '2',
};

const BLANK_LINE: Line = { text: '' };

/** Returns the lines of a report on stages that have ended without a violation. */
export function formatStages(stages: readonly StageResult[], options: ReportOptions): string {
  return joinLines(
    stages.flatMap((stage) => wrapLine(describeStage(stage), options.width)),
    options,
  );
}

/**
 * Returns the report as lines that each end with a line break. It has no control characters from the student's code.
 *
 * @param printedStages the stages whose lines are left out, because they were printed when they ended
 */
export function formatReport(
  { seed, passed, untested, notes, outcome }: Omit<LabResult, 'attempted'>,
  options: ReportOptions,
  printedStages: ReadonlySet<Stage> = new Set(),
): string {
  const { width } = options;
  const wrap = (lines: readonly Line[]): readonly Line[] => lines.flatMap((line) => wrapLine(line, width));
  const stages = [...passed, ...untested].toSorted((a, b) => a.stage - b.stage);
  const lines = [...wrap(stages.filter(({ stage }) => !printedStages.has(stage)).map(describeStage))];

  switch (outcome.kind) {
    case 'passed': {
      const runCountText = formatCount(
        passed.reduce((sum, stage) => sum + stage.runs, 0),
        'run',
      );
      const faultsText = stages.at(-1)?.faults.join(', ');
      const caveat = `That is evidence, not proof: --seed\u00a0${seed + 1} tries other runs.`;
      const text = `No violation was found in ${runCountText} with ${faultsText} (seed ${seed}). ${caveat}`;
      lines.push(...wrap([BLANK_LINE, { text }]));
      break;
    }
    case 'untested': {
      const text = 'No violation was found, but too little happened in the runs to tell whether the node is correct.';
      lines.push(...wrap([BLANK_LINE, { text }]));
      break;
    }
    case 'failed':
      lines.push(...wrap(describeViolation(outcome.failure)), BLANK_LINE, ...drawDiagram(outcome.failure, width));
      lines.push(BLANK_LINE, ...drawFinalState(outcome.failure, width), ...wrap(explainFailure(outcome.failure)));
      break;
    case 'error': {
      const title: Line = { text: `✗ ${ERROR_TITLES[outcome.error.kind]}.`, style: 'failed' };
      // If the error points at the line that breaks a convention, the node's fields add nothing to the explanation.
      const { error } = outcome;
      const shouldHideFields = error.kind === 'convention' && error.location !== undefined;
      lines.push(title, BLANK_LINE, ...wrap(describeError(shouldHideFields ? { ...error, fields: {} } : error)));
      for (const other of error.others ?? []) lines.push(BLANK_LINE, ...wrap(describeError(other)));
      break;
    }
  }

  const noteItems = notes.map(({ text, reread }) => `${text} Reread: ${reread}`);
  lines.push(...wrap(createSection('Notes (these depart from Figure 2, but fail no stage)', noteItems)));
  return joinLines(lines, options);
}

function joinLines(lines: readonly Line[], { isColored }: ReportOptions): string {
  return lines
    .map(({ margin = '', text, style }) =>
      isColored && style !== undefined ? `${margin}\u001b[${COLORS[style]}m${text}\u001b[0m` : margin + text,
    )
    .map((line) => `${line.trimEnd()}\n`)
    .join('');
}

function describeStage({ stage, runs, situations, reason }: StageResult & { readonly reason?: string }): Line {
  const title = `Stage ${stage}, ${STAGE_NAMES[stage]}`;
  if (reason !== undefined) return { margin: '? ', text: `${title}: not tested. ${reason}`, style: 'failed' };
  const text = `${title}: passed ${formatCount(runs, 'run')} with ${formatSituations(stage, situations)}.`;
  return { margin: '✓ ', text, style: 'passed' };
}

function describeViolation({ stage, text, property, definition, error, language }: Failure): readonly Line[] {
  const summary = error === undefined ? text : spell(`${ERROR_TITLES[error.kind]}.`, language);
  const title = `Stage ${stage}, ${STAGE_NAMES[stage]}: ${summary}`;
  const violation = { margin: '  ', text: `This violates "${property}": ${definition.replace(/\.$/, '')}.` };
  return [{ margin: '✗ ', text: title, style: 'failed' }, ...(error === undefined ? [violation] : [])];
}

function drawFinalState({ end, error, language }: Failure, width: number): readonly Line[] {
  const rows = end.map(({ node, state, isDown, timers }) => {
    const timerTexts = timers.map(({ name, remainingMs }) => `${name} in ${Math.round(remainingMs)} ms`);
    const cells = [
      `n${node}`,
      isDown ? 'down' : state.role,
      String(state.currentTerm),
      state.votedFor === null ? spell('null', language) : `n${state.votedFor}`,
      String(state.commitIndex),
    ];
    const timerText = timerTexts.map((text) => text.replaceAll(' ', '\u00a0')).join(', ') || 'none';
    return { cells, log: formatLog(state), timerText: isDown ? '' : timerText };
  });
  const header = {
    cells: ['', 'role', 'term', 'votedFor', 'commitIndex'].map((name) => spell(name, language)),
    log: 'log',
    timerText: 'running timers',
  };
  const table = [header, ...rows];

  // The `.` is a dummy last column, which makes `formatTable` pad the real columns. It is removed again.
  const margins = formatTable(table.map(({ cells }) => [...cells, '.'])).map((line) => `  ${line.slice(0, -1)}`);
  // If the longest log leaves no room for the timers, padding the other logs would only wrap every row.
  const longestLogColumns = Math.max(...table.map(({ log }) => log.length));
  const headerColumns = (margins[0]?.length ?? 0) + longestLogColumns + `  ${header.timerText}`.length;
  const logColumns = headerColumns <= width ? longestLogColumns : 0;
  const lines = table.flatMap(({ log, timerText }, i) =>
    wrapLine({ margin: margins[i] ?? '', text: `${log.padEnd(logColumns)}  ${timerText}` }, width),
  );

  const entryLegend = 'In a log, a² is an entry of term 2 with the command a, and ∅ is a no-op. Indexes begin at 1.';
  const snapshotLegend = 'A snapshot replaces the entries up to its last included index and term (Figure 12).';
  const legend = end.some(({ state }) => state.snapshot) ? `${entryLegend} ${snapshotLegend}` : entryLegend;
  const hasEntries = end.some(({ state }) => state.log.length > 0);
  return [
    {
      margin: '  ',
      text: error === undefined ? 'At the end' : 'At the end, with the fields from before the error',
      style: 'heading',
    },
    ...lines,
    ...(hasEntries ? wrapLine({ margin: '  ', text: legend, style: 'faint' }, width) : []),
  ];
}

function explainFailure({ stage, cause, reread, error, steps }: Failure): readonly Line[] {
  const lines: Line[] = [];
  if (error !== undefined) {
    const last = steps.at(-1);
    const text = last === undefined ? 'Error' : `Error on n${last.node}, in step ${steps.length}`;
    lines.push(BLANK_LINE, { margin: '  ', text, style: 'heading' }, ...describeError(error));
  }
  if (cause !== undefined) {
    const text = cause.step === undefined ? 'Where to look' : `Where to look: » step ${cause.step + 1}`;
    lines.push(BLANK_LINE, { margin: '  ', text, style: 'cause' }, { margin: '  ', text: cause.text });
  }
  return [...lines, ...createSection(getRereadTitle(stage), reread)];
}

function describeError({ message, location, remedy, fields = {} }: CodeError): readonly Line[] {
  const lines: Line[] = [{ margin: '  ', text: message }];
  if (location !== undefined) {
    const { file, line, source } = location;
    lines.push({ margin: '    ', text: `${file}:${line}` });
    lines.push({ margin: `    ${line} │ `, text: source.trim().replaceAll('\t', ' '), style: 'change' });
  }
  if (remedy !== undefined) lines.push({ margin: '  ', text: remedy });
  const values = Object.entries(fields).map(([name, value]) => `${name} = ${value}`);
  return [...lines, ...createSection("The node's fields at that moment", values)];
}

function createSection(title: string, items: readonly string[]): readonly Line[] {
  if (items.length === 0) return [];
  return [
    BLANK_LINE,
    { margin: '  ', text: title, style: 'heading' },
    ...items.map((text) => ({ margin: '  · ', text })),
  ];
}
