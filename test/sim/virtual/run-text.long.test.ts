/** Tests that a run survives its encoding as text, and that an invalid text is rejected with a reason. */

import { expect, onTestFinished, test } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { crc32 } from '../../../src/lib/crc32.ts';
import { parseScript, runScript } from '../../../src/script/script.ts';
import { mutantRegistry } from '../../../src/sim/mutants/index.ts';
import { decodeRun, encodeRun, packBytes, type SharedRun, unpackBytes } from '../../../src/sim/virtual/run-text.ts';
import { VirtualCluster } from '../../../src/sim/virtual/virtual-cluster.ts';

const RUN: SharedRun = {
  hasMutant: true,
  commands: [
    { atMs: 0.125, text: 'set x ✓' },
    { atMs: 0.125, text: 'crash n1' },
  ],
  endMs: 300.5,
};

/** Creates a text with a valid checksum for any body. */
function forgeText(body: string): string {
  return `okv2.${body}.${crc32(encodeUtf8(body)).toString(16).padStart(8, '0')}`;
}

test('a text holds the commands, the duration and the mutant of the current run only', async () => {
  const cluster = await VirtualCluster.start({ nodes: 3, seed: 5, mutantName: 'log-without-sync', mutantRegistry });
  onTestFinished(() => cluster.stop());
  await runScript(parseScript('run 500ms\ncrash n1\nrun 250ms'), cluster, () => undefined);
  const commands = [{ atMs: 500, text: 'crash n1' }];
  expect(await decodeRun(await cluster.time.share())).toEqual({ hasMutant: true, commands, endMs: 750 });

  await cluster.time.restart({ nodes: 3, seed: 1, timeoutOrder: [] });
  expect(await decodeRun(await cluster.time.share())).toEqual({ hasMutant: false, commands: [], endMs: 0 });
});

test('a text is decoded exactly, even with punctuation around it', async () => {
  expect(await decodeRun(`(${await encodeRun(RUN)}).`)).toEqual(RUN);
});

test('a text is rejected with a reason if it is truncated, too long, of another format or not a run', async () => {
  const text = await encodeRun(RUN);
  await expect(decodeRun('hello')).rejects.toThrow('does not look like');
  await expect(decodeRun(text.slice(0, -1))).rejects.toThrow('does not look like');
  await expect(decodeRun('x'.repeat(9_000_000))).rejects.toThrow('characters');
  for (const format of [1, 3]) {
    const reason = `format ${format}, and this version of oxide-kv knows format 2`;
    await expect(decodeRun(text.replace('okv2', `okv${format}`))).rejects.toThrow(reason);
  }
  await expect(decodeRun(forgeText('____'))).rejects.toThrow('cannot be unpacked');
  await expect(decodeRun(forgeText(await packBytes(new Uint8Array(9_000_000))))).rejects.toThrow('cannot be unpacked');
  await expect(decodeRun(forgeText(await packBytes(encodeUtf8('hello'))))).rejects.toThrow('its contents are invalid');
});

test('a change of any character of the body is detected by the checksum', async () => {
  const text = await encodeRun(RUN);
  for (let i = text.indexOf('.') + 1; i < text.lastIndexOf('.'); i++) {
    const damagedText = text.slice(0, i) + (text[i] === 'A' ? 'B' : 'A') + text.slice(i + 1);
    await expect(decodeRun(damagedText)).rejects.toThrow('its checksum is wrong');
  }
});

test.each([
  ['commands are out of order', [2, 1]],
  ['last command comes after its end', [1, 301]],
])('a run is rejected if its %s', async (_, timesMs) => {
  const commands = timesMs.map((atMs) => ({ atMs, text: 'heal' }));
  await expect(decodeRun(await encodeRun({ ...RUN, commands }))).rejects.toThrow('its contents are invalid');
});

test.each([-1, Number.NaN, Infinity])('a run is rejected if it ends at %d ms', async (endMs) => {
  const text = await encodeRun({ ...RUN, commands: [] });
  const bytes = Buffer.from(await unpackBytes(at(text.split('.'), 1)));
  // The end is the last field, and takes eight bytes.
  const offset = bytes.length - 8;
  expect(bytes.readDoubleLE(offset)).toBe(RUN.endMs);
  bytes.writeDoubleLE(endMs, offset);
  await expect(decodeRun(forgeText(await packBytes(bytes)))).rejects.toThrow('its contents are invalid');
});
