/**
 * Runs the examples of the documentation, and checks that they behave as documented. An example is a code block with a
 * tag, such as `run` or `server`, after the language name.
 */

import { rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { Cluster, type KeyChange, connect as connectToStore } from '../src/index.ts';
import { runInProcess } from './cli/fake-context.ts';
import { parseCommandLine } from './cli/parse.ts';
import {
  PAGES,
  compileExample,
  maskNumbers,
  expectDocumentedOutput,
  findCodeBlocks,
  makeProject,
  startServerProgram,
} from './support/readme.ts';
import { until } from './support/until.ts';

/** A command of a `console` block, and the output that the documentation shows for it. */
interface ConsoleStep {
  readonly command: string;
  readonly output: string;
}

function parseSteps(tag: string): readonly ConsoleStep[] {
  const parts = findCodeBlocks(tag).join('').split(/^\$ /m).slice(1);
  expect(parts, `the commands of the code block "${tag}"`).not.toEqual([]);
  return parts.map((part) => {
    const [command = '', ...lines] = part.trimEnd().split('\n');
    return { command, output: lines.join('\n') };
  });
}

/** Returns the column headings of a table. */
function parseHeadings(table = ''): readonly string[] {
  return table.split('\n')[0]?.split(/ +/) ?? [];
}

describe('the documentation', () => {
  const folder = makeProject();
  let cluster: Cluster;
  const getAddress = (id: number): string => cluster.node(id).client;
  const readStatusTable = async (): Promise<string> => (await runInProcess(['status', '-e', getAddress(1)])).out;

  beforeAll(async () => {
    cluster = await Cluster.start({ nodes: 3, seed: 1, clientPorts: true });
    await cluster.leader();
  });

  afterAll(async () => {
    await cluster.stop();
    rmSync(folder, { recursive: true, force: true });
  });

  test('program 1 prints what its comments say', () => expectDocumentedOutput(1, folder));

  test('the first example of a lock writes its report, and releases the lock', async () => {
    await using client = cluster.client();
    const makeReport = async (): Promise<string> => `locks: ${(await client.scan('locks/')).length}`;
    await compileExample(findCodeBlocks('lock').join(''))({ client, makeReport });
    expect(await client.getText('report')).toBe('locks: 1');
    expect(await client.clear('')).toBe(1);
  });

  test('the first example of a watch prints a new value and a deletion', async () => {
    await using client = cluster.client();
    const lines: string[] = [];
    const console = { log: (line: string) => lines.push(line) };
    const watching = compileExample(findCodeBlocks('watch').join(''))({ client, console });
    await client.set('config/color', 'green');
    await client.delete('config/color');
    await expect.poll(() => lines).toEqual(['config/color=green', 'config/color was deleted']);
    await client.close();
    await watching;
  });

  test('one application server wins the leader lock, and the other takes over when the lock is deleted', async () => {
    const servers = [1, 2].map((id) => startServerProgram(findCodeBlocks('lead').join(''), folder, getAddress(id)));
    await until('one server is the leader', () => servers.flat().length === 1);
    const client = cluster.client();
    // If the other server is still starting, the same server acquires the lock again. The lock is therefore deleted
    // repeatedly.
    await until('the other server is the leader', async () => {
      await client.delete('leader');
      return servers.every((lines) => lines.length > 0);
    });
  });

  test('an application server loads its configuration, and follows it through a compaction', async () => {
    const client = cluster.client();
    await client.set('config/color', 'green');
    await client.set('config/size', '1');
    await client.set('other', '');
    await client.delete('other');
    await cluster.compactHistory();
    const lines = startServerProgram(findCodeBlocks('config').join(''), folder, getAddress(1));
    await expect.poll(() => lines).toEqual(['{"config/color":"green","config/size":"1"}']);
    await client.set('config/color', 'blue');
    await expect.poll(() => lines.at(-1)).toBe('{"config/color":"blue","config/size":"1"}');

    await cluster.holdWatches();
    await client.delete('config/size');
    await client.set('config/color', 'red');
    await client.set('other', '');
    await cluster.compactHistory();
    await cluster.releaseWatches();
    await expect.poll(() => lines.at(-1)).toBe('{"config/color":"red"}');

    await client.delete('config/color');
    await expect.poll(() => lines.at(-1)).toBe('{}');
    await client.clear('');
  });

  test.each([
    ['one cluster', 1, 'config/'],
    ['shards', 2, '{config}/'],
  ])('that server writes nothing, and loads once for a transaction, on %s', async (_, clusterCount, prefix) => {
    const clusters = await Promise.all(
      Array.from({ length: clusterCount }, () => Cluster.start({ nodes: 1, clientPorts: true })),
    );
    onTestFinished(async () => void (await Promise.all(clusters.map((each) => each.stop()))));
    const endpoint = clusters.map((each) => each.node(1).client).join('+');
    const client = await connectToStore(endpoint);
    onTestFinished(() => client.close());
    const lines = startServerProgram(findCodeBlocks('config').join('').replaceAll('config/', prefix), folder, endpoint);
    await expect.poll(() => lines).toEqual(['{}']);

    await client.transaction((tx) => {
      for (let i = 0; i < 50; i++) tx.set(`${prefix}flag-${i}`, 'on');
    });
    await until('the server has loaded the flags', () => lines.length > 1);
    await client.clear(prefix);
    await expect.poll(() => lines.at(-1)).toBe('{}');
    await client.set(`${prefix}last`, '');
    await expect.poll(() => lines.at(-1)).toContain('last');
    expect(lines).toHaveLength(4);
    expect(await client.scan('')).toHaveLength(1);
  });

  test.each([1, 2, 3, 4, 5])('a program that ends at its change %i resumes its watch without a loss', async (count) => {
    await using client = cluster.client();
    const prefix = `orders-${count}/`;
    const keys = ['a', 'b', 'c', 'd', 'e', 'last'].map((name) => prefix + name);
    for (const part of [keys.slice(0, 2), keys.slice(2, 5), keys.slice(5)]) {
      await client.transaction((tx) => part.forEach((key) => tx.set(key, '')));
    }

    const program = compileExample(findCodeBlocks('resume').join('').replace('orders/', prefix));
    const handled = new Set<string>();
    let position: number | undefined;
    const runUntil = (handledCount: number): unknown =>
      program({
        client,
        loadPosition: () => position,
        handle: (change: KeyChange) => handled.add(String(change.key)),
        savePosition(revision: number) {
          position = revision;
          if (handled.size === handledCount || handled.has(`${prefix}last`)) throw new Error('The program ends');
        },
      });
    await expect(runUntil(count)).rejects.toThrow('The program ends');
    await expect(runUntil(Infinity)).rejects.toThrow('The program ends');
    expect([...handled]).toEqual(keys);
    await client.clear(prefix);
  });

  test('the demo script prints the documented output', async () => {
    const [scriptText = ''] = findCodeBlocks('script');
    writeFileSync(join(folder, 'isolated.txt'), scriptText);
    const options = ['--nodes', '3', '--seed', '1', '--script', join(folder, 'isolated.txt')];
    const { out } = await runInProcess(['demo', ...options]);
    expect(maskNumbers(out)).toBe(maskNumbers(scriptText));
  });

  test.each(parseSteps('server'))('server: $command', async ({ command, output }) => {
    const [, request] = /^echo '(.*)' \| nc -w 1 127\.0\.0\.1 9001$/.exec(command) ?? [];
    const [host = '', port = ''] = getAddress(1).split(':');
    const socket = connect(Number(port), host);
    socket.end(`${request}\n`);
    expect(maskNumbers(await text(socket))).toBe(`${maskNumbers(output)}\n`);
  });

  test('the commands work in the documented order', async () => {
    for (const { command, output } of parseSteps('cli')) {
      expect(command).toMatch(/^npx oxide-kv /);
      const args = command.split(' ').slice(2);
      const { out } = await runInProcess(args, { env: { OXIDE_KV_ENDPOINT: getAddress(2) } });
      expect(maskNumbers(out.trimEnd()), command).toBe(maskNumbers(output));
    }
  });

  test('the status table has the documented columns, and shows one leader', async () => {
    const [step] = parseSteps('status');
    expect(parseHeadings(await readStatusTable())).toEqual(parseHeadings(step?.output));
    // On a busy machine, a follower may be asking for pre-votes at the moment at which it reports its role.
    await expect
      .poll(async () => (await readStatusTable()).match(/(?<= )(?:leader|follower)(?= )/g)?.toSorted())
      .toEqual(['follower', 'follower', 'leader']);
  });

  test('the check command prints the documented verdict for the example history', async () => {
    const file = join(folder, 'history.jsonl');
    writeFileSync(file, findCodeBlocks('history').join(''));
    const [step] = parseSteps('check');
    const args = step?.command.split(' ').slice(2) ?? [];
    const result = await runInProcess(args.map((arg) => (arg === 'history.jsonl' ? file : arg)));
    expect(result).toMatchObject({ code: 1, out: `${step?.output}\n` });
  });

  test('has a systemd unit whose command has only options that exist', () => {
    const joinedLines = PAGES.join('\n').replaceAll('\\\n', '');
    const words = /^ExecStart=.* oxide-kv (.*)$/m.exec(joinedLines)?.[1]?.split(/ +/) ?? [];
    expect(words[0]).toBe('node');
    expect(() => parseCommandLine(words)).not.toThrow();
  });

  test('mentions only commands and options that exist', () => {
    const matches = PAGES.join('\n').matchAll(
      /^ *```(?:sh|console)[^\n]*\n(?<block>.*?)^ *```$|^\| `(?<cell>[^`]+)`/gms,
    );
    const shellText = Array.from(matches, ({ groups }) => groups?.['block'] ?? groups?.['cell']).join('\n');
    const lines = Array.from(shellText.matchAll(/npx oxide-kv ([\w-]+)( [^|&>\n]*)?/g));
    expect(lines).not.toEqual([]);
    for (const [line, name = '', rest = ''] of lines) {
      expect(() => parseCommandLine([name, ...rest.split(' ').filter(Boolean)]), line).not.toThrow();
    }
  });
});
