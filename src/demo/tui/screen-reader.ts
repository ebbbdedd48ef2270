/** The demo for screen readers. Nothing is drawn: each event is printed once as a sentence, and commands are read line by line. */
import type { Readable } from 'node:stream';
import { isWorthALine } from '../../cluster/event-stream.ts';
import type { ClusterEvent } from '../../cluster/view.ts';
import { LineSplitter } from '../../lib/line-splitter.ts';
import { actText } from '../../sim/script/action.ts';
import { COMMANDS } from '../../sim/script/commands.ts';
import type { ShownCluster } from '../../sim/time-travel/api.ts';
import { describeEvent } from './event-text.ts';
import { Operator } from './operator.ts';
import { findNode, summarizeNodes } from './snapshot.ts';

const LINE_BYTES_MAX = 8192;
const VERDICTS = {
  linearizable: 'linearizable',
  violated: 'not linearizable',
  unchecked: 'not fully checked',
};

export interface ScreenReaderOptions {
  /** A real or a simulated cluster. The caller stops it. */
  readonly cluster: ShownCluster;
  /** The typed lines, as bytes. */
  readonly input: Readable;
  /** Prints one line. It must sanitize the text, which may quote what clients have written. */
  readonly say: (text: string) => void;
  readonly stopped: Promise<void>;
}

/** Reports events and runs commands until the user types `quit`, the input ends, or `stopped` resolves. */
export async function runScreenReader({ cluster, input, say, stopped }: ScreenReaderOptions): Promise<void> {
  const conversation = new Conversation(cluster, say);
  const lines = new LineSplitter(LINE_BYTES_MAX);
  const quit = new Promise<void>((resolve) => {
    // `replay -` has read its run from the input.
    if (input.readableEnded) resolve();
    input.on('end', resolve).on('error', () => resolve());
    input.on('data', (bytes: Uint8Array) => {
      lines.push(bytes);
      for (let line = lines.next(); line !== undefined; line = lines.next()) {
        const text = new TextDecoder().decode(line).trim();
        if (text === 'quit' || text === 'q') return resolve();
        conversation.handleLine(text);
      }
      if (!lines.overflowed) return undefined;
      say(`The input has a line of more than ${LINE_BYTES_MAX} bytes, so the demo ends.`);
      return resolve();
    });
  });
  await Promise.race([quit, stopped]);
  input.pause();
  await conversation.close();
}

class Conversation {
  readonly #cluster: ShownCluster;
  readonly #operator: Operator;
  readonly #print: (text: string) => void;
  readonly #subscriptions: readonly (() => void)[];
  /** The page of the tour that was read out last. */
  #tourText: string | undefined;
  #isClosed = false;

  constructor(cluster: ShownCluster, print: (text: string) => void) {
    this.#cluster = cluster;
    this.#operator = new Operator(cluster);
    this.#print = print;
    const kind = cluster.time === undefined ? 'real' : 'simulated';
    const size = cluster.nodes.length === 1 ? 'one node' : `${cluster.nodes.length} nodes`;
    this.#say(`A ${kind} cluster of ${size} is ready. Type tour, status, help or quit.`);
    this.#subscriptions = [
      cluster.onEvent((event) => this.#reportEvent(event)),
      cluster.onView(() => this.#reportTour()),
    ];
  }

  handleLine(line: string): void {
    const { tour } = this.#operator;
    if (line === '') tour.turnPage();
    else if (line === 'tour') tour.open();
    else if (line === 'end tour') tour.leave();
    else if (line === 'status') this.#reportStatus();
    else if (line === 'help' || line === '?') this.#listCommands();
    else void this.#run(line);
    this.#reportTour(line === 'tour');
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const unsubscribe of this.#subscriptions) unsubscribe();
    await this.#operator.stage.close();
  }

  async #run(command: string): Promise<void> {
    const outcome = await this.#operator.run(command, () => {
      if (this.#cluster.view().time?.isRunning === false)
        this.#say('Time is paused, so there is no answer until you type run.');
    });
    if ('failure' in outcome) this.#say(outcome.failure);
    else if (outcome.act.kind === 'share') this.#print(`oxide-kv replay "${outcome.answer}"`);
    else this.#say(`${actText(outcome.act)}: ${outcome.answer || 'done'}`);
  }

  #reportEvent(event: ClusterEvent): void {
    const line = isWorthALine(event) ? describeEvent(event) : undefined;
    // The user's own actions are answered by `#run`.
    if (line === undefined || line.tone === 'action') return;
    this.#say(event.node === 0 ? line.text : `n${event.node} ${line.text}`);
  }

  #reportStatus(): void {
    const view = this.#cluster.view();
    const { leader, term, time } = view;
    if (time !== undefined) this.#say(`Simulated time is ${time.isRunning ? 'running' : 'paused'}`);
    this.#say(leader === 0 ? 'There is no leader' : `n${leader} is the leader of term ${term}`);
    for (const { id, role, faults, ...node } of summarizeNodes(view)) {
      const facts = [
        `${role} in term ${node.term}`,
        `last index ${node.lastIndex}`,
        `commit index ${node.commitIndex}`,
        ...faults,
      ];
      const client = findNode(view, id)?.client ?? '';
      this.#say(`n${id} is ${facts.join(', ')}${client && `, client port ${client}`}`);
    }
    const { acknowledgedCount, verdict } = this.#operator.stage.summary;
    this.#say(`Acknowledged writes: ${acknowledgedCount}. The history is ${VERDICTS[verdict]}`);
  }

  #listCommands(): void {
    this.#say(
      'status: describe the cluster. tour: start the guided tour. end tour: leave it. quit: end the demo',
    );
    const isReal = this.#cluster.time === undefined;
    for (const command of COMMANDS) {
      const isForScripts = command.form.startsWith('expect ') || command.form === 'tour';
      if (!isForScripts && !(isReal && command.isSimulatedOnly === true))
        this.#say(`${command.form}: ${command.does}`);
    }
  }

  /** Reads out the page of the tour if it has changed, or if the user has asked for it. */
  #reportTour(isRequested = false): void {
    const page = this.#operator.tour.observe();
    const hint = page?.next === 'skip' ? '' : ' Press Enter to continue.';
    const text =
      page && `${page.title}. ${page.text}${page.command === undefined ? hint : ` Type: ${page.command}`}`;
    if (isRequested || text !== this.#tourText) this.#print(text ?? 'The tour has ended.');
    this.#tourText = text;
  }

  /** Prints a sentence. Its final period makes a screen reader pause. */
  #say(text: string): void {
    if (!this.#isClosed) this.#print(/[.?!]$/.test(text) ? text : `${text}.`);
  }
}
