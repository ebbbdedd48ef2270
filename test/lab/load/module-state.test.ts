import { expect, test } from 'vitest';
import { loadProgram } from '../../../src/lab/load/load-program.ts';
import { mayHaveModuleState } from '../../../src/lab/load/module-state.ts';
import { tokenize } from '../../../src/lab/load/syntax.ts';
import { createNodeSource, writeFiles } from '../student-files.ts';
import { START, TIMER } from './events.ts';

const IMPORT = "import state from './state.ts';";
const COUNT = '(state.count = (state.count ?? 0) + 1)';

test.for([
  ['export default { votes: new Set<number>() };', 'state.votes.add({}).size'],
  ['export default { votes: [] } satisfies object', 'state.votes.push(0)'],
  ['export default <number[]>[];', 'state.push(0)'],
  ['export default new Set;', 'state.add({}).size'],
  ['export default new class { count = 0; next() { return ++this.count; } }', 'state.next()'],
  ['class State { votes = []; }\nexport default new State', 'state.votes.push(0)'],
  ['export default /./g;', "state.test('ab') && state.lastIndex"],
  ['function create() { return []; }\nexport default create``', 'state.push(0)'],
  ['const votes = []; export { votes as default };', 'state.push(0)'],
  ['export = { votes: [] };', 'state.votes.push(0)'],
  ['export default class State {}\n{ State.votes = []; }', 'state.votes.push(0)'],
  ['export default class State {}', COUNT],
  ['enum State {}\nexport default State;', '(Object.assign(state, { count: (state.count ?? 0) + 1 }), state.count)'],
  ['export default function next() { return ((next as any).votes ??= []).push(0); }', 'state()'],
  ["export default function next() { return (next!['votes'] ||= []).push(0); }", 'state()'],
  ['export default function next() { const self: any = next\n return (self.votes ??= []).push(0); }', 'state()'],
  ['export default class A { #own = A; next() { return (this.#own.votes ??= []).push(0); } }', 'new state().next()'],
  ['export default class { next() { return (this.constructor.votes ??= []).push(0); } }', 'new state().next()'],
  ['export default function () { return (exports.votes ??= []).push(0); }', 'state()'],
  ["export default function () { return require('./votes.ts').default.push(0); }", 'state()'],
  ["export { default } from './votes.ts';", 'state.push(0)'],
] as const)('neither another node nor a restarted one gets the state of %j', ([state, expression]) => {
  const raft = createNodeSource(`console.log(${expression});`, { top: IMPORT });
  const program = loadProgram(writeFiles({ 'raft.ts': raft, 'state.ts': state, 'votes.ts': 'export default [];' }));
  for (const ids of [[1, 4], [1]]) {
    for (const id of ids) program.handle(id, START, 0);
    for (const id of ids) expect(program.handle(id, TIMER, 0).effects).toEqual([{ kind: 'print', text: '1' }]);
  }
});

test.for([
  "import a, { type B, c as d } from './a'; import * as e from './e'; import './f'; import type { G } from './g'",
  "export * from './a'; export * as b from './b'; export { c as default } from './c'; export type { D } from './d'",
  'export type A = { a: 1 }; export interface B {} export default interface C {} declare const d: 1;',
  "'use strict'; export const A = 1, B: string = 'b'; const C = -1\nconst D = `d` as const, E = true, F = null",
  "export const enum Role { Leader = 'leader' } enum Size { Small = 1 << 2 }",
  'export abstract class A<T> extends b.B<T> implements C { votes = new Set(); }',
  'export default class extends A { run() { var entry = this.log[0]; entry.term = 1; } }',
  'class Raft {}\nexport default Raft',
  'export function f(a: 1): void; export function f(a = {}) {} function* g() {} export default function () {}',
  'function log() {} class A { run() { this.log.length = 0; this.state = log; return this.items.map(log); } }',
  "import { Role, Log } from './a'; class A { run() { this.role = Role.Leader; this.log = new Log(); this.log.a = 1; } }",
  "import { A } from './a'; function f(b) { if (A.a === 1 || A.a <= 2 || A.a >= 3) b.a = 'A.a = 1'; }",
])('one evaluation of %j serves all nodes', (source) => {
  expect(mayHaveModuleState(tokenize(source, () => expect.unreachable()))).toBe(false);
});
