/** Type-checks every `@example` in the docstrings of the sources, so that examples cannot go stale. */

import { spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join, posix } from 'node:path';
import { expect, test } from 'vitest';
import { temporaryDirectory } from './support/directories.ts';
import { ROOT } from './support/readme.ts';

interface Example {
  readonly path: string;
  /** The name of the declaration that the docstring belongs to. */
  readonly name: string;
  /** A module that contains the example. */
  readonly source: string;
}

/** Every example may use these two variables without declaring them. */
const GLOBALS = `
  declare const cluster: import('oxide-kv').Cluster;
  declare const client: import('oxide-kv').ClusterClient;
`;

/**
 * Wraps an example in a module. If the example belongs to an exported function and has no imports, the module imports
 * that function and declares its parameters, so that the example can use them.
 */
function buildModule(path: string, name: string, declaration: string, code: string): string {
  const [, parameterList] = /^export (?:async )?function \w+[^(]*\((.*?)\): /s.exec(declaration) ?? [];
  if (parameterList === undefined || /^ *import /m.test(code)) return `${code}\nexport {};`;
  const parameters = parameterList.match(/(?:\w+|\{[^}]*\})(?=\??: )/g) ?? [];
  return `import { ${name} } from './${posix.basename(path)}';
    async function example(...[${parameters.join()}]: Parameters<typeof ${name}>) {\n${code}\n}`;
}

function findExamples(path: string): readonly Example[] {
  const text = readFileSync(join(ROOT, path), 'utf8');
  return [...text.matchAll(/\/\*\*(.*?)\*\/\s*/gs)].flatMap(({ 0: comment, 1: body = '', index }) => {
    const tags = body.replaceAll(/^ *\* ?/gm, '').split(/^ ?(?=@\w)/m);
    const declaration = text.slice(index + comment.length);
    const [, name = ''] = /^(?:(?:export|static|async|function|class|const) )*(\w+)/.exec(declaration) ?? [];
    return tags
      .filter((tag) => tag.startsWith('@example'))
      .map((tag) => tag.slice('@example'.length))
      .map((code) => ({ path, name, source: buildModule(path, name, declaration, code) }));
  });
}

/** Compiles the examples with one run of tsc, and returns its errors. */
function compile(examples: readonly Example[]): string {
  const folder = temporaryDirectory();
  const compilerOptions = {
    noEmit: true,
    incremental: false,
    declaration: false,
    noUnusedLocals: false,
    noUnusedParameters: false,
    rewriteRelativeImportExtensions: false,
    allowImportingTsExtensions: true,
    rootDir: null,
    outDir: null,
    // Relative imports resolve as if the example were next to its source file.
    rootDirs: [folder, ROOT],
    typeRoots: [join(ROOT, 'node_modules', '@types')],
    paths: { 'oxide-kv': [join(ROOT, 'src', 'index.ts')], 'oxide-kv/*': [join(ROOT, 'src', '*.ts')] },
  };
  const include = ['.', join(ROOT, 'src', '**', '*.d.ts')];
  const config = { extends: join(ROOT, 'tsconfig.json'), compilerOptions, include, exclude: [] };
  writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify(config));
  writeFileSync(join(folder, 'package.json'), '{ "type": "module" }');
  writeFileSync(join(folder, 'globals.d.ts'), GLOBALS);
  for (const [index, { path, name, source }] of examples.entries()) {
    const file = join(folder, `${path}.${name}.${index}.ts`);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, source);
  }
  const tsc = join(ROOT, 'node_modules', 'typescript', 'bin', 'tsc');
  const { stdout, stderr } = spawnSync(process.execPath, [tsc, '--pretty', 'false'], {
    cwd: folder,
    encoding: 'utf8',
  });
  return stdout + stderr;
}

const examples = readdirSync(join(ROOT, 'src'), { recursive: true, encoding: 'utf8' })
  .filter((name) => /\.tsx?$/.test(name))
  .flatMap((name) => findExamples(`src/${name.replaceAll('\\', '/')}`));

test('every example compiles', () => {
  expect(examples).not.toEqual([]);
  // An example with a type error is added on purpose. Its error proves that the compiler ran and found the package's
  // types.
  const invalidExample = { path: 'wrong', name: 'set', source: "await client.set('count', 1);\nexport {};" };
  const errors = compile([...examples, invalidExample]).split(/\n(?=\S)/);
  expect(errors).toEqual([expect.stringMatching(/^wrong\.set\..*TS2345/)]);
});
