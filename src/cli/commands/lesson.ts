/**
 * `oxide-kv lesson`: reads a game level from a file, and serves it to the browser, prints a link to it, or checks it.
 */
import type { LevelCheckResult } from '../../demo/lessons/level-check.ts';
import type { Level } from '../../demo/lessons/level.ts';
import type { InteractiveCluster } from '../../sim/time-travel/api.ts';
import { type Args, checkActionArgs, rejectDirectory } from '../args.ts';
import type { CliCommand, Context } from '../command.ts';
import { CommandError, EXIT, UsageError } from '../failure.ts';
import { ProgressLine } from '../progress.ts';
import { readSource } from '../script-run.ts';
import { PAGE_SERVER_OPTIONS, servePage } from '../serve-page.ts';
import { runUntilStopped } from '../show-cluster.ts';

const CHECK_ACTION = 'check';
const LINK_ACTION = 'link';

export const command: CliCommand = {
  name: 'lesson',
  positionals: ['[check|link]', '[FILE]'],
  description: [
    'FILE: serves the page of "oxide-kv learn" until Ctrl-C, and opens your level in a browser, or with the program in BROWSER. A lesson file defines one game level in about twenty lines of text; src/demo/lessons/README.md explains the format.',
    'link FILE: prints a link to the page oxide-kv.html, with the level encoded in it. For a class, append its fragment ("#" and the rest) to the address that "oxide-kv learn" prints.',
    'check FILE: tests a level by playing it. The solution in the file must solve the level. That solution must fail if any one action is left out, and also if the Raft rule that the level disables is enabled again. The wrong attempts that the file lists must fail, too. The level is then played as on the page: the solution and each attempt must get their message within 15 s, and all sequences of one and two offered moves, and some random longer ones, must end in a win or in advice. In these runs, statements of the forms "n2 leads term 2", "n3 is a candidate", "n1 is down" and "n3 has `x=1`" must be true when they are shown; other claims, and whether advice helps, are not checked. This can take minutes. A failed check names the line or the goal, and says why. The exit code is 0 if all checks pass, 1 if one fails, and 64 if the file is not a level; the error names the invalid line. FILE "-" is standard input.',
  ],
  options: { ...PAGE_SERVER_OPTIONS, '--json': 'Print the link or the findings as JSON' },
  examples: {
    'oxide-kv lesson my-level.txt': 'Play it in a browser',
    'oxide-kv lesson check my-level.txt': 'Check it before a class plays it',
    'oxide-kv lesson link my-level.txt': 'Send it to a class',
  },
  async run(args, context) {
    const action = [CHECK_ACTION, LINK_ACTION].find((each) => args.positional(0) === each);
    if (action === undefined && args.positionals.length > 1) {
      throw new UsageError(
        `There is no action "${args.positional(0)}"`,
        `Use ${CHECK_ACTION} or ${LINK_ACTION}, or give FILE alone`,
      );
    }
    const path = args.positional(action === undefined ? 0 : 1);
    if (path === '') throw new UsageError('"lesson" needs FILE', 'For example: oxide-kv lesson check my-level.txt');
    rejectDirectory(path);
    if (action !== undefined) checkActionArgs(args, action, 2, ['host', 'port', 'name']);

    const { parseLevel } = await import('../../demo/lessons/level.ts');
    const { level, source } = await readSource(
      'level',
      path,
      (text) => ({ level: parseLevel(text), source: text }),
      context,
    );
    const { createLevelFragment } = await import('../../demo/lessons/level-link.ts');
    const fragment = await createLevelFragment(source);

    if (action === CHECK_ACTION) return await runLevelCheck(level, fragment, args, context);
    if (action === undefined) return await servePage(args, context, fragment);
    const link = `oxide-kv.html#${fragment}`;
    if (args.has('json')) context.out.json({ link });
    else context.out.line(link);
    return EXIT.ok;
  },
};

/**
 * Checks a level, and prints each result as soon as it is known. As in the browser, the cluster runs without threads,
 * directories or ports.
 */
async function runLevelCheck(level: Level, fragment: string, args: Args, context: Context): Promise<number> {
  const isJson = args.has('json');
  const progress = new ProgressLine(context, args);
  const { out, err } = context;
  const { checkLevel } = await import('../../demo/lessons/level-check.ts');
  const { checkAsStudent } = await import('../../demo/web/student-check.ts');
  const { mutantRegistry } = await import('../../sim/mutants/index.ts');
  const { Executor } = await import('../../sim/script/executor.ts');
  const { VirtualCluster } = await import('../../sim/time-travel/virtual-cluster.ts');

  const counts = { passed: 0, failed: 0 };
  const stopController = new AbortController();
  const print = async (results: AsyncIterable<LevelCheckResult>): Promise<void> => {
    for await (const { hasPassed, text } of results) {
      counts[hasPassed ? 'passed' : 'failed'] += 1;
      progress.clear();
      if (isJson) out.json({ ok: hasPassed, text });
      else out.line(`${hasPassed ? 'ok    ' : 'FAILED'} ${text}`);
    }
  };
  const onProgress = (text: string): void => {
    stopController.signal.throwIfAborted();
    progress.show(text);
  };

  const printFindings = async (cluster: InteractiveCluster): Promise<void> => {
    const executor = new Executor(cluster);
    try {
      await print(checkLevel(level, executor));
    } finally {
      await executor.close();
    }
    // A level whose script fails would fail on the page for the same reasons.
    if (counts.failed === 0) await print(checkAsStudent(level, fragment, { onProgress }));
  };

  const start = (): Promise<InteractiveCluster> =>
    VirtualCluster.start({ nodes: level.nodes, seed: level.seed, mutantRegistry });
  await runUntilStopped(start, context, async (cluster, stopped) => {
    const isDone = await Promise.race([cluster.then(printFindings).then(() => true), stopped]);
    stopController.abort();
    progress.clear();
    if (isDone !== true) throw new CommandError('stopped', 'The check was stopped');
  });

  if (!isJson) err.line(`"${level.title}": ${counts.passed} checks passed, ${counts.failed} failed`);
  return counts.failed === 0 ? EXIT.ok : EXIT.failed;
}
