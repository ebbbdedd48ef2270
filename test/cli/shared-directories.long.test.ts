/** In a directory that several users share, no name is fixed, and the file of another user decides nothing. */

import { execFileSync } from 'node:child_process';
import { chmodSync, lchownSync, mkdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { openOutput } from '../../src/cli/io/output-file.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { skipBecause } from '../support/requirements.ts';
import { createFakeContext } from './fake-context.ts';

const STRANGER = 61_001;

/** Lets another user create something in a new shared directory, and returns its path. */
function plant(create: (path: string) => void): string {
  const path = join(temporaryDirectory(), 'planted');
  chmodSync(dirname(path), 0o1777);
  create(path);
  lchownSync(path, STRANGER, STRANGER);
  return path;
}

async function save(path: string): Promise<void> {
  const context = createFakeContext({});
  const file = openOutput(path, context, context.watchSignals());
  await file.write('private');
  await file.commit();
  file.abort();
}

describe(
  'an output file',
  skipBecause(process.getuid?.() === 0 ? undefined : 'needs root, to act as two users'),
  () => {
    test("takes neither owner nor mode from a stranger's file", async () => {
      const file = plant((path) => writeFileSync(path, ''));
      const nestedFile = join(plant(mkdirSync), 'file');
      writeFileSync(nestedFile, '');
      lchownSync(nestedFile, STRANGER, STRANGER);

      for (const path of [file, nestedFile]) {
        await save(path);
        expect(statSync(path)).toMatchObject({ uid: 0, mode: 0o100600 });
      }
    });

    test("is not written through a stranger's link or pipe", async () => {
      const victim = join(temporaryDirectory(), 'victim');
      writeFileSync(victim, 'unchanged');
      const link = plant((path) => symlinkSync(victim, path));
      const directoryLink = plant((path) => symlinkSync(dirname(victim), path));
      const pipe = plant((path) => execFileSync('mkfifo', [path]));

      for (const path of [link, join(directoryLink, 'victim'), pipe]) {
        await expect(save(path)).rejects.toThrow('belongs to another user');
      }
      expect(readFileSync(victim, 'utf8')).toBe('unchanged');
    });

    test.each(['', '/', '/.'])("is not written through our own link to a stranger's link%s", async (suffix) => {
      const directoryLink = plant((path) => symlinkSync(temporaryDirectory(), path));
      const ownLink = join(temporaryDirectory(), 'backups');
      symlinkSync(directoryLink + suffix, ownLink);

      await expect(save(join(ownLink, 'file'))).rejects.toThrow('belongs to another user');
    });
  },
);
