/**
 * Searches our sources in the page's bundle for features that its oldest browsers lack. The page's type check finds
 * most such features, but the types of Node.js and of the DOM declare these, or they have no type.
 */

import { isAbsolute } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'rolldown';
import { minifySync, transformSync } from 'rolldown/utils';
import { expect, test } from 'vitest';

/** A pattern for each feature in JavaScript without comments and spaces, and code that it must find. */
const FEATURES = [
  { name: 'using', pattern: /\busing [\w$]+(?:=| of\b)/, example: 'for (await using a of b);' },
  { name: 'DisposableStack', pattern: /DisposableStack\b/, example: 'new AsyncDisposableStack();' },
  { name: 'Float16Array', pattern: /Float16|\bf16round\b/, example: 'new Float16Array(1);' },
  {
    name: 'ArrayBuffer.transfer',
    // Our own methods of that name take more than one argument.
    pattern: /\.transfer(?:ToFixedLength)?\((?:[^,()]|\([^()]*\))*\)/,
    example: 'buffer.transfer(Math.max(a, b));',
  },
  { name: 'AbortSignal.any', pattern: /\bAbortSignal\.any\b/, example: 'AbortSignal.any([]);' },
  { name: 'URL.parse', pattern: /\bURL\.(?:parse|canParse)\b/, example: 'URL.parse(a);' },
  { name: 'base64url', pattern: /["'`]base64url["'`]/, example: "bytes.toString('base64url');" },
  {
    name: 'the flag v',
    pattern:
      /[(,=:[!&|?]\/(?:\\.|\[(?:\\.|[^\]\\])*\]|[^/\\[\n])+\/[dgimsy]*v[dgimsy]*\b|RegExp\(.{0,200}?,["'`][dgimsy]*v[dgimsy]*["'`]\)/,
    example: 'a = /[\\w--\\d]/gv;',
  },
  { name: 'modifiers in a pattern', pattern: /\(\?(?:[ims]+(?:-[ims]*)?|-[ims]+):/, example: 'a = /(?i:b)/;' },
];

function findFeatures(code: string): string[] {
  const compact = minifySync('module.mjs', code, { module: true, compress: false, mangle: false });
  expect(compact.errors).toEqual([]);
  return FEATURES.filter(({ pattern }) => pattern.test(compact.code)).map(({ name }) => name);
}

test.each(FEATURES)('the search finds $name, but not in a comment', ({ name, example }) => {
  expect(findFeatures(example)).toEqual([name]);
  expect(findFeatures(`// ${example}`)).toEqual([]);
});

test('the sources of the page use nothing that its oldest browsers lack', async () => {
  const codeByPath = new Map<string, string>();
  const { output } = await build({
    input: fileURLToPath(new URL('../../../src/learn/web/start-page.tsx', import.meta.url)),
    // These are the libraries, and what rolldown.config.mjs replaces with shims.
    external: (id) => !isAbsolute(id) && /^[^.]|\/(?:bolt-file|etcd\/connection)\.ts$/.test(id),
    plugins: [{ name: 'collect', transform: (code, id) => void codeByPath.set(id, code) }],
    write: false,
  });

  const findings = [...codeByPath].flatMap(([path, source]) => {
    // A file may hide code from the page with this mark. Then only what the bundler has kept of it is searched.
    const code = source.includes('@__PURE__')
      ? (output[0].modules[path]?.code ?? '')
      : transformSync(path, source).code;
    return findFeatures(code).map((name) => `${path} uses ${name}`);
  });
  expect(codeByPath.size).toBeGreaterThan(300);
  expect(findings).toEqual([]);
});
