/**
 * Tests that a student's code either loads and runs, or produces an error that shows the source line and suggests a
 * fix.
 */

import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { loadProgram } from '../../../src/lab/load/load-program.ts';
import type { EventResult } from '../../../src/lab/protocol.ts';
import { createNodeSource, writeFiles } from '../student-files.ts';
import { START, TIMER, readError, readState, runEvent } from './events.ts';

const readPrintedLines = ({ effects }: EventResult): readonly string[] =>
  effects.flatMap((effect) => (effect.kind === 'print' ? [effect.text] : []));

describe('loading', () => {
  test.each([
    ['./a', 'a.ts'],
    ['./a.ts', 'a.ts'],
    ['./a.js', 'a.ts'],
    ['./a.js', 'a.js'],
    ['./a.mjs', 'a.mts'],
    ['./a', 'a/index.ts'],
  ])('an import of %s finds %s', (specifier, file) => {
    const raft = createNodeSource('this.currentTerm = term;', {
      top: `import { term } from '${specifier}';`,
    });
    expect(readState({ 'raft.ts': raft, [file]: 'export const term = 7;' }).currentTerm).toBe(7);
  });

  test.each([
    ['type imports from missing files', "import type { A } from './no'; import { B } from 'oxide-kv'; let b: B;", '7'],
    ['enums', 'const enum Term { Six = 6, Seven }', 'Term.Seven'],
    ['a shebang and a byte order mark', '\ufeff#!/usr/bin/env node', '7'],
    ['variables named like globals', 'const process = 3, Date = 4;', 'process + Date'],
    ['instanceof checks for Date', '', '({}) instanceof Date ? 0 : 7'],
    ['debug switches in environment variables', 'const isDebug = process.env.DEBUG;', 'isDebug ? 0 : 7'],
    [
      'keywords in literals and property names',
      'const a = { for: () => 7, async: 1, await: 2 }; /while (a)/; `${1}(${2}for (;;)`;',
      'a.for() // await x',
    ],
    [
      'arrow functions',
      'type F = (a: number) => number; const f = <T,>(a?: T) => (): { b: T } => ({ b: a ?? 7 });',
      'true ? ((n: number) => n)(f()().b) : 0',
    ],
    [
      'loops of every form',
      'let n = 0; a: for (const i of [1, 2]) for (;;) { n++; continue a; } do n++; while (n < 5); if (n < 0) for (const k in {}) n = 0; else n += 2;',
      'n',
    ],
    ['type assertions on strings', "const a = 'seven' as const, b = { as: 'ab' };", 'a.length + b.as.length'],
    ['using', 'let n = 6; { using a = { [Symbol.dispose]: () => n++ }; }', 'n'],
    ['using in a loop', 'let n = 6; for (using a of [{ [Symbol.dispose]: () => n++ }]);', 'n'],
    ['import.meta.main', 'let n = 7; if (import.meta.main) for (;;) n++;', 'n'],
    [
      'the paths in import.meta',
      "const { url, filename, dirname } = import . meta, isOwn = import.meta.resolve('./raft.ts') === url;",
      "isOwn && url.startsWith('file:') && filename.startsWith(dirname) ? filename.slice(dirname.length + 1).length : 0",
    ],
    [
      'the words import.meta elsewhere',
      "const a = { import: { meta: 'import.meta' } };",
      "a.import.meta.indexOf('meta')",
    ],
    ['new regular expressions', 'const a = /(?i:A)[[a-z]--[b]](?<n>1)|(?<n>2)/dv;', "a.test('ac1') ? 7 : 0"],
    [
      'namespaces without values',
      'namespace A.B { export type F = <const T>(a: T) => { class: T }; export declare const a: 1; } ' +
        'declare namespace C { namespace D { const a: 1 } } declare global { namespace E { var a: 1 } }',
      '7',
    ],
    [
      'members that are named like modifiers',
      'class A { accessor = 3; #await = 4; namespace() { const accessor = this.#await; return this.accessor + accessor; } }',
      'new A().namespace()',
    ],
  ])('supports %s', (_, top, term) => {
    expect(readState(createNodeSource(`this.currentTerm = ${term}`, { top })).currentTerm).toBe(7);
  });

  test.each([
    ["import config from './a.json' with { type: 'json' };", '{"term":7}'],
    ['import config from "./a.json" with { "type": "json" };', '\ufeff\r\n{\r\n  "term": 7\r\n}\r\n\r\n'],
    ["import config from './a.json';", '{"term":7}'],
    ["import * as a from './a.json' with { type: 'json' }; const config = { term: a.default[0] };", '[7]'],
    ["import { config } from './b.ts';", '{"term":7}'],
    ["const config = require('./a');", '{"term":7}'],
  ])('reads JSON with %s', (top, json) => {
    const raft = createNodeSource('this.currentTerm = config.term;', { top });
    const reexport = "export { default as config } from './a.json' with { type: 'json' };";
    expect(readState({ 'raft.ts': raft, 'a.json': json, 'b.ts': reexport }).currentTerm).toBe(7);
  });

  test.each([
    ["import { term } from './a.ts';", 'export const other = 7;', "export 'term'"],
    ["import { term } from './a.ts';", 'const term = 7;', "export 'term'"],
    ["import { term } from './a.ts';", 'const term = 7; // It belongs to this module.', "export 'term'"],
    ['import { térm$ as term } from "./a.ts";', 'export const term = 7;', "export 'térm$'"],
    ["import { term } from './a.ts';", 'export type term = 7;', "export 'term'"],
    ["import { term } from './a.ts'; class A extends term {}", 'export {};', "export 'term'"],
    ["import { all } from './a.ts'; const [term] = [...all];", 'export {};', "export 'all'"],
    ["import term from './a.ts';", 'export const term = 7;', 'have a default export'],
    ["import term from './a.ts';", 'const term = 7;', 'have a default export'],
  ])('%s does not load if that file says: %s', (top, text, lack) => {
    const error = readError({ 'raft.ts': createNodeSource('this.currentTerm = term;', { top }), 'a.ts': text }, START);
    expect(error).toMatchObject({ message: `'./a.ts' does not ${lack}.`, isLoadFailure: true });
    expect(error.location).toMatchObject({ file: 'raft.ts', line: 1 });
  });

  test.each([
    ["import { T, term, unused } from './a.ts'; let t: T; enum E { T }", 'export type T = 1; export const term = 7;'],
    ["import { T, term } from './a.ts'; export { T };", 'export type T = 1; export const term = 7;'],
    ["import { term, later } from './a.ts'; later;", 'export const term = 7; export let later;'],
    ["import { term } from './a.ts';", 'const a = { term: 7 }; export const { term } = a;'],
    [
      "import { A, E, f } from './a.ts'; const term = A && f() + E.One;",
      'export abstract class A {} export const enum E { One = 1 } export function f(): 6; export function f() { return 6; }',
    ],
    ["import * as a from './a.ts'; const term = a.term ?? 7;", 'export {};'],
    ["var _a = require('./a.ts'); const term = _a.term ?? 7;", 'export {};'],
    ["import term from './a.ts';", 'module.exports = 7;'],
    ["import a from './a.ts'; const term = a.size + 7;", 'module.exports = new Map();'],
    ["import a from './a.ts'; const term = a.size + 7;", 'export = new Map();'],
    ["var _a: any = require('./a.ts'); const term = _a.term ?? 7;", 'export {};'],
    ["import { term } from './a'; '_a.json'; // _a.push()", 'export const term = 7;'],
    ["import { Größe, term } from './a.ts'; export { Größe };", 'export type Größe = 1; export const term = 7;'],
    [
      "import { f } from './a.ts'; export const g = () => f, term = 7; export { g as f };",
      "export * from './raft.ts';",
    ],
    [
      "import { get } from './a.ts'; export const n = 7; const term = get();",
      "import { n } from './raft.ts'; export const get = () => n;",
    ],
  ])('%s lacks no export if that file says: %s', (top, text) => {
    const raft = createNodeSource('this.currentTerm = term;', { top });
    expect(readState({ 'raft.ts': raft, 'a.ts': text }).currentTerm).toBe(7);
  });

  test.each([
    'export const six = 6, term = six + 1;',
    'export const a: Map<1, 2> = new Map<1, 2>([]), f = (b, c) => b + c,\n  term: number = f(3, 4)\nf(1, 2), f(3, 4)',
    'export const { a = 3, b } = { b: 3 }, [c, d = `${a}`] = [1], term = a + b + c;',
    'export let a: number, b, term = 1; a = 2, b = 4; term += a + b;',
    'export var a, term; term = 7; export const enum E { A, B }',
  ])('each variable of a declaration is exported: %j', (text) => {
    const raft = createNodeSource('this.currentTerm = term;', { top: "import { term } from './a.ts';" });
    expect(readState({ 'raft.ts': raft, 'a.ts': text }).currentTerm).toBe(7);
  });

  test('the text of a template is not taken for an import', () => {
    expect(readState(createNodeSource("console.log(`as '${this.role}'`);")).role).toBe('follower');
  });

  test('nodes do not share the value of a JSON file', () => {
    const raft = createNodeSource('console.log(a.push(0));', { top: "import a from './a.json';" });
    const program = loadProgram(writeFiles({ 'raft.ts': raft, 'a.json': '[]' }));
    for (const id of [1, 4]) program.handle(id, START, 0);
    for (const id of [1, 4]) expect(readPrintedLines(program.handle(id, TIMER, 0))).toEqual(['1']);
  });

  test('a missing JSON file is watched under its own name', () => {
    const files: string[] = [];
    const path = writeFiles(createNodeSource('', { top: "import './a.json';" }));
    loadProgram(path, { onFile: (file) => files.push(file), onIteration: () => {} }).handle(1, START, 0);
    expect(files).toEqual([path, join(dirname(path), 'a.json')]);
  });

  test('a field initializer can use the parameter property io', () => {
    const members = '#size = this.io.peers.length + 1;';
    expect(readState(createNodeSource('this.currentTerm = this.#size;', { members })).currentTerm).toBe(3);
  });

  test('a CommonJS file works', () => {
    const source = createNodeSource('this.currentTerm = 7;').replace('export default', 'module.exports =');
    expect(readState({ 'raft.js': source.replace('readonly io: any', 'io').replace(': string', '') }).currentTerm).toBe(
      7,
    );
  });

  test('nodes share no variables, and no variable survives a restart', () => {
    const body = 'globalThis.c ??= 0; console.log(++a, ++Raft.b, ++globalThis.c);';
    const program = loadProgram(writeFiles(createNodeSource(body, { top: 'let a = 0;', members: 'static b = 0;' })));
    for (const slot of [1, 2, 1]) {
      program.handle(1, START, 0, slot);
      expect(readPrintedLines(program.handle(1, TIMER, 0, slot))).toEqual(['1 1 1']);
    }
  });

  test.for([
    ['++a', { top: 'let a = 0;' }],
    ['(a = (a ?? 0) + 1)', { top: 'export let a' }],
    ['a.push(0)', { top: 'const b = 1, a: number[] = [];' }],
    ['a.add({}).size', { top: 'const a = new Set();' }],
    ['++Raft.a', { members: 'static a = 0;' }],
    ['(globalThis.a = (globalThis.a ?? 0) + 1)', {}],
    ['a()', { top: 'const a = ((n) => () => ++n)(0);' }],
    ['this.io.id === this.id ? 1 : 0', { top: 'const A = 1;', members: 'id = this.io.id;' }],
  ] as const)('nodes do not share the state behind the expression %s', ([expression, parts]) => {
    const program = loadProgram(writeFiles(createNodeSource(`console.log(${expression});`, parts)));
    for (const id of [1, 4]) program.handle(id, START, 0);
    for (const id of [1, 4]) expect(readPrintedLines(program.handle(id, TIMER, 0))).toEqual(['1']);
  });

  test('random numbers differ from each other, and are the same whenever the event is replayed', () => {
    const source = createNodeSource(
      'for (let i = 0; i < 10; i++) console.log(Math.random() + "", this.io.random() + "");',
    );
    const numbers = readPrintedLines(runEvent(source)).flatMap((line) => line.split(' '));
    expect(new Set(numbers.filter((n) => Number(n) >= 0 && Number(n) < 1)).size).toBe(20);
    expect(readPrintedLines(runEvent(source)).join(' ')).toBe(numbers.join(' '));
  });

  test('printed text is bounded and cannot control a terminal', () => {
    const lines = readPrintedLines(
      runEvent(createNodeSource('for (let i = 0; i < 5000; i++) console.error("\\x1b[2J".repeat(999));')),
    );
    // The limits are 20 lines plus a truncation notice, and 300 characters per line plus an ellipsis.
    expect(lines).toHaveLength(21);
    expect(lines.filter((line) => line.length > 301 || line.includes('\x1b'))).toEqual([]);
  });
});

describe('the state of a node', () => {
  const entry = { term: 1, command: 'a' };

  test.each([
    ['a placeholder entry at index 0', '', 1],
    ['a null placeholder', 'log = [null];', 1],
    ['a placeholder and an initial commitIndex of -1', 'commitIndex = -1;', 1],
    ['an unused index 0', 'log = [];', 1],
    ['a first entry at index 0', 'log = []; commitIndex = -1;', 0],
  ])('counts entries in a log with %s', (_, members, index) => {
    const body = `this.log[${index}] = ${JSON.stringify(entry)}; this.commitIndex = ${index};
      this.matchIndex = new Map([[2, ${index}], [3, ${index - 1}]]);`;
    expect(readState(createNodeSource(body, { members }))).toMatchObject({
      log: [entry],
      commitIndex: 1,
      matchIndex: { 2: 1, 3: 0 },
    });
  });

  test.each([
    ['[0, 0, 1, 2]', { 2: 1, 3: 2 }],
    ['{ 2: 1, 3: 2 }', { 2: 1, 3: 2 }],
    ['[0, 1, 2]', undefined],
    ['[1, 2]', undefined],
  ])('includes the matchIndex %s only if it is indexed by node id', (value, expected) => {
    expect(readState(createNodeSource(`this.matchIndex = ${value};`)).matchIndex).toEqual(expected);
  });

  test.each([
    ["this.role = 'LEADER';", { role: 'leader' }],
    ["this.role = 'pre-candidate';", { role: 'follower' }],
    ['this.votedFor = -1;', { votedFor: null }],
    [
      "this.log.push({ term: 1 }, { term: 1, command: 'NO-OP' });",
      { log: [1, 1].map((term) => ({ term, command: null })) },
    ],
  ])('is read correctly after the node executes %s', (body, expected) => {
    expect(readState(createNodeSource(body))).toMatchObject(expected);
  });
});

describe('error reporting', () => {
  test.each([
    ["this.role = 'leeder';", /spelled 'leeder'/],
    ["if (this.role === 'Follower') return;", /spelled 'Follower'/],
    ["this.role = 'master';", /role is 'master'/],
    ['await 1;', /async/],
    ['[].forEach(async (x) => x);', /async/],
    ['new Promise(() => {});', /Promise/],
    ['setTimeout(() => {}, 1);', /setTimeout/],
    ['globalThis.setInterval(() => {}, 1);', /setInterval/],
    ['try { Date.now(); } catch {}', /Date\.now/],
    ['new Date();', /Date/],
    ['process.exit(0);', /process\.exit/],
    ["require('node:fs');", /node:fs/],
    ['this.io.send(1, {});', /itself/],
    ['this.io.send(0, {});', /sends to 0/],
    ["this.io.send('2', {});", /sends to '2'/],
    ['this.io.send(2);', /message is undefined/],
    ['this.io.send(2, { a: { votes: new Set() } });', /votes is Set/],
    ['this.io.send(2, { reply() {} });', /reply is \[Function/],
    ['const a = {}; a.a = a; this.io.persist(a);', /contains itself/],
    ["this.io.persist('x'.repeat(1e6));", /larger/],
    ["this.io.setTimer('a', NaN);", /NaN/],
    ['this.io.apply(this.log[0]);', /io\.apply/],
    ['while (true) try { for (;;); } catch { break; }', /loop does not end/],
    ['do {} while (true);', /loop does not end/],
    ['for (const entry of this.log) this.log.push(entry);', /loop does not end/],
    ['for (let i = 0; i < 1; ) {\n for (const peer of this.io.peers) console.log(peer); }', /loop does not end/],
    ['const s = new Set([0]); s.forEach((n) => s.add(n + 1));', /again and again/],
    ['this.onTimer();', /calls itself/],
    ['for (;;) this.io.send(2, {});', /more than 2000/],
  ])('points to the line of the statement %s', (body, message) => {
    const error = readError(createNodeSource(body));
    expect(error).toMatchObject({ message: expect.stringMatching(message), remedy: expect.any(String) });
    expect(error.location).toEqual({ file: 'raft.ts', line: 7, source: body.split('\n')[0] });
  });

  test.each([
    ['a syntax error', createNodeSource('let a = ;'), 'syntax', 7],
    ['a syntax error that only V8 finds', createNodeSource('let a; let a;'), 'syntax', 7],
    ['an endless loop at import time', createNodeSource('', { top: 'for (;;);' }), 'limit', 1],
    ['an exception in the constructor', createNodeSource('', { members: 'a = this.b.c;' }), 'exception', 5],
    ['an async method', createNodeSource('', { members: 'async run() {}' }), 'convention', 5],
    ['a package', createNodeSource('a();', { top: "import a from 'lodash';" }), 'convention', 1],
    ['a missing file', createNodeSource('', { top: "import './b';" }), 'convention', 1],
    ['a missing default export', createNodeSource('').replace('default', ''), 'convention', 2],
    ['a missing method', createNodeSource('').replace('onTimer', 'onTimeout'), 'convention', 2],
    ['a missing field', createNodeSource('').replace('currentTerm', 'term'), 'convention', 2],
    ['a private field', createNodeSource('').replace('role', '#role'), 'convention', 3],
    ['a numeric role', createNodeSource('this.role = Role.Leader;', { top: 'enum Role { Leader }' }), 'convention', 1],
  ])('points to the line that has %s', (_, source, kind, line) => {
    expect(readError(source)).toMatchObject({ kind, location: { line } });
  });

  test.each([
    ['top', "await import('./a.ts');", 'await'],
    ['top', 'await `a`;', 'await'],
    ['top', 'await using a = null;', 'await'],
    ['top', 'for await (const a of []);', 'await'],
    ['top', 'const a = [...await b];', 'await'],
    ['members', 'async #run() {}', 'async'],
    ['top', 'Array.fromAsync([]);', 'Array.fromAsync'],
    ['top', "import('./a.ts');", 'import()'],
    ['top', "import defer * as a from './a.ts';", 'import defer'],
    ['top', "import source a from './a.wasm';", 'import source'],
    ['top', "import a from './a.txt' with { type: 'text' };", "another type than 'json'"],
    ['top', "import.source('./a.wasm');", 'import()'],
    ['top', "const a = 1; export { a as 'a b' };", 'name is a string'],
    ['top', 'import { "a b" as a } from "./a.ts";', 'name is a string'],
    ['members', '@logged run() {}', 'decorators'],
    ['members', 'accessor votes = 0;', 'accessor'],
    ['members', 'static accessor #votes = 0;', 'accessor'],
    ['top', 'export namespace A.B { export const TIMEOUT_MS = 150; }', 'namespace'],
  ])('says that it cannot run this code (%s): %s', (part, source, subject) => {
    const error = readError(createNodeSource('', { [part]: source }));
    expect(error).toMatchObject({
      kind: 'convention',
      message: expect.stringContaining(subject),
      location: { source },
    });
  });

  test.each([
    ['{\r\n  "a": 1,\r\n}', /^a\.json is not valid JSON: Expected .* name$/, 3],
    ['{\n  "a": b\n}', /^a\.json is not valid JSON: Unexpected token 'b'/, undefined],
    ['', /^a\.json is not valid JSON: Unexpected end/, undefined],
  ])('names the file that has the invalid JSON %j', (json, message, line) => {
    const error = readError({ 'raft.ts': createNodeSource('', { top: "import './a.json';" }), 'a.json': json });
    expect(error.message).toMatch(message);
    expect(error.location?.line).toBe(line);
  });

  test('names the encoding as the cause if a file is in UTF-16', () => {
    const path = writeFiles('');
    writeFileSync(path, `\ufeff${createNodeSource('')}`, 'utf16le');
    expect(loadProgram(path).handle(1, START, 0)).toMatchObject({ error: { remedy: 'Save it as UTF-8.' } });
  });

  test.each([
    ['this.currentTerm = NaN;', 'currentTerm is NaN.'],
    ['this.log[2] = { term: 1 };', 'log[1] is undefined.'],
    ['this.log = [];', 'log is [].'],
    ['this.log[0] = { term: 1 };', 'log is [ { term: 1 } ].'],
    ["throw 'up';", "The node throws 'up'."],
  ])('shows the offending value after %s', (body, message) => {
    expect(readError(createNodeSource(body)).message).toBe(message);
  });

  test('suggests the field name `command` if an entry stores its command under another name', () => {
    const source = createNodeSource('').replace('term: 1, command', 'term: 1, value: command');
    expect(readError(source, { kind: 'command', command: 'a' }).remedy).toContain('{ term, command }');
  });

  test('for an error in an imported file, shows that file, the line and the fields of the node', () => {
    const raft = createNodeSource('read();', { top: "import { read } from './lib/b';" });
    expect(
      readError({ 'raft.ts': raft, 'lib/b.ts': 'type A = 1;\r\nexport const read = (a: A) => a.term;\r\n' }),
    ).toMatchObject({
      kind: 'exception',
      location: {
        file: expect.stringMatching(/^lib.b\.ts$/),
        line: 2,
        source: 'export const read = (a: A) => a.term;',
      },
      fields: { role: "'follower'", currentTerm: '0' },
    });
  });
});
