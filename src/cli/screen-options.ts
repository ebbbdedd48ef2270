/** Options for the look of the demo, and for browsers. */
import type { Room } from '../demo/old-web/room.ts';
import { THEME_NAMES, type ThemeName } from '../demo/old-tui/theme.ts';
import type { Args, Options } from './args.ts';
import { parseHost } from './addresses.ts';
import { orStartFailure, UsageError } from './failure.ts';

/** For commands that show the demo. */
export const SCREEN_OPTIONS: Options = {
  '--plain': 'Print one line for each event instead of the terminal UI',
  '--json': 'Print one JSON object for each event; implies --plain',
  '--ascii': 'Draw with ASCII characters only',
  '--theme THEME':
    "dark, light, contrast or none (default: the terminal's own colours; NO_COLOR selects none)",
  '--large': 'Show the nodes as large digits, for a projector (key v)',
  '--screen-reader': 'Print events as sentences, and read typed commands (also INK_SCREEN_READER=true)',
  '--web': 'Also show the cluster in browsers; each browser can run a cluster of its own, too',
  '--web-host HOST': 'Address for browsers (default 127.0.0.1); implies --web',
  '--web-port PORT': 'Port for browsers (default 9080, or the next free one); implies --web',
  '--web-name NAME': 'An extra host name that browsers may use, such as that of a proxy; implies --web',
};

const WEB_NAMES: readonly string[] = ['web', 'web-host', 'web-port', 'web-name'];

/** Characters and colours. A non-empty NO_COLOR (no-color.org) and FORCE_COLOR=0 override `--theme`. */
export function screenLook(
  args: Args,
  env: Readonly<Record<string, string | undefined>>,
): { readonly ascii: boolean; readonly theme: ThemeName; readonly isLarge: boolean } {
  const asked = args.text('theme') ?? 'terminal';
  const theme = THEME_NAMES.find((name) => name === asked);
  if (theme === undefined)
    throw new UsageError(`Option --theme is "${asked}", expected ${THEME_NAMES.join(', ')}`);
  const hasNoColour = (env['NO_COLOR'] ?? '') !== '' || env['FORCE_COLOR'] === '0';
  return { ascii: args.has('ascii'), theme: hasNoColour ? 'none' : theme, isLarge: args.has('large') };
}

/** Whether to serve browsers: every option about them implies `--web`. */
export function wantsWeb(args: Args): boolean {
  return WEB_NAMES.some((name) => args.has(name));
}

/** Serves the cluster to browsers while `run` shows it. @returns what `run` returns */
export async function withRoom(args: Args, run: (room: Room) => Promise<number>): Promise<number> {
  const { Room: Opened } = await import('../demo/old-web/room.ts');
  const name = args.text('web-name');
  const options = {
    host: parseHost(args.text('web-host') ?? '127.0.0.1', 'Option --web-host'),
    port: args.integer('web-port', { min: 0, max: 65_535 }, undefined),
    name: name && parseHost(name, 'Option --web-name'),
  };
  const room = await orStartFailure(Opened.open(options));
  try {
    return await run(room);
  } finally {
    await room.close();
  }
}
