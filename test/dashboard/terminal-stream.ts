/** A stream that Ink takes for a terminal of 80 columns and 24 rows. */

import { PassThrough } from 'node:stream';

export function createTerminalStream(): NodeJS.ReadStream & NodeJS.WriteStream {
  const stream: unknown = Object.assign(new PassThrough(), {
    isTTY: true,
    columns: 80,
    rows: 24,
    setRawMode: () => stream,
    ref() {},
    unref() {},
  });
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- Ink uses nothing else of a terminal
  return stream as NodeJS.ReadStream & NodeJS.WriteStream;
}
