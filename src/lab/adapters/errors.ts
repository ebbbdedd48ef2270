/** Turns what an adapter, a compiler or a dying process says about a student's accident into a {@link CodeError}. */

import { dirname, join } from 'node:path';
import { unreachable } from '../../lib/assert.ts';
import { type Location, OUT_OF_MEMORY_ERROR, explainRecursion, truncateAndSanitize } from '../load/code-error.ts';
import { SourceLines } from '../load/source-lines.ts';
import type { CodeError } from '../protocol.ts';

/** An error as an adapter or its check of the rules writes it. After the last three kinds, the process ends. */
export interface ErrorReport {
  readonly kind: 'syntax' | 'import' | 'convention' | 'exception' | 'recursion' | 'loop' | 'blocked' | 'memory';
  /** Any text that names lines as `student/FILE:LINE`, innermost first. The folder `student` has the compiled copies. */
  readonly trace: string;
  readonly message?: string;
  readonly remedy?: string;
  readonly refusedPath?: string;
  readonly fields?: Readonly<Record<string, string>>;
}

/** The absolute path and the text of each file of a node, beginning with the file that the student has named. */
export type SourceFiles = readonly (readonly [path: string, text: string])[];

const WAITING_REMEDY = 'A node cannot wait: a reply or a timer arrives in a later call.';
const TIMEOUT = { kind: 'limit', isSlow: true, isTimeout: true } as const;

/** Returns the lines of a trace that are in the student's files. */
export function locateTrace(trace: string, files: SourceFiles): readonly Location[] {
  const entryPath = files[0]?.[0] ?? '';
  const textByPath = new Map(files);
  const lines = new SourceLines(entryPath, textByPath);
  const frames = trace.matchAll(/^.{0,500}\bstudent[\\/](.{1,200}?\.\w+)(?::|", line )(\d+)/gm);
  return [...frames].flatMap(([, name = '', line]) => {
    const path = join(dirname(entryPath), name);
    if (textByPath.has(path)) return [lines.locate(path, Number(line))];
    // The copy of a file such as RAFT.GO has an extension in small letters, because Go demands that.
    return path.toLowerCase() === entryPath.toLowerCase() ? [lines.locate(entryPath, Number(line))] : [];
  });
}

function describeError(report: ErrorReport, stack: readonly Location[]): CodeError {
  const { kind, message = '', remedy = '', refusedPath } = report;
  switch (kind) {
    case 'syntax':
    case 'import':
      return {
        kind: kind === 'import' ? 'convention' : kind,
        message: truncateAndSanitize(message),
        ...(remedy && { remedy: truncateAndSanitize(remedy) }),
        ...(refusedPath && { refusedPath }),
        isLoadFailure: true,
      };
    case 'convention':
    case 'exception': {
      // The innermost line is often in a small helper, and the mistake in one of its callers.
      const callers = stack.slice(1, 4).map(({ file, line }) => `${file}:${line}`);
      const callersText = callers.length > 0 ? `This line was called from ${callers.join(', from ')}.` : '';
      const advice = truncateAndSanitize(`${callersText} ${remedy}`.trim());
      return { kind, message: truncateAndSanitize(message), ...(advice && { remedy: advice }) };
    }
    case 'recursion':
      return explainRecursion(stack);
    case 'loop': {
      const loopRemedy = `Check the condition of the loop around this line. ${WAITING_REMEDY}`;
      return { ...TIMEOUT, message: 'The node seems to be in an endless loop.', remedy: loopRemedy };
    }
    case 'blocked': {
      const text = 'The node waits for ever, for a lock, a channel or a queue.';
      return { ...TIMEOUT, message: text, remedy: `It needs no locks. ${WAITING_REMEDY}` };
    }
    case 'memory':
      return { ...OUT_OF_MEMORY_ERROR, remedy: 'Look for data that grows without end.', isSlow: true };
    default:
      return unreachable(kind);
  }
}

export function explainReport(report: ErrorReport, files: SourceFiles): CodeError {
  const stack = locateTrace(report.trace, files);
  const fields = Object.entries(report.fields ?? {}).map((field) => field.map(truncateAndSanitize));
  return {
    ...(stack[0] && { location: stack[0] }),
    ...describeError(report, stack),
    ...(fields.length > 0 && { fields: Object.fromEntries(fields) }),
  };
}

/** Reads the last words of a runtime that has ended the process. Returns undefined unless they name a student's line. */
export function explainCrash(output: string, files: SourceFiles): CodeError | undefined {
  if (locateTrace(output, files).length === 0) return undefined;
  const message = /^(?:fatal error|panic|Fatal Python error):.*/m.exec(output)?.[0];
  const report = { trace: output, message: message ?? '' };
  // Python writes only the stack when its timer ends a loop within a built-in function.
  if (message === undefined) return explainReport({ ...report, kind: 'loop' }, files);
  if (message.includes('out of memory')) return explainReport({ ...report, kind: 'memory' }, files);
  const kind = message.includes('stack overflow') ? 'recursion' : 'exception';
  return { ...explainReport({ ...report, kind }, files), isSlow: true };
}
