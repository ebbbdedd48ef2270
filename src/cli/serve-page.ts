/** Serves the web page with the Raft tour and the game levels, for `oxide-kv learn` and `oxide-kv lesson FILE`. */
import { renderUnicodeCompact } from 'uqr';
import { PageServer } from '../demo/web/server/page-server.ts';
import { isLoopback, parseHost } from './addresses.ts';
import type { Args, Options } from './args.ts';
import type { Context } from './command.ts';
import { EXIT, awaitStart } from './failure.ts';
import { openBrowser } from './open-browser.ts';
import { watchForStop } from './show-cluster.ts';

export const PAGE_SERVER_OPTIONS: Options = {
  '--host HOST': 'Address to listen on (default 127.0.0.1; use 0.0.0.0 to let other machines connect)',
  '--port PORT': 'Port to listen on (default 9080, or the next free one)',
  '--name NAME': 'Another host name that browsers may use, such as that of a proxy',
};

/**
 * Serves the page until the user stops the program.
 *
 * @param fragment a URL fragment that makes the link open a teacher's own level instead of the start page
 * @returns the exit code
 */
export async function servePage(args: Args, context: Context, fragment?: string): Promise<number> {
  const { out } = context;
  const host = parseHost(args.text('host') ?? '127.0.0.1', 'Option --host');
  const port = args.integer('port', { min: 0, max: 65_535 }, undefined);
  const nameOption = args.text('name');
  const name = nameOption && parseHost(nameOption, 'Option --name');
  const server = await awaitStart(PageServer.start({ host, port, name }));
  const { stopped, release } = watchForStop(context);
  try {
    const [address, ...otherAddresses] = server.urls;
    const link = fragment === undefined ? address : `${address}#${fragment}`;
    const teacherFragment = `#teacher=${server.teacherToken}`;
    const teacherLink = address + teacherFragment;
    const isForClassroom = name !== undefined || !isLoopback(host);
    if (args.has('json')) {
      out.json({ link, teacherLink });
    } else {
      if (out.isTty && !isLoopback(host)) out.write(drawQrCode(address));
      out.line(`${isForClassroom ? 'Students open' : 'Open'} ${link}`);
      for (const other of otherAddresses) out.line(`Address on another network interface: ${other}`);
      if (isForClassroom) out.line(`The teacher's view (keep this link to yourself): ${teacherLink}`);
      if (name !== undefined)
        out.line(`To open the teacher's view through ${name}, append ${teacherFragment} to the page's address.`);
      out.line('Press Ctrl-C to stop the server.');
      if (out.isTty) openBrowser(isForClassroom && fragment === undefined ? teacherLink : link, context.env);
    }
    await stopped;
    return EXIT.ok;
  } finally {
    await server.close();
    release();
  }
}

/**
 * Draws a QR code. The block characters stand for its light squares, so the colors must be white on black in every terminal
 * theme.
 */
function drawQrCode(text: string): string {
  const lines = renderUnicodeCompact(text, { border: 3 }).split('\n');
  return lines.map((line) => `\u001b[97;40m${line}\u001b[0m\n`).join('');
}
