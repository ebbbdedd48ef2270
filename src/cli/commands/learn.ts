/** `oxide-kv learn`: serves the web page with the Raft essay and the game levels, to one student or to a class. */

import type { Command } from '@commander-js/extra-typings';
import type { CommandContext } from '../command.ts';
import { formatExamples, joinParagraphs } from '../help.ts';
import { addOptions } from '../options/options.ts';
import { PAGE_SERVER_OPTIONS, servePage } from '../run/serve-page.ts';

const DESCRIPTION = joinParagraphs([
  'Serves a page that teaches Raft with an interactive essay, a lecture, levels and free play, and opens it in your browser. The cluster on the page is simulated: the nodes of the store run in the browser, in virtual time. Press Ctrl-C to stop the server.',
  "With --host 0.0.0.0, a class can join by a QR code, and every browser runs its own cluster. The command also prints the teacher's private link to the lecture: slides for a projector, through which PageDown leads, with the votes of the class and its progress in the levels. Once that link has been opened, phones follow the lecture, and students see an answer only after the projector has shown it.",
  'The variable BROWSER names the program that opens the page, with any arguments. With BROWSER=none, or without a terminal, the command only prints the address.',
]);

const EXAMPLES = {
  'oxide-kv learn': 'Read the essay and play the levels',
  'oxide-kv learn --host 0.0.0.0': 'Teach a class',
  'oxide-kv learn --port 8000 --name hub.example.edu':
    'Teach a class through a reverse proxy at http://hub.example.edu/',
};

export function defineCommand(command: Command, context: CommandContext): void {
  addOptions(command, PAGE_SERVER_OPTIONS)
    .description(DESCRIPTION)
    .addHelpText('after', formatExamples(EXAMPLES))
    .action(async (flags) => {
      context.exitCode = await servePage(flags, context);
    });
}
