/** Serves the page with the tour and the levels, for `demo --web` and `lesson FILE`. */
import type { Room } from '../demo/old-web/room.ts';
import type { ShownCluster } from '../sim/time-travel/api.ts';
import { parseHost } from './addresses.ts';
import type { Args, Options } from './args.ts';
import type { Context } from './command.ts';
import { EXIT, orStartFailure } from './failure.ts';
import { runUntilStopped, watchForStop } from './show-cluster.ts';

/** The options that say where the page is served. */
export const WEB_OPTIONS: Options = {
  '--web-host HOST': 'Address for browsers (default 127.0.0.1; 0.0.0.0 lets other machines in)',
  '--web-port PORT': 'Port for browsers (default 9080, or the next free one)',
  '--web-name NAME': 'An extra host name that browsers may use, such as that of a proxy',
};

/** Serves the page, on which browsers watch a cluster or run their own, until the user stops it. @returns the exit code */
export async function serveCluster(
  start: () => Promise<ShownCluster>,
  nodes: number,
  args: Args,
  context: Context,
): Promise<number> {
  const { out } = context;
  const { ScreenSession } = await import('../demo/old-tui/session.ts');
  const { drawCode } = await import('../demo/old-web/code.ts');
  const room = await openRoom(args);
  try {
    return await runUntilStopped(start, context, async (cluster, stopped) => {
      out.line(`Browsers see the cluster at ${room.address} (Ctrl-C ends the demo)`);
      out.line(`The tour and the levels, with a cluster for each browser: ${room.address}own`);
      if (out.isTty) out.write(drawCode(room.view.code));
      const size = { columns: 80, rows: 24 };
      const session = new ScreenSession({ cluster, nodes, audience: room, ascii: false, size, show() {} });
      session.endAfter(stopped);
      try {
        await session.run();
      } finally {
        session.close();
      }
    });
  } finally {
    await room.close();
  }
}

/** Serves the page until the user stops it, and prints the link to a level. @returns the exit code */
export async function serveLevel(fragment: string, args: Args, context: Context): Promise<number> {
  const room = await openRoom(args);
  const { stopped, release } = watchForStop(context);
  const link = `${room.address}own#${fragment}`;
  if (args.has('json')) context.out.json({ link });
  else context.out.line(`Open this link to play the level (Ctrl-C stops the server): ${link}`);
  await stopped;
  await room.close();
  release();
  return EXIT.ok;
}

async function openRoom(args: Args): Promise<Room> {
  const { Room: WebRoom } = await import('../demo/old-web/room.ts');
  const name = args.text('web-name');
  return await orStartFailure(
    WebRoom.open({
      host: parseHost(args.text('web-host') ?? '127.0.0.1', 'Option --web-host'),
      port: args.integer('web-port', { min: 0, max: 65_535 }, undefined),
      name: name && parseHost(name, 'Option --web-name'),
    }),
  );
}
