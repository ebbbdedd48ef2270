/** What the pages for people show, and a project in which it can be tried. */
import { execFile, spawn } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { onTestFinished } from 'vitest';

export const ROOT: string = fileURLToPath(new URL('../..', import.meta.url));

/** Each page stands beside the code that it describes. */
const FOLDERS = [
  'demo/tui',
  'demo/lessons',
  'demo/lab',
  'cluster',
  'client',
  'node',
  'server',
  'sim/harness',
  'sim/fuzz',
  'sim/script',
];

/** A page by its path in the repository. */
export function pageAt(path: string): string {
  return readFileSync(join(ROOT, path), 'utf8');
}

export const README: string = pageAt('README.md');
export const PAGES: readonly string[] = [
  README,
  ...FOLDERS.map((folder) => pageAt(`src/${folder}/README.md`)),
];

/** The code blocks whose opening line ends in `mark`, of all pages or of one. */
export function blocks(mark: string, page = PAGES.join('\n')): readonly string[] {
  const pattern = new RegExp(`^\`\`\`\\w+ ${mark}\\n(.*?)^\`\`\`$`, 'gms');
  return Array.from(page.matchAll(pattern), (match) => match[1] ?? '');
}

/** A program of a page, as a function of what it imports and of the globals that are given. Of two functions with one name the last counts. */
export function programOf(code: string): (given: Readonly<Record<string, unknown>>) => unknown {
  return (given) => {
    const body = `return (async () => {\n${code.replaceAll(/^import .*\n/gm, '')}\n})();`;
    const program: unknown = Reflect.construct(Function, [...Object.keys(given), body]);
    if (typeof program !== 'function') throw new Error('This is no program');
    return Reflect.apply(program, undefined, Object.values(given));
  };
}

/** A folder where Vitest and `oxide-kv` are installed; runners treat a link as sources. It belongs to the caller. */
export function makeProject(): string {
  const folder = mkdtempSync(join(tmpdir(), 'oxide-kv-readme-'));
  const modules = join(folder, 'node_modules');
  const shims = ['index', 'client', 'simulate'].flatMap((name) => [`src/${name}.cjs`, `src/${name}.d.cts`]);
  for (const path of ['package.json', 'dist/src', 'dist/threads', ...shims])
    cpSync(join(ROOT, path), join(modules, 'oxide-kv', path), { recursive: true });
  const { dependencies }: { readonly dependencies: object } = JSON.parse(
    readFileSync(join(ROOT, 'package.json'), 'utf8'),
  );
  for (const name of [...Object.keys(dependencies), 'vitest']) {
    mkdirSync(dirname(join(modules, name)), { recursive: true });
    symlinkSync(join(ROOT, 'node_modules', name), join(modules, name), 'junction');
  }
  return folder;
}

/** Runs a program to its end. @returns what it prints */
export async function run(
  words: readonly string[],
  cwd: string,
  {
    binary = process.execPath,
    env = {},
  }: { readonly binary?: string; readonly env?: NodeJS.ProcessEnv } = {},
): Promise<string> {
  const { stdout } = await promisify(execFile)(binary, words, {
    cwd,
    env: { ...process.env, NODE_ENV: '', ...env },
    timeout: 60_000,
  });
  return stdout;
}

/** Runs a program that goes on as a server does, until the test ends. @returns the lines that it prints, as they come */
export function serve(code: string, cwd: string, endpoint: string): readonly string[] {
  const child = spawn(process.execPath, ['--input-type=module', '--eval', code], {
    cwd,
    env: { ...process.env, OXIDE_KV_ENDPOINT: endpoint },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  onTestFinished(() => void child.kill());
  const lines: string[] = [];
  createInterface({ input: child.stdout }).on('line', (line) => lines.push(line));
  return lines;
}

/** A simulation that has tried everything passes on a busy machine, too. Without a limit it says after 4.5 s how much it has tried. */
export function patient(program: string): string {
  return program.replaceAll('simulate({}', 'simulate({ timeoutMs: 60_000 }');
}

/** Where a cluster happens to put a write, and who leads it, differs from run to run. */
export function anyNumbers(line: string): string {
  return line.replaceAll(/\d+/g, 'N');
}
