/** Compares the examples in src/kv/README.md with what the state machine does. */

import { describe, expect, test } from 'vitest';
import { decodeCommand } from '../../src/kv/command-codec.ts';
import { type Operation, createPut } from '../../src/kv/operation.ts';
import { at } from '../../src/lib/assert.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';
import { ENTRY_HEADER_BYTES } from '../../src/raft/entry.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';
import { isTombstone } from '../../src/storage/version-engine.ts';
import { SoloNode } from '../node/solo.ts';
import { KvScript } from '../support/kv-script.ts';
import { findCodeBlocks, readPage } from '../support/readme.ts';

const PAGE = readPage('src/kv/README.md');

function readLines(tag: string): readonly string[] {
  return at(findCodeBlocks(tag, PAGE), 0).trimEnd().split('\n');
}

/** Reads a listing whose columns are at least two spaces apart. */
function readTable(tag: string): readonly (readonly string[])[] {
  return readLines(tag).map((line) => line.split(/ {2,}/));
}

describe('the chapter on the state machine', () => {
  test('shows the versions of a key, and what reads and a watch see of them', () => {
    const engine = new MemoryEngine();
    const script = new KvScript(engine);
    const table = readTable('versions');
    const writes = at(table, 1).slice(1);
    const revisions = writes.map((write) => Number(script.run(write).split('rev=')[1]));

    const describeNewVersion = (revision: number): string => {
      const version = engine.get('color', revision);
      if (version?.revision !== revision) return '-';
      return isTombstone(version) ? 'tombstone' : version.value;
    };
    const read = (revision: number): string =>
      /(?:color=|rejected: )(\w+)/.exec(script.run(`get color rev=${revision}`))?.[1] ?? 'absent';
    const newVersions = revisions.map(describeNewVersion);
    const readsBefore = revisions.map(read);
    script.run('compact 4');

    expect(table).toEqual([
      ['revision', ...revisions.map(String)],
      ['write', ...writes],
      ['new version', ...newVersions],
      ['read', ...readsBefore],
      ['read after compact', ...revisions.map(read)],
    ]);
    expect(script.run('changes color after=4')).toBe('color gone @5\ncolor=blue @6\nrev=6');
  });

  test('shows the results of two competing transactions', () => {
    const script = new KvScript(new MemoryEngine());
    const lines = readLines('transaction');
    const commands = lines.filter((line) => line.startsWith('> '));
    expect(lines).toEqual(commands.flatMap((line) => [line, ...script.run(line.slice(2)).split('\n')]));
  });

  test('shows the log entries of a lease that is renewed once', () => {
    const solo = new SoloNode({ voters: [1] });
    solo.runTurns(10_000);
    const startMs = solo.nowMs;
    const rows = [['time', 'log entry', 'comes from', 'lock exists']];

    const runAndRecord = (elapsedMs: number, operation?: Operation): void => {
      const lastIndex = solo.node.status().raft.last.index;
      if (operation !== undefined) solo.submit(createWriteRequest(operation));
      solo.runTurns(elapsedMs);

      for (const { chunk, start, end } of solo.node.inspector.readLog(lastIndex)) {
        const command = decodeCommand(chunk, start + ENTRY_HEADER_BYTES, end);
        if (command.kind !== 'operation' || command.operation.kind === 'leaseClock') continue;
        const { kind } = command.operation;
        const source = kind === operation?.kind ? 'the client' : 'the leader';
        rows.push([`${(solo.nowMs - startMs) / 1000} s`, kind, source, solo.node.status().keys > 0 ? 'yes' : 'no']);
      }
    };
    runAndRecord(0, { kind: 'leaseGrant', id: 7n, ttlSeconds: 10 });
    runAndRecord(0, createPut('lock', '', 7n));
    runAndRecord(4000, { kind: 'leaseKeepAlive', id: 7n });
    while (solo.nowMs < startMs + 20_000) runAndRecord(500);

    expect(readTable('lease')).toEqual(rows);
  });
});
