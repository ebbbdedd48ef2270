/** The demo for screen readers. Nothing is drawn: each event is printed once as a sentence, and commands are read line by line. */
import type { Readable } from 'node:stream';
import { isWorthALine } from '../../cluster/event-stream.ts';
import type { ClusterEvent, NodeView } from '../../cluster/view.ts';
import { messageOf } from '../../lib/errors.ts';
import { LineSplitter } from '../../lib/line-splitter.ts';
import { type Act, actText } from '../../sim/script/action.ts';
import { COMMANDS, parseCommand } from '../../sim/script/commands.ts';
import { Stage, verdictOf } from '../../sim/script/executor.ts';
import type { ShownCluster } from '../../sim/time-travel/api.ts';
import { describeEvent } from './event-text.ts';
import { type Tour, continueTour, describeTour, observeTour, readTourInput, startTour } from './tour.ts';

const LINE_BYTES_MAX = 8192;
/** Commands do not wait for each other, because a write may need a later command, such as `heal`, to complete. */
const PENDING_MAX = 20;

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
  readonly #stage: Stage;
  readonly #print: (text: string) => void;
  readonly #subscriptions: readonly (() => void)[];
  #tour: Tour | undefined;
  /** The page of the tour that was read out last. */
  #tourText = '';
  #pendingCount = 0;
  #isClosed = false;

  constructor(cluster: ShownCluster, print: (text: string) => void) {
    this.#stage = new Stage(cluster);
    this.#print = print;
    const kind = cluster.time === undefined ? 'real' : 'simulated';
    const size = cluster.nodes.length === 1 ? 'one node' : `${cluster.nodes.length} nodes`;
    this.#say(`A ${kind} cluster of ${size} is ready. Type tour, status, help or quit.`);
    this.#subscriptions = [
      cluster.onEvent((event) => this.#reportEvent(event)),
      cluster.onView(() => this.#setTour(this.#tour && observeTour(this.#tour, readTourInput(this.#stage)))),
    ];
  }

  handleLine(line: string): void {
    switch (line) {
      case '':
        return this.#setTour(this.#tour && continueTour(this.#tour, readTourInput(this.#stage)));
      case 'tour':
        this.#tourText = '';
        return this.#setTour(this.#tour ?? startTour(readTourInput(this.#stage)));
      case 'end tour':
        return this.#setTour(undefined);
      case 'status':
        return this.#reportStatus();
      case 'help':
      case '?':
        return this.#listCommands();
      default: {
        const parsed = parseCommand(line);
        if (parsed.kind === 'error') return this.#say(parsed.why);
        if (this.#pendingCount >= PENDING_MAX && parsed.act.kind === 'request')
          return this.#say(`${PENDING_MAX} commands are still waiting. Try again when one has ended.`);
        return void this.#perform(parsed.act);
      }
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const unsubscribe of this.#subscriptions) unsubscribe();
    await this.#stage.close();
  }

  /** Runs a command and reports its result. It never rejects. */
  async #perform(act: Act): Promise<void> {
    const command = actText(act);
    const needsTime = act.kind === 'request' || act.kind === 'change';
    if (needsTime && this.#stage.cluster.view().time?.isRunning === false)
      this.#say('Time is paused, so there is no answer until you type run.');
    this.#pendingCount += 1;
    try {
      const { text } = await this.#stage.perform(act);
      if (act.kind === 'share') this.#print(`oxide-kv replay "${text}"`);
      else this.#say(`${command}: ${text === '' ? 'done' : text}`);
    } catch (error) {
      const isUnknown =
        act.kind === 'request' && act.request.kind !== 'get' && verdictOf(error) === 'unknown';
      this.#say(`${command} ${isUnknown ? 'has an unknown outcome' : 'failed'}: ${messageOf(error)}`);
    } finally {
      this.#pendingCount -= 1;
    }
  }

  #reportEvent(event: ClusterEvent): void {
    const line = isWorthALine(event) ? describeEvent(event) : undefined;
    // The user's own actions are answered by `#perform`.
    if (line === undefined || line.tone === 'action') return;
    this.#say(event.node === 0 ? line.text : `n${event.node} ${line.text}`);
  }

  #reportStatus(): void {
    const { leader, term, nodes, time } = this.#stage.cluster.view();
    if (time !== undefined) this.#say(`Simulated time is ${time.isRunning ? 'running' : 'paused'}`);
    this.#say(leader === 0 ? 'There is no leader' : `n${leader} is the leader of term ${term}`);
    const isPartitioned = new Set(nodes.map(({ group }) => group)).size > 1;
    for (const node of nodes) this.#say(describeNode(node, isPartitioned));
    const { acknowledgedCount, verdict } = this.#stage.summary;
    this.#say(`Acknowledged writes: ${acknowledgedCount}. The history is ${VERDICTS[verdict]}`);
  }

  #listCommands(): void {
    this.#say(
      'status: describe the cluster. tour: start the guided tour. end tour: leave it. quit: end the demo',
    );
    const isReal = this.#stage.cluster.time === undefined;
    for (const command of COMMANDS) {
      const isForScripts = command.form.startsWith('expect ') || command.form === 'tour';
      if (!isForScripts && !(isReal && command.isSimulatedOnly === true))
        this.#say(`${command.form}: ${command.does}`);
    }
  }

  /** Reads out the page of the tour if it has changed. */
  #setTour(tour: Tour | undefined): void {
    if (tour === undefined && this.#tour !== undefined) this.#say('The tour has ended');
    this.#tour = tour;
    if (tour === undefined) return;
    const { title, kind, text, next } = describeTour(tour, 'commands');
    const hint =
      kind === 'explanation' ? ` Press Enter to ${next === 'finish' ? 'finish' : 'continue'}.` : '';
    const page = `${title}. ${text}${hint}`;
    if (page !== this.#tourText) this.#print(page);
    this.#tourText = page;
  }

  /** Prints a sentence. Its final period makes a screen reader pause. */
  #say(text: string): void {
    if (!this.#isClosed) this.#print(/[.?!]$/.test(text) ? text : `${text}.`);
  }
}

const VERDICTS: Readonly<Record<Stage['summary']['verdict'], string>> = {
  linearizable: 'linearizable',
  violated: 'not linearizable',
  unchecked: 'not fully checked',
};

function describeNode(node: NodeView, isPartitioned: boolean): string {
  const { id, state, status, standing, hardware } = node;
  const raft = state === 'running' ? status?.raft : undefined;
  const facts = [
    raft === undefined
      ? state
      : `${raft.role === 'preCandidate' ? 'pre-candidate' : raft.role} in term ${raft.term}, with last index ${raft.last.index} and commit index ${raft.commit}`,
    standing === 'learner' && 'a learner',
    standing === 'none' && 'not a member',
    node.cut && 'isolated',
    isPartitioned && `in group ${node.group} of the partition`,
    hardware.disk !== 'healthy' && `its disk is ${hardware.disk}`,
    hardware.clock !== 'right' && `its clock is ${hardware.clock}`,
    node.client !== '' && `client port ${node.client}`,
  ];
  return `n${id} is ${facts.filter((fact) => fact !== false).join(', ')}`;
}
