/** Compares the guide's tables of commands and conditions with the lists that the parser uses. */

import { expect, test } from 'vitest';
import { LAB_CONTROLS } from '../src/lab/live/source.ts';
import { COMMANDS, matchesCommand } from '../src/script/commands.ts';
import { CONDITIONS } from '../src/script/conditions.ts';
import { findSection } from './support/readme.ts';

function listCodeSpans(text: string): readonly string[] {
  return Array.from(text.matchAll(/`([^`]+)`/g), ([, span = '']) => span.replace('\\|', '|'));
}

/** Lists the examples in the first column of a section's tables, each with the last cell of its row. */
function listExamples(heading: string): readonly { readonly example: string; readonly lastCell: string }[] {
  const rows = findSection(heading).matchAll(/^\| (`.*?) \|(?:.*\|)?(.*)\|$/gm);
  return [...rows].flatMap(([, firstCell = '', lastCell = '']) =>
    listCodeSpans(firstCell).map((example) => ({ example, lastCell: lastCell.trim() })),
  );
}

test('the guide lists every command, and only commands that exist', () => {
  const examples = listExamples('Commands').map(({ example }) => example);
  const unlistedCommands = COMMANDS.filter((command) => !examples.some((each) => matchesCommand(command, each)));
  expect(unlistedCommands.map(({ syntax }) => syntax)).toEqual([]);
  expect(examples.filter((each) => !COMMANDS.some((command) => matchesCommand(command, each)))).toEqual([]);
});

test('the guide says which commands need a simulation', () => {
  const examples = listExamples('Only in a simulated cluster').map(({ example }) => example);
  const listedCommands = COMMANDS.filter((command) => examples.some((each) => matchesCommand(command, each)));
  expect(listedCommands).toEqual(COMMANDS.filter(({ isSimulatedOnly }) => isSimulatedOnly));
});

test('the guide says which commands the lab takes', () => {
  const spans = listCodeSpans(findSection('In lab run')).filter((span) => span !== 'lab run');
  expect(new Set(spans.map((span) => span.split(' ')[0]))).toEqual(new Set(LAB_CONTROLS.commandNames));
});

test('the guide lists exactly the conditions that exist, and says where each works', () => {
  const placeByCondition = CONDITIONS.map(({ syntax, needsTrace, needsStore }) => {
    if (needsTrace) return [syntax, 'levels only'];
    return [syntax, needsStore ? 'not in the lab' : ''];
  });
  const listedPlaces = listExamples('Conditions').map(({ example, lastCell }) => [example, lastCell]);
  expect(Object.fromEntries(listedPlaces)).toEqual(Object.fromEntries(placeByCondition));
});
