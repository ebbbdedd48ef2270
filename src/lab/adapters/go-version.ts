/** Tells code that does not compile from code that may only need a newer Go than this machine has. */

import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { readSource } from '../load/sources.ts';
import type { CodeError } from '../protocol.ts';

interface GoVersion {
  /** A text such as `1.19.8`. */
  readonly text: string;
  readonly minor: number;
}

/** What a student's go.mod says. The name is empty, and the version is 0, if it says nothing. */
interface GoModule {
  readonly name: string;
  readonly minorVersion: number;
}

/** Parses the value of `GOVERSION`. The minor version is 0 if there is none. */
export function parseGoVersion(value: string): GoVersion {
  const [, text = '', minor = 0] = /go(1\.(\d+)[\w.]*)/.exec(value) ?? [];
  return { text, minor: Number(minor) };
}

/** Reads the nearest go.mod in or above `folder`, which is the one that Go would use. */
export function readGoModule(folder: string): GoModule {
  const path = join(folder, 'go.mod');
  if (!existsSync(path) && dirname(folder) !== folder) return readGoModule(dirname(folder));

  let text = '';
  try {
    text = readSource(path);
  } catch {
    // The lab builds with a go.mod of its own, so it can do without this one.
  }
  const name = /^[ \t]*module[ \t]+"?([\w./~-]{1,500})/m.exec(text)?.[1] ?? '';
  return { name, minorVersion: Number(/^[ \t]*go[ \t]+1\.(\d{1,4})/m.exec(text)?.[1] ?? 0) };
}

/** Names the version in an error of the compiler. If the module asks for a newer one, the error is not the student's. */
export function addGoVersion(error: CodeError, version: GoVersion, { minorVersion }: GoModule): CodeError {
  if (minorVersion <= version.minor) return { ...error, message: `${error.message} (Go ${version.text})` };
  return {
    kind: 'lab',
    message: `go.mod asks for Go 1.${minorVersion}, and the node does not compile with Go ${version.text}.`,
    remedy: `Install Go 1.${minorVersion} or later from https://go.dev/dl. This error may be due to the older version:`,
    others: [error],
  };
}
