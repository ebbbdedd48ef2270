/** Writes variants of the node that exists in all three languages. */

import { onTestFinished } from 'vitest';
import type { Language } from '../../../src/lab/languages.ts';
import { requirePrograms } from '../../support/requirements.ts';
import { type Edit, applyEdit, readSource } from '../fixtures.ts';
import { READS } from '../optional-stages.ts';
import { writeFiles } from '../student-files.ts';

export const NEEDS_LANGUAGES = requirePrograms('python3', 'go');
export const ADAPTED_LANGUAGES = ['python', 'go'] as const;

const TYPESCRIPT_NODE = { name: '', file: 'snapshots.ts', edits: READS };
const EXTENSIONS = { typescript: 'ts', python: 'py', go: 'go' };

/** Returns the path of the complete solution with these edits, in a folder that exists until the test ends. */
export function writeNode(
  language: Language,
  edits: readonly Edit[] = [],
  otherFiles = {},
  onFinished = onTestFinished,
): string {
  const extension = EXTENSIONS[language];
  const fixture = language === 'typescript' ? TYPESCRIPT_NODE : { name: '', file: `complete.${extension}` };
  return writeFiles({ [`raft.${extension}`]: edits.reduce(applyEdit, readSource(fixture)), ...otherFiles }, onFinished);
}
