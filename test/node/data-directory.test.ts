/**
 * Tests a running node whose data directory is deleted, restored, replaced by a copy, or taken over by another process.
 */

import { describe, expect, test } from 'vitest';
import { createDelete, createPut } from '../../src/kv/operation.ts';
import type { Reply, Request } from '../../src/net/protocol.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';
import type { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import { openStore } from '../../src/storage/open-store.ts';
import type { EngineKind } from '../../src/storage/version-engine.ts';
import { createGetRequest, extractValue } from '../support/requests.ts';
import { SoloNode, createDisk } from './solo.ts';

/** This is longer than the interval between two checks of the directory. */
const PAST_NEXT_CHECK_MS = 600;
const SUBDIRECTORIES: readonly string[] = ['wal', 'snapshots', 'lsm'];
const GET_REQUEST: Request = createGetRequest('a');

function startNode(fs: CrashFileSystem, engine: EngineKind, seed: number): SoloNode {
  const solo = new SoloNode({
    fs,
    seed,
    voters: [1],
    openStore: (disk, directory) => openStore({ fs: disk, directory, choice: { kind: engine } }),
  });
  solo.runTurns(10_000);
  return solo;
}

const putRequest = (value: string): Request => createWriteRequest(createPut('a', value));

function sendRequest(solo: SoloNode, request: Request): Reply | undefined {
  const replies = solo.submit(request);
  solo.runTurns();
  return replies[0];
}

function copyTree(fs: CrashFileSystem, from: string, to: string): void {
  fs.makeDirectory(to);
  for (const name of fs.list(from)) {
    if (SUBDIRECTORIES.includes(name)) copyTree(fs, `${from}/${name}`, `${to}/${name}`);
    else fs.overwriteFile(`${to}/${name}`, fs.peekFile(`${from}/${name}`));
  }
}

describe.each(['memory', 'lsm'] as const)('a node with the %s engine', (engine) => {
  const rejection = { kind: 'error', code: 'storage_full', message: expect.stringContaining('was deleted') };

  test('rejects writes and serves reads while its directory is gone', () => {
    const fs = createDisk();
    const solo = startNode(fs, engine, 1);
    expect(sendRequest(solo, putRequest('1'))).toMatchObject({ kind: 'done' });
    fs.rename('data', 'aside');
    solo.runTurns(PAST_NEXT_CHECK_MS);
    for (const request of [putRequest('2'), createWriteRequest(createDelete('a'))]) {
      expect(sendRequest(solo, request)).toMatchObject(rejection);
    }
    const compactionReplies = solo.submit({ kind: 'compact' });
    solo.runTurns(PAST_NEXT_CHECK_MS);
    expect(compactionReplies).toEqual([]);
    expect(extractValue(sendRequest(solo, GET_REQUEST))).toBe('1');
    expect(solo.node.status()).toMatchObject({
      storage: 'exhausted',
      problems: [expect.stringContaining('its data directory was deleted or replaced')],
    });
    fs.rename('aside', 'data');
    solo.runTurns(PAST_NEXT_CHECK_MS);
    expect(sendRequest(solo, putRequest('3'))).toMatchObject({ kind: 'done' });
    expect(solo.node.status()).toMatchObject({ storage: 'ok', problems: [] });
  });

  test('does not assume that its directory is back when the check fails for lack of a file descriptor', () => {
    const fs = createDisk();
    const solo = startNode(fs, engine, 1);
    fs.rename('data', 'aside');
    solo.runTurns(PAST_NEXT_CHECK_MS);
    fs.intercept = ({ kind }) => (kind === 'list' ? { kind: 'error', errno: 'EMFILE' } : undefined);
    solo.runTurns(PAST_NEXT_CHECK_MS);
    expect(sendRequest(solo, putRequest('1'))).toMatchObject(rejection);
  });

  test('detects that its directory was replaced by a copy', () => {
    const fs = createDisk();
    const solo = startNode(fs, engine, 1);
    expect(sendRequest(solo, putRequest('1'))).toMatchObject({ kind: 'done' });
    copyTree(fs, 'data', 'copy');
    fs.rename('data', 'aside');
    fs.rename('copy', 'data');
    sendRequest(solo, putRequest('2'));
    solo.runTurns(PAST_NEXT_CHECK_MS);
    expect(sendRequest(solo, putRequest('3'))).toMatchObject(rejection);
  });

  test('stops when a second process starts on its directory, and the second process has every acknowledged write', () => {
    const fs = createDisk();
    const solo = startNode(fs, engine, 1);
    expect(sendRequest(solo, putRequest('1'))).toMatchObject({ kind: 'done' });
    const secondProcess = startNode(fs, engine, 2);
    solo.runTurns(PAST_NEXT_CHECK_MS);
    for (const request of [putRequest('2'), GET_REQUEST]) {
      expect(sendRequest(solo, request)).toMatchObject({ kind: 'error', code: 'storage_failed' });
    }
    expect(solo.node.status().problems).toEqual([
      'It has stopped: Another process has started on "data", whose lock was removed. This process stops, because only one process may write to the directory',
    ]);
    expect(extractValue(sendRequest(secondProcess, GET_REQUEST))).toBe('1');
    expect(sendRequest(secondProcess, putRequest('3'))).toMatchObject({ kind: 'done' });
  });
});
