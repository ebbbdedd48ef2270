/**
 * Finds, compiles and evaluates the student's files. Compiling keeps all line numbers, so errors need no source map.
 */

import { type Stats, readFileSync, statSync } from 'node:fs';
import { dirname, isAbsolute, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { runInThisContext } from 'node:vm';
import { transform } from 'sucrase';
import { at } from '../../lib/assert.ts';
import { getErrorMessage } from '../../lib/errors.ts';
import { isObject, getValueAtPath } from '../../lib/validate.ts';
import { retryWhileHeld } from '../../storage/fs.ts';
import { type Location, CodeErrorException, createLoadError } from './code-error.ts';
import { hasFixedExports, listImportedNames, requireExports } from './imports.ts';
import type { LoopCounter } from './loops.ts';
import { mayHaveModuleState } from './module-state.ts';
import { SourceLines } from './source-lines.ts';
import { IMPORT_VARIABLE, replaceImportMeta, splitExportedVariables, tokenize } from './syntax.ts';

const FILE_BYTES_MAX = 1 << 20;

type ModuleFunction = (module: { exports: unknown }, ...values: unknown[]) => void;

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
  readonly #importedNamesByPath = new Map<string, ReadonlyMap<string, ReadonlySet<string>>>();
  /** The files of code that have all their exports once they have been evaluated. */
  readonly #pathsWithFixedExports = new Set<string>();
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
    const modules = new Map<string, { exports: unknown; loaded: boolean }>();
    const globalObject: object = Object.create(this.#sharedGlobalObject);
    Object.assign(globalObject, { globalThis: globalObject, global: globalObject });
    const load = (path: string): { exports: unknown; loaded: boolean } => {
      let module = modules.get(path);
      if (module === undefined) {
        const runModule = this.#compiledModules.get(path) ?? this.#compile(path);
        module = { exports: {}, loaded: false };
        modules.set(path, module);
        const require = (specifier: string): unknown => {
          const importedPath = this.#resolve(specifier, path);
          const { exports, loaded } = load(importedPath);
          const names = this.#importedNamesByPath.get(path)?.get(specifier) ?? [];
          // In a cycle of imports, a file has yet to add its exports.
          if (loaded && this.#pathsWithFixedExports.has(importedPath)) requireExports(exports, names, specifier);
          return exports;
        };
        runModule(module, module.exports, require, globalObject, globalObject, ...this.#globalValues);
        module.loaded = true;
      }
      return module;
    };
    this.#exports = load(this.#entryPath).exports;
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
      throw createLoadError(
        `The lab cannot import '${specifier}'.`,
        "Import only your own files, as in './log.ts'. The network, the disk and the clock come from io.",
        isAbsolute(specifier) ? specifier : undefined,
      );
    }

    const base = resolve(dirname(importer), specifier);
    // As in TypeScript, './log.js' means log.ts if that file exists.
    const candidates = [
      base.replace(/\.([cm]?)js$/, '.$1ts'),
      base,
      `${base}.ts`,
      `${base}.js`,
      `${base}.json`,
      resolve(base, 'index.ts'),
      resolve(base, 'index.js'),
    ];
    const path = candidates.find((candidate) => readStats(candidate)?.isFile());
    if (path === undefined) {
      this.#onFile(/\.(?:[cm]?[jt]s|json)$/.test(base) ? at(candidates, 0) : `${base}.ts`);
      throw createLoadError(`There is no file '${specifier}'.`, 'Correct the path, or create the file.');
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

    const isJson = path.endsWith('.json');
    this.#hasModuleState ||= isJson;
    const runModule = isJson ? compileJson(text, locateOffset) : this.#compileCode(path, text, locateOffset);
    this.#compiledModules.set(path, runModule);
    return runModule;
  }

  #compileCode(path: string, text: string, locateOffset: (offset: number) => Location): ModuleFunction {
    try {
      const tokens = tokenize(text, locateOffset);
      this.#hasModuleState ||= mayHaveModuleState(tokens);
      const code = convertToCommonJs(
        this.#loopCounter.instrument(replaceImportMeta(text, tokens), tokens, locateOffset),
      );
      this.#importedNamesByPath.set(path, listImportedNames(text, code));
      if (hasFixedExports(text)) this.#pathsWithFixedExports.add(path);

      // The inner function creates a new scope, so that the student can declare variables that shadow these parameters.
      const names = ['module', 'exports', 'require', 'globalThis', 'global', ...Object.keys(this.#globals)];
      const source = `(${IMPORT_VARIABLE}) => (${names.join(', ')}) => (function () {${code}\n})()`;
      const filename = `lab-file-${[...this.#sourceTextByPath.keys()].indexOf(path)}`;
      return runInThisContext(source, { filename })({ meta: this.#createImportMeta(path) });
    } catch (error) {
      if (error instanceof CodeErrorException) throw error;
      // Sucrase reports the position of a syntax error in the field `pos`. V8 detects some further syntax errors, and
      // reports their position in the stack trace.
      const offset = isObject(error) ? error['pos'] : undefined;
      const location = typeof offset === 'number' ? locateOffset(offset) : this.getStackLocations(error)[0];
      const message = getErrorMessage(error).replace(/ \(\d+:\d+\)$/, '');
      throw new CodeErrorException({ kind: 'syntax', message, isLoadFailure: true, ...(location && { location }) });
    }
  }

  /** `main` is false even in the entry file, because the lab imports it. The object is frozen, because nodes share it. */
  #createImportMeta(path: string): ImportMeta {
    return Object.freeze({
      main: false,
      url: pathToFileURL(path).href,
      filename: path,
      dirname: dirname(path),
      resolve: (specifier: string) => pathToFileURL(this.#resolve(specifier, path)).href,
    });
  }
}

/** @throws {CodeErrorException} if the file is missing, too large, unreadable or in UTF-16 */
export function readSource(path: string): string {
  const stats = readStats(path);
  if (stats?.isFile() !== true) {
    throw createLoadError(`There is no file ${path}.`, 'To get a skeleton, run: oxide-kv lab init');
  }
  if (stats.size > FILE_BYTES_MAX) {
    throw createLoadError(`${path} is larger than 1 MiB.`, 'Pass the path of the source file that defines your node.');
  }

  const text = accessFile(() => readFileSync(path, 'utf8'));
  // Windows PowerShell writes UTF-16, whose byte order mark is invalid in UTF-8.
  if (text.startsWith('\ufffd\ufffd')) throw createLoadError(`${path} is not in UTF-8.`, 'Save it as UTF-8.');
  return text.replace(/^\ufeff?(?:#!.*)?/, '');
}

function readStats(path: string): Stats | undefined {
  return accessFile(() => statSync(path, { throwIfNoEntry: false }));
}

/** An error of the file system, such as a missing permission, is no mistake in the code. */
function accessFile<T>(call: () => T): T {
  try {
    return retryWhileHeld(call);
  } catch (error) {
    throw new CodeErrorException({ kind: 'lab', message: `Cannot read your file: ${getErrorMessage(error)}` });
  }
}

function convertToCommonJs(text: string): string {
  const { code } = transform(splitExportedVariables(text), {
    transforms: ['typescript', 'imports'],
    disableESTransforms: true,
  });
  // Sucrase's helper for `export { default } from` overlooks that the default export of a JSON file is its whole value.
  return code.replace(
    '() => obj[importedName]',
    "() => importedName === 'default' && !obj?.__esModule ? obj : obj[importedName]",
  );
}

/** Returns a module that exports the value of a JSON file. Each evaluation gets its own copy of that value. */
function compileJson(text: string, locate: (offset: number) => Location): ModuleFunction {
  try {
    JSON.parse(text);
  } catch (error) {
    // V8 names the position of most errors. For the others, it quotes the text around them.
    const [reason = '', offset] = getErrorMessage(error).split(/(?: in JSON)? at position (\d+)| is not valid JSON$/);
    const location = locate(Number(offset ?? 0));
    throw new CodeErrorException({
      kind: 'syntax',
      isLoadFailure: true,
      message: `${location.file} is not valid JSON: ${reason.replaceAll(/\s+/g, ' ')}`,
      ...(offset !== undefined && { location }),
    });
  }
  return (module) => void (module.exports = JSON.parse(text));
}
