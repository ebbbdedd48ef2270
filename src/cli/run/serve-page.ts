/** Serves the web page with the Raft essay and the game levels, for `oxide-kv learn` and `oxide-kv lesson FILE`. */

import { Option } from '@commander-js/extra-typings';
import { renderUnicodeCompact } from 'uqr';
import { getErrorMessage } from '../../lib/errors.ts';
import type { Context } from '../command.ts';
import { EXIT, awaitStart } from '../failure.ts';
import { openBrowser } from '../io/open-browser.ts';
import { parseHost } from '../options/addresses.ts';
import { type FlagsOf, parsePort } from '../options/options.ts';
import { watchForStop } from './show-cluster.ts';

export const PAGE_SERVER_OPTIONS = [
  new Option('--host <HOST>', 'Address to listen on; use 0.0.0.0 to let other machines connect').default<string>(
    '127.0.0.1',
  ),
  new Option('--port <PORT>', 'Port to listen on (default: 9080, or the next free one)').argParser(parsePort),
  new Option(
    '--name <NAME>',
    'The host name at which students reach the page, or the whole URL of a proxy, such as https://hub.example.edu/raft/',
  ),
  new Option('--json', 'Print the links as JSON, and do not open a browser'),
] as const;

/**
 * Serves the page until the user stops the program.
 *
 * @param fragment a URL fragment that makes the page open a teacher's own level instead of the start page
 * @returns the exit code
 */
export async function servePage(
  flags: FlagsOf<typeof PAGE_SERVER_OPTIONS>,
  context: Context,
  fragment?: string,
): Promise<number> {
  const { out, err } = context;
  const host = parseHost(flags.host, 'Option --host');
  const { port, name: nameOption } = flags;
  const isUrl = nameOption !== undefined && /^https?:\/\/[^#]+$/.test(nameOption) && URL.canParse(nameOption);
  const name = nameOption === undefined || isUrl ? nameOption : parseHost(nameOption, 'Option --name');

  // These modules parse all levels, which the help and a usage error should not wait for.
  const { isLoopbackUrl } = await import('../../learn/lessons/classroom.ts');
  const { PageServer } = await import('../../learn/web/server/page-server.ts');
  const onFirstError = (error: unknown): void => {
    err.line(`Warning: a request has failed: ${getErrorMessage(error)}`);
    err.line('The server keeps running, and prints no further failures.');
  };
  const server = await awaitStart(PageServer.start({ host, port, name, fragment, onFirstError }));
  using stopWatcher = watchForStop(context);
  const { stopped } = stopWatcher;
  try {
    const { studentUrl, urls } = server;
    const suffix = fragment === undefined ? '' : `#${fragment}`;
    const link = studentUrl + suffix;
    const teacherFragment = `#teacher=${server.teacherToken}`;
    const teacherLink = urls[0] + teacherFragment;
    const isForClassroom = !isLoopbackUrl(studentUrl);

    if (flags.json) {
      out.json({ link, teacherLink });
    } else {
      if (out.isTty && isForClassroom) out.write(drawQrCode(studentUrl));
      out.line(`${isForClassroom ? 'Students open' : 'Open'} ${link}`);
      for (const url of urls) {
        if (url !== studentUrl && !isLoopbackUrl(url)) out.line(`Another address of this machine: ${url}`);
      }
      if (isForClassroom) out.line(`The lecture for the projector (keep this link to yourself): ${teacherLink}`);
      if (name !== undefined) out.line(`The same lecture at the students' address: ${studentUrl}${teacherFragment}`);
      out.line('Press Ctrl-C to stop the server.');
      if (out.isTty) openBrowser(isForClassroom && fragment === undefined ? teacherLink : urls[0] + suffix, context);
    }

    await stopped;
    return EXIT.ok;
  } finally {
    await server.close();
  }
}

/**
 * Draws a QR code. The block characters stand for its light squares, so the colors must be white on black in every
 * terminal theme.
 */
function drawQrCode(text: string): string {
  const lines = renderUnicodeCompact(text, { border: 3 }).split('\n');
  return lines.map((line) => `\u001b[97;40m${line}\u001b[0m\n`).join('');
}
