/** Builds the page as a single file. Run `node dist/src/demo/old-web/build.js` at the root of the repository. */
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { rolldown } from 'rolldown';
import { PAGE_STYLE } from './page-style.ts';
import { PAPERS, PICTURE_STYLE } from './picture-style.ts';

const FOLDER = resolve('src/demo/old-web/browser');
const NODE = `${FOLDER}/node.ts`;
/** Modules that node.ts replaces: those of Node.js, directories and ports, and the connection to a real etcd. */
const REPLACED = /^node:|\/(?:cluster-directory|virtual-servers|etcd\/connection)\.ts$/;

/** Overrides a wrong charset in the headers of a web server, with which the script would not match its hash. */
const BYTE_ORDER_MARK = '\u{feff}';

const bundle = await rolldown({
  input: `${FOLDER}/main.ts`,
  platform: 'browser',
  plugins: [{ name: 'node', resolveId: (id) => (REPLACED.test(id) ? NODE : null) }],
  transform: {
    inject: {
      Buffer: ['buffer', 'Buffer'],
      setImmediate: [NODE, 'setImmediate'],
      process: [NODE, 'process'],
    },
  },
});
const { output } = await bundle.generate({ format: 'iife', minify: true, codeSplitting: false });
await bundle.close();

// In HTML these would end the script, or begin a comment.
const script = output[0].code.replaceAll('</script', '<\\/script').replaceAll('<!--', '<\\!--');
const hash = `sha256-${createHash('sha256').update(script).digest('base64')}`;
const html = readFileSync(`${FOLDER}/index.html`, 'utf8')
  .replace('HASH', () => hash)
  .replace('<style></style>', () => `<style>${PAPERS}${PICTURE_STYLE}${PAGE_STYLE}</style>`)
  .replace('<script></script>', () => `<script>${script}</script>`);
writeFileSync('dist/oxide-kv.html', `${BYTE_ORDER_MARK}${html}`);
