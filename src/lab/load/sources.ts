/**
 * Finds, compiles and evaluates the student's files. Compiling keeps all line numbers, so errors need no source map.
 */

import { readFileSync, statSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, resolve } from 'node:path';
import { runInThisContext } from 'node:vm';
import { transform } from 'sucrase';
import type * as Parser from 'sucrase/dist/types/parser/index.js';
import type * as TokenTypes from 'sucrase/dist/types/parser/tokenizer/types.js';
import { at } from '../../lib/assert.ts';
import { getErrorMessage } from '../../lib/errors.ts';
import { isObject, getValueAtPath } from '../../lib/validate.ts';
import { retryWhileHeld } from '../../storage/fs.ts';
import { type Location, CodeErrorException, createConventionError } from './code-error.ts';
import { ASYNC_REMEDY } from './globals.ts';
import type { LoopCounter, Token } from './loops.ts';
import { SourceLines } from './source-lines.ts';

// Only a parser can distinguish a loop from the same text inside a string literal. Sucrase's parser is not part of its
// public API, so the version of Sucrase is pinned.
const requirePackage = createRequire(import.meta.url);
const { parse }: typeof Parser = requirePackage('sucrase/dist/parser/index.js');
const { formatTokenType }: typeof TokenTypes = requirePackage('sucrase/dist/parser/tokenizer/types.js');

const FILE_BYTES_MAX = 1 << 20;

type ModuleFunction = (...values: unknown[]) => void;

/**
 * The texts of a solution's files, and the paths of their imports. What a snapshot contains is not read from the disk
 * again.
 */
export interface SourceSnapshot {
  readonly textByPath: Map<string, string>;
  readonly resolvedPaths: Map<string, string>;
}

/** The files of one solution. Each is read and compiled once, when it is first imported. */
export class Sources {
  readonly lines: SourceLines;
  readonly #loopCounter: LoopCounter;
  readonly #entryPath: string;
  readonly #globals: Readonly<Record<string, unknown>>;
  readonly #globalValues: readonly unknown[];
  /** The prototype of each node's `globalThis`. */
  readonly #sharedGlobalObject: object;
  readonly #onFile: (path: string) => void;
  readonly #sourceTextByPath: Map<string, string>;
  readonly #compiledModules = new Map<string, ModuleFunction>();
  readonly #resolvedPaths: Map<string, string>;
  #hasModuleState = false;
  #exports: unknown;

  /**
   * @param globals the values that replace global variables in the student's code
   * @param onFile receives the path of each file of the solution, including imported files that are missing
   */
  constructor(
    entryPath: string,
    globals: Readonly<Record<string, unknown>>,
    loopCounter: LoopCounter,
    onFile: (path: string) => void,
    snapshot?: SourceSnapshot,
  ) {
    this.#sourceTextByPath = snapshot?.textByPath ?? new Map();
    this.#resolvedPaths = snapshot?.resolvedPaths ?? new Map();
    this.#loopCounter = loopCounter;
    this.#entryPath = resolve(entryPath);
    this.lines = new SourceLines(this.#entryPath, this.#sourceTextByPath);
    this.#globals = globals;
    this.#globalValues = Object.values(globals);
    this.#sharedGlobalObject = Object.create(globalThis, Object.getOwnPropertyDescriptors(globals));
    this.#onFile = onFile;
  }

  /**
   * Evaluates all modules again, and returns the exports of the entry module. Each node thus gets its own module
   * variables and static fields, and loses them in a crash, as if it ran in its own process.
   *
   * If no module has such state, the modules are evaluated only once. That nearly halves the time of a check, because
   * V8 then sees one class instead of thousands.
   */
  evaluate(): unknown {
    if (this.#exports !== undefined && !this.#hasModuleState) return this.#exports;
    const modules = new Map<string, { exports: unknown }>();
    const globalObject: object = Object.create(this.#sharedGlobalObject);
    Object.assign(globalObject, { globalThis: globalObject, global: globalObject });
    const load = (path: string): unknown => {
      let module = modules.get(path);
      if (module === undefined) {
        const runModule = this.#compiledModules.get(path) ?? this.#compile(path);
        module = { exports: {} };
        modules.set(path, module);
        const require = (specifier: string): unknown => load(this.#resolve(specifier, path));
        runModule(module, module.exports, require, globalObject, globalObject, ...this.#globalValues);
      }
      return module.exports;
    };
    this.#exports = load(this.#entryPath);
    return this.#exports;
  }

  /** Returns the locations in an error's stack trace that are in the student's code, innermost first. */
  getStackLocations(error: unknown): readonly Location[] {
    const frames = String(getValueAtPath(error, 'stack')).matchAll(/^(?: +at (?:.*[ (])?)?lab-file-(\d+):(\d+)/gm);
    const paths = [...this.#sourceTextByPath.keys()];
    return Array.from(frames, ([, file, line]) =>
      this.lines.locate(paths[Number(file)] ?? this.#entryPath, Number(line)),
    );
  }

  #resolve(specifier: string, importer: string): string {
    const key = `${importer}\0${specifier}`;
    const knownPath = this.#resolvedPaths.get(key);
    if (knownPath !== undefined) return knownPath;

    if (!specifier.startsWith('.')) {
      throw createConventionError(
        `The lab cannot import '${specifier}'.`,
        "Import only your own files, as in './log.ts'. The network, the disk and the clock come from io.",
      );
    }

    const base = resolve(dirname(importer), specifier);
    // As in TypeScript, './log.js' means log.ts if that file exists.
    const candidates = [
      base.replace(/\.([cm]?)js$/, '.$1ts'),
      base,
      `${base}.ts`,
      `${base}.js`,
      resolve(base, 'index.ts'),
      resolve(base, 'index.js'),
    ];
    const path = candidates.find((candidate) => statSync(candidate, { throwIfNoEntry: false })?.isFile());
    if (path === undefined) {
      this.#onFile(/\.[cm]?[jt]s$/.test(base) ? at(candidates, 0) : `${base}.ts`);
      throw createConventionError(`There is no file '${specifier}'.`, 'Correct the path, or create the file.');
    }

    this.#resolvedPaths.set(key, path);
    return path;
  }

  #compile(path: string): ModuleFunction {
    this.#onFile(path);
    const text = this.#sourceTextByPath.get(path) ?? readSource(path);
    this.#sourceTextByPath.set(path, text);
    const locateOffset = (offset: number): Location =>
      this.lines.locate(path, text.slice(0, offset).split('\n').length);

    try {
      const tokens = tokenize(text);
      this.#hasModuleState ||= mayHaveModuleState(tokens);
      const asyncToken = tokens.find((_, i) => isAsyncKeyword(tokens, i));
      if (asyncToken !== undefined) {
        throw createConventionError(
          'The lab cannot run async functions or await.',
          ASYNC_REMEDY,
          locateOffset(asyncToken.end),
        );
      }

      const instrumentedText = this.#loopCounter.instrument(text, tokens, locateOffset);
      const { code } = transform(instrumentedText, {
        transforms: ['typescript', 'imports'],
        disableESTransforms: true,
      });

      // The inner function creates a new scope, so that the student can declare variables that shadow these parameters.
      const names = ['module', 'exports', 'require', 'globalThis', 'global', ...Object.keys(this.#globals)];
      const runModule: ModuleFunction = runInThisContext(`(${names.join(', ')}) => (function () {${code}\n})()`, {
        filename: `lab-file-${[...this.#sourceTextByPath.keys()].indexOf(path)}`,
      });
      this.#compiledModules.set(path, runModule);
      return runModule;
    } catch (error) {
      if (error instanceof CodeErrorException) throw error;
      // Sucrase reports the position of a syntax error in the field `pos`. V8 detects some further syntax errors, and
      // reports their position in the stack trace.
      const offset = isObject(error) ? error['pos'] : undefined;
      const location = typeof offset === 'number' ? locateOffset(offset) : this.getStackLocations(error)[0];
      const message = getErrorMessage(error).replace(/ \(\d+:\d+\)$/, '');
      throw new CodeErrorException({ kind: 'syntax', message, ...(location && { location }) });
    }
  }
}

/** @throws {CodeErrorException} if the file is missing, too large or unreadable */
export function readSource(path: string): string {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (stats?.isFile() !== true) {
    throw createConventionError(`There is no file ${path}.`, 'To get a skeleton, run: oxide-kv lab init');
  }
  if (stats.size > FILE_BYTES_MAX) {
    throw createConventionError(
      `${path} is larger than 1 MiB.`,
      'Pass the path of the source file that defines your node.',
    );
  }
  try {
    return retryWhileHeld(() => readFileSync(path, 'utf8')).replace(/^\ufeff?(?:#!.*)?/, '');
  } catch (error) {
    throw new CodeErrorException({ kind: 'lab', message: `Cannot read your file: ${getErrorMessage(error)}` });
  }
}

function tokenize(text: string): readonly Token[] {
  return parse(text, false, true, false)
    .tokens.filter((token) => !token.isType)
    .map(({ type, start, end }) => ({ type: formatTokenType(type), text: text.slice(start, end), end }));
}

/**
 * Whether a module may have mutable top-level state. The result is false only if the module declares nothing but
 * classes, functions, enums and literal constants.
 */
function mayHaveModuleState(tokens: readonly Token[]): boolean {
  let depth = 0;
  return tokens.some(({ type, text }, i) => {
    const isTopLevel = depth === 0;
    if (['(', '[', '{', '${'].includes(type)) depth += 1;
    if ([')', ']', '}'].includes(type)) depth -= 1;
    if (['static', 'global', 'globalThis', 'var'].includes(text)) return true;
    if (!isTopLevel) return false;
    if (text === '=') return !/^(?:num|string) [;,]$/.test(`${tokens[i + 1]?.type} ${tokens[i + 2]?.type}`);
    return text === 'let' || (text === '(' && tokens[i - 2]?.type !== 'function');
  });
}

/**
 * Whether a token is the keyword `async` or `await`. Both words are also valid field names, so they count as keywords
 * only before a function or an operand.
 */
function isAsyncKeyword(tokens: readonly Token[], index: number): boolean {
  const { type, text } = at(tokens, index);
  if (type === 'async') return true;
  if (type !== 'name' || (text !== 'async' && text !== 'await') || tokens[index - 1]?.text.endsWith('.')) return false;
  return ['name', 'function', 'this', 'new', 'num', 'null', '(', '[', '*'].includes(tokens[index + 1]?.type ?? '');
}
