/** `oxide-kv two-phase`: explains two-phase commit, step by step, on two real clusters. */

import type { Command } from '@commander-js/extra-typings';
import type { KeyValue } from '../../client/api.ts';
import { SYSTEM_CLOCK } from '../../client/clock.ts';
import { parseLock } from '../../client/sharding/key-locks.ts';
import { checkStoreClients } from '../../client/sharding/sharded.ts';
import { TwoPhaseCommit } from '../../client/sharding/two-phase.ts';
import type { StoreClient } from '../../client/store-client.ts';
import type { TransactionAttempt, StoreConnection } from '../../client/transaction.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { wrap } from '../../dashboard/terminal/text.ts';
import { at } from '../../lib/assert.ts';
import { toLatin1 } from '../../lib/bytes.ts';
import type { CommandContext, Context } from '../command.ts';
import { EXIT, awaitStart } from '../failure.ts';
import { formatExamples, joinParagraphs } from '../help.ts';

/** How long the last step waits for a read that is blocked. */
const BLOCKED_READ_MS = 2000;
const COLUMN_WIDTH = 42;
const TEXT_WIDTH = 80;

const DESCRIPTION = joinParagraphs([
  'Ann and Bob have accounts on two independent clusters. Coordinators transfer money between the accounts and crash halfway, and other clients recover the decision. After each step you see all keys of both clusters. The last step shows the textbook protocol, which blocks while the machine with the decision is down.',
  'Press Enter for the next step. Without a terminal, all steps are printed at once. The clusters are real, and are deleted at the end. The client that `sharded()` returns uses the same implementation of the protocol.',
]);

const EXAMPLES = { 'oxide-kv two-phase': 'Step by step', 'oxide-kv two-phase > story.txt': 'Save all steps to a file' };

export function defineCommand(command: Command, context: CommandContext): void {
  command
    .description(DESCRIPTION)
    .addHelpText('after', formatExamples(EXAMPLES))
    .action(async () => {
      context.exitCode = await runPresentation(context);
    });
}

async function runPresentation(context: Context): Promise<number> {
  using signal = context.watchSignals();
  const { Cluster: Clusters } = await import('../../cluster/cluster.ts');
  const clusters = await awaitStart(Promise.all(['A', 'B'].map(() => Clusters.start({ nodes: 1 }))));
  try {
    const presentation = new Presentation(clusters, context).run().then(() => EXIT.ok);
    return await Promise.race([presentation, signal.stopped.then(() => EXIT.interrupted)]);
  } finally {
    await Promise.all(clusters.map((cluster) => cluster.stop()));
  }
}

class Presentation {
  readonly #clusters: readonly Cluster[];
  readonly #clients: readonly StoreClient[];
  readonly #context: Context;

  constructor(clusters: readonly Cluster[], context: Context) {
    this.#clusters = clusters;
    this.#clients = checkStoreClients(clusters.map((cluster) => cluster.client()));
    this.#context = context;
  }

  async run(): Promise<void> {
    await this.#transactAs('dora', (tx) => ['ann', 'bob'].forEach((name) => tx.set(name, '100')));
    await this.#printStep(
      `Ann has 100 on shard A, and Bob has 100 on shard B. Each shard is a separate cluster with its own Raft log.`,
    );

    await this.#transactAs('carl', createPayment(10), 2);
    await this.#printStep(`Carl moves 10 from Ann to Bob, and crashes after the prepare phase. A lock on Bob's key holds Bob's new balance.
Carl's record on shard A holds the number of his last decided transaction, 0. The lock is from transaction 1, so
the transfer is not committed. A read does not wait for the lock. Bob has ${await this.#readBalance('bob')}.`);

    await this.#transactAs('dora', createPayment(5));
    await this.#printStep(`Dora wants to pay Bob 5. She waits three seconds for Carl. Then she writes "1 aborted" on his record, undoes
his lock, and pays. If Carl was only paused, he can no longer commit, because his record has changed.`);

    await this.#transactAs('eve', createPayment(20), 3);
    await this.#printStep(
      `Eve moves 20, and crashes right after her decision to commit. Shard A has recorded the decision, but shard B has not.`,
    );

    const balance = await this.#readBalance('bob');
    await this.#printStep(`Eve has paid, because her record says "1 committed". The next read of Bob finds the lock, looks up the record, and
applies the write that the lock holds. Bob has ${balance}.`);

    await this.#transactAs('finn', createPayment(1), 2);
    const machine = at(this.#clusters, 0).node(1);
    await machine.crash();
    const pendingBalance = this.#readBalance('bob');
    const timeout = new Promise((resolve) => void setTimeout(resolve, BLOCKED_READ_MS, '… no answer for two seconds'));
    await this.#printAndWaitForEnter(`The textbook protocol keeps the decision on one machine. To imitate that, shard A has a single node, which
goes down after Finn has prepared. Did he pay? Shard B cannot know, and must not guess.
Bob has ${String(await Promise.race([pendingBalance, timeout]))}.`);

    await machine.restart();
    const lateBalance = await pendingBalance;
    const closingText = `The machine is back, and Bob has ${lateBalance}. With three nodes on shard A, another node would have become
leader after half a second. Replicating the decision keeps two-phase commit from blocking.`;
    await this.#printStep(closingText, true);
  }

  /**
   * Runs a transaction as the client `name`, which crashes after `writesBeforeCrash` writes. Returns undefined if it
   * has crashed.
   */
  async #transactAs<T>(
    name: string,
    run: (tx: TransactionAttempt) => T | Promise<T>,
    writesBeforeCrash = Infinity,
  ): Promise<T | undefined> {
    let remainingWrites = writesBeforeCrash;
    const { promise: crashed, resolve: signalCrash } = Promise.withResolvers<undefined>();
    const connections = this.#clients.map((client): StoreConnection => ({
      query: (query) => client.query(query),
      executeOperation: (operation) => {
        remainingWrites -= 1;
        if (remainingWrites >= 0) return client.executeOperation(operation);
        // A crashed client never hears of its write again, and so never cleans up.
        signalCrash(undefined);
        return new Promise(() => {});
      },
    }));

    const shards = new Map(connections.entries());
    const protocol = new TwoPhaseCommit(shards, {
      findShard,
      generateCoordinatorName: () => name,
      clock: SYSTEM_CLOCK,
    });

    const runToCompletion = async (): Promise<T> => {
      const { value } = await protocol.transact(run);
      await protocol.close();
      return value;
    };
    return Promise.race([crashed, runToCompletion()]);
  }

  async #readBalance(name: string): Promise<string | undefined> {
    return this.#transactAs('reader', (tx) => tx.getText(name));
  }

  /**
   * Prints the narration of a step, followed by all keys of both shards. Locks and transaction records are ordinary
   * keys, so they appear too.
   */
  async #printStep(text: string, isLast?: boolean): Promise<void> {
    const columns = await Promise.all(this.#clients.map(async (client) => (await client.scan('')).map(formatKeyValue)));
    const [shardALines = [], shardBLines = []] = columns;
    const lines = Array.from({ length: Math.max(shardALines.length, shardBLines.length) }, (_, i) => [
      shardALines[i] ?? '',
      shardBLines[i] ?? '',
    ]);
    const rows = [['SHARD A', 'SHARD B'], ...lines].map(([left = '', right = '']) =>
      `    ${left.padEnd(COLUMN_WIDTH)}${right}`.trimEnd(),
    );
    await this.#printAndWaitForEnter(text, rows, isLast);
  }

  async #printAndWaitForEnter(text: string, rows: readonly string[] = [], isLast = false): Promise<void> {
    const { out, isStdinTty } = this.#context;
    for (const line of [...wrap(text.replaceAll('\n', ' '), TEXT_WIDTH), ...rows, '']) out.line(line);
    if (!out.isTty || !isStdinTty || isLast || process.stdin.readableEnded || this.#context.isInBackground()) return;
    out.write('› Enter ');
    process.stdin.resume();
    await new Promise((resolve) => void process.stdin.once('data', resolve).once('end', resolve));
    process.stdin.pause();
  }
}

function findShard({ start }: { readonly start: string }): number {
  return start === 'ann' ? 0 : 1;
}

function createPayment(amount: number): (tx: TransactionAttempt) => Promise<void> {
  return async (tx) => {
    tx.set('ann', String(Number(await tx.getText('ann')) - amount));
    tx.set('bob', String(Number(await tx.getText('bob')) + amount));
  };
}

function formatKeyValue({ key, value }: KeyValue): string {
  const [, kind, name = toLatin1(key)] = /^\0(\w+)\0(.*)$/.exec(toLatin1(key)) ?? [];
  if (kind !== 'lock') return `${kind === undefined ? '' : 'record of '}${name} = ${toLatin1(value)}`;
  const lock = parseLock(0, toLatin1(key), toLatin1(value), 0);
  return `lock on ${name} = ${lock.value}, by ${lock.coordinator} ${lock.number}`;
}
