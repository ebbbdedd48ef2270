/**
 * The script commands for whole nodes, in addition to those in script.ts. The nodes run in virtual time, on disks that can lose
 * unsynced writes. Time passes while a command runs.
 *
 *   cluster … [snapshotEntries=20] [trailingEntries=5] [segmentBytesMax=500] [requestTimeoutMs=2000]
 *   join                        another node starts and waits to be added
 *   put 1 a=1 [s#2]             sends to n1 and waits for the response; s#2 is sequence number 2 of session s
 *   get 1 a · delete 1 a [s#3] · session 1 s · compact 1 · transfer 1 2 · change 1 add=4 remove=2
 *   send w put 1 b=2            sends without waiting; the response to w is printed when it arrives;  await w
 *   fill 1 30 [bytes=100] [keys=7]   writes that many different values, without output
 *   power-cut 2 [worst|best|any] · wipe 2 · freeze 2 300ms [in-turn]
 *   back-up 2 · put-back 2      copies its disk as it is now · replaces the disk of a stopped node with the copy
 *   fail 2 sync [EIO|ENOSPC|EMFILE|dropPages|powerCut [best|any]] [path=wal] [nth=3]   fails such a disk call, by default the next;
 *                               fail 2 all EIO   every call from now on
 *   stall 2 5s                  its next sync takes that long
 *   corrupt 2 wal a=1           flips a bit in the file below data/wal that holds these bytes
 *   tear 2 wal 5                cuts that many bytes off the end of the last record there
 *   slow 1>2 40ms               the link delays messages by up to that long, until `heal`
 *   copy SEL                    keeps a copy of what matches from now on;  held  lists what is kept
 *   release [reversed]          delivers the held messages; reversed: the last first
 *   data [1…] · files 1 wal|snapshots
 *
 * CONDITION: `1 role=leader term=2 last=4 applied=3 snapshot=3 disk=failed …` · `1 down` · `data 1 a=1 b=2`
 *   · `w ok|value|none|unknown|lost|pending|<code>` · `told 2 some words`: that many events contained these words
 */
import { createGetRequest } from './requests.ts';
import { createPut, createDelete } from '../../src/kv/operation.ts';
import { assert, at, defined } from '../../src/lib/assert.ts';
import { CorruptionError } from '../../src/lib/errors.ts';
import type { Request } from '../../src/net/protocol.ts';
import type { SafetyHooks } from '../../src/node/safety-hooks.ts';
import type { NodeId } from '../../src/raft/entry.ts';
import type { Rules } from '../../src/raft/rules.ts';
import type { Fault } from '../../src/sim/engine/disk.ts';
import { type TestNode, NodeNetwork, type NodeNetworkOptions, type Submission } from './node-network.ts';
import type { InFlightMessage } from '../../src/sim/engine/in-flight-message.ts';
import { ExpectationFailure, getEnvelopeKindName } from '../../src/sim/engine/selectors.ts';
import {
  parseMemberChange,
  parseCrashMode,
  parseFault,
  parseId,
  isCallKind,
  parseMilliseconds,
  getOption,
  parseRaftConfig,
} from './script-parsing.ts';
import {
  formatData,
  findDifference,
  formatEnvelope,
  findFile,
  listFiles,
  hasConverged,
  findNodeMismatch,
  formatReply,
  classifyReply,
  formatStatus,
} from './node-trace.ts';
import { type ScriptCluster, type Commands, RUN_MS_MAX, Script, type Words } from './script.ts';
import { scanSegment, parseSegmentNumber } from '../../src/storage/wal/segment.ts';
import { OPEN_SESSION, createWriteRequest } from '../../src/net/request-kinds.ts';

/** The kinds of events that the output omits unless a script asks for them. */
const HIDDEN: readonly string[] = ['commit', 'quiesce', 'drop', 'reject'];

/** The broken rules and safety hooks with which the nodes of a script run. */
type MutantParts = { readonly rules?: Rules; readonly safetyHooks?: SafetyHooks };

/** Creates a script runner for whole nodes. Without `broken`, the nodes are correct. */
export function createNodeScript(broken: MutantParts = {}): Script<InFlightMessage> {
  return new Script((script) => new NodeCommands(script, broken));
}

class NodeCommands implements ScriptCluster<InFlightMessage> {
  readonly commands: Commands = {
    cluster: (args) => this.#begin(args),
    join: () => this.#printNow(`n${this.#nodes.join()} waits to be added`),
    send: ([name = '', ...request]) => this.#submit(name, request),
    await: ([name = '']) => this.#await(name),
    ...Object.fromEntries(
      ['put', 'get', 'delete', 'session', 'compact', 'transfer', 'change'].map((verb) => [
        verb,
        (args: Words) => {
          const request = [verb, ...args];
          this.#submit(request.join(' '), request);
          this.#await(request.join(' '));
        },
      ]),
    ),
    fill: (args) =>
      this.#fill(parseId(args[0]), Number(args[1]), {
        bytes: Number(getOption(args, 'bytes') ?? 8),
        keys: Number(getOption(args, 'keys') ?? Infinity),
      }),
    data: (args) => {
      for (const node of this.#script.nodes(args))
        this.#printNow(`n${node}: ${formatData(this.#host(node))}`);
    },
    files: ([node, directory = '']) => this.#printNow(...listFiles(this.#host(node), directory)),
    'power-cut': ([node, mode = 'worst']) => this.#nodes.cutPower(parseId(node), parseCrashMode(mode)),
    wipe: ([node]) => this.#nodes.wipe(parseId(node)),
    'back-up': ([node]) => this.#nodes.backUp(parseId(node)),
    'put-back': ([node]) => this.#nodes.restoreBackup(parseId(node)),
    restart: ([node]) => this.#restart(parseId(node)),
    freeze: ([node, time, how]) =>
      this.#nodes.freeze(parseId(node), this.#nodes.nowMs + parseMilliseconds(time), how === 'in-turn'),
    stall: ([node, time]) =>
      this.#intercept(parseId(node), 'sync', '', () => {
        this.#nodes.stall(parseId(node), this.#nodes.nowMs + parseMilliseconds(time));
        return undefined;
      }),
    fail: (args) => this.#fail(args),
    corrupt: ([node, directory = '', text = '']) => {
      const { fs } = this.#host(node);
      const { path, bytes, offset } = findFile(fs, directory, text);
      const corruptedBytes = bytes.map((byte, i) => (i === offset ? byte ^ 1 : byte));
      fs.overwriteFile(path, corruptedBytes);
    },
    tear: ([node, directory = '', count]) => {
      const { fs } = this.#host(node);
      const { path, bytes } = findFile(fs, directory, '');
      // A log file is longer than its records.
      const { end } = scanSegment(bytes, parseSegmentNumber(path.replace(/.*\//, '')) ?? 0);
      fs.overwriteFile(path, bytes.subarray(0, end - Number(count)));
      this.#nodes.stopChecking();
    },
    slow: ([link = '', time]) => {
      const [from, to] = link.split('>').map(parseId);
      this.#nodes.link(parseId(String(from)), parseId(String(to)), { jitterMs: parseMilliseconds(time) });
    },
    copy: (args) => this.#nodes.messages.startCopying(this.#script.parseChoice(args)),
    held: () => this.#printNow(...this.#nodes.messages.heldMessages.map(formatEnvelope)),
    release: ([order]) => this.#nodes.messages.release(order === 'reversed'),
  };
  readonly getKind: ScriptCluster<InFlightMessage>['getKind'] = ({ envelope }) =>
    getEnvelopeKindName(envelope);
  network: NodeNetwork | undefined;
  readonly #script: Script<InFlightMessage>;
  readonly #broken: MutantParts;
  #printed: string[] = [];
  #requests: Map<string, Submission> = new Map();
  /** The requests whose responses have not been printed yet, each with its label. */
  #pendingRequests: Map<Submission, string> = new Map();
  #sessions: Map<string, number> = new Map();
  #filled = 0;
  /** The output that a node produces after a disk call which has not completed yet. */
  #delayedOutput: { readonly atMs: number; readonly text: string }[] = [];

  constructor(script: Script<InFlightMessage>, broken: MutantParts) {
    this.#script = script;
    this.#broken = broken;
    for (const kind of HIDDEN) script.hidden.add(kind);
  }

  get nodeIds(): readonly NodeId[] {
    return this.#nodes.hosts.map((host) => host.id);
  }

  get #nodes(): NodeNetwork {
    return defined(this.network, 'cluster (a script must begin with the command "cluster")');
  }

  getStatus(node: NodeId): Words {
    return [formatStatus(this.#host(node))];
  }

  elect(node: NodeId): void {
    const isReady = (): boolean => this.#nodes.leader !== undefined && hasConverged(this.#nodes.up);
    if (!this.#nodes.runUntil(isReady, RUN_MS_MAX) || this.#nodes.leader?.id === node) return;
    const asked = this.#nodes.submit(node, { kind: 'transferLeader', to: node });
    this.#nodes.runUntil(() => asked.outcome !== undefined, RUN_MS_MAX);
    this.#nodes.runUntil(isReady, RUN_MS_MAX);
  }

  end(): void {
    this.#printResponses();
    this.#printDelayed();
  }

  findMismatch([first = '', second, ...more]: Words): string | undefined {
    switch (first) {
      case 'equal':
        return hasConverged(this.#nodes.up) ? undefined : this.#nodes.up.map(formatStatus).join('; ');
      case 'data':
        return findDifference(formatData(this.#host(second)), more.join(' '));
      case 'told':
        return findDifference(
          String(this.#printed.filter((line) => line.includes(more.join(' '))).length),
          second ?? '',
        );
      default:
        if (/^\d+$/.test(first)) return findNodeMismatch(this.#host(first), [second ?? '', ...more]);
        return findDifference(classifyReply(this.#submission(first).outcome), second ?? '');
    }
  }

  #begin(args: Words): void {
    const number = (name: string): number | undefined => {
      const value = getOption(args, name);
      return value === undefined ? undefined : Number(value);
    };
    const voters = getOption(args, 'voters');
    const options: { -readonly [K in keyof NodeNetworkOptions]: NodeNetworkOptions[K] } = {
      nodes: number('nodes') ?? 3,
      seed: getOption(args, 'seed') ?? 1,
      raft: parseRaftConfig(args),
      ...this.#broken,
    };
    if (voters !== undefined) options.voters = voters.split(',').map(Number);
    for (const name of [
      'snapshotEntries',
      'trailingEntries',
      'segmentBytesMax',
      'requestTimeoutMs',
    ] as const) {
      const value = number(name);
      if (value !== undefined) options[name] = value;
    }
    const network = new NodeNetwork(options);
    network.crashMode = 'worst';
    network.afterTurn = (host) => this.#afterTurn(host);
    this.network = network;
    this.#requests = new Map();
    this.#pendingRequests = new Map();
    this.#sessions = new Map();
    this.#delayedOutput = [];
    this.#printed = [];
  }

  #afterTurn(host: TestNode): void {
    this.#printDelayed();
    for (const { kind, text } of host.takeEvents()) {
      this.#printed.push(`n${host.id} ${text}`);
      if (!this.#script.hidden.has(kind)) this.#printFromNode(host, `n${host.id} ${text}`);
    }
    this.#printResponses();
  }

  #printFromNode(host: TestNode, text: string): void {
    const atMs = host.stalledUntilMs;
    if (atMs > this.#nodes.nowMs) this.#delayedOutput.push({ atMs, text });
    else this.#printNow(text);
  }

  #printDelayed(): void {
    const nowMs = this.#nodes.nowMs;
    this.#printNow(...this.#delayedOutput.filter(({ atMs }) => atMs <= nowMs).map(({ text }) => text));
    this.#delayedOutput = this.#delayedOutput.filter(({ atMs }) => atMs > nowMs);
  }

  #fail(args: Words): void {
    const node = parseId(args[0]);
    const fault = parseFault(args.slice(2));
    this.#nodes.crashMode = parseCrashMode(args.find((arg) => arg === 'best' || arg === 'any') ?? 'worst');
    if (args[1] === 'all') {
      this.#host(node).fs.intercept = () => fault;
      return;
    }
    let left = Number(getOption(args, 'nth') ?? 1);
    this.#intercept(node, args[1] ?? '', getOption(args, 'path') ?? '', () =>
      --left === 0 ? fault : 'later',
    );
  }

  /** Injects `what` at the next call of this kind whose path contains `path`, and tries again as long as it returns `later`. */
  #intercept(node: NodeId, kind: string, path: string, what: () => Fault | 'later' | undefined): void {
    assert(isCallKind(kind), `Not a call of a disk: ${kind}`);
    const { fs } = this.#host(node);
    const before = fs.intercept;
    fs.intercept = (call) => {
      const earlier = before?.(call);
      if (earlier !== undefined || call.kind !== kind || !call.path.includes(path)) return earlier;
      const fault = what();
      if (fault === 'later') return undefined;
      fs.intercept = before;
      return fault;
    };
  }

  #restart(node: NodeId): void {
    try {
      if (this.#nodes.start(node)) return;
      this.#printNow(`n${node} does not start: ${this.#nodes.host(node).reason}`);
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      this.#nodes.host(node).reason = `refused its disk: ${error.message}`;
      this.#printNow(`n${node} refuses to start: ${error.message}`);
    }
  }

  #submit(name: string, [verb = '', node, ...args]: Words): void {
    const before = this.#requests.get(name);
    if (before !== undefined) this.#pendingRequests.delete(before);
    const submission = this.#nodes.submit(parseId(node), this.#parseRequest(verb, args));
    this.#requests.set(name, submission);
    this.#pendingRequests.set(submission, name);
    if (verb === 'session') this.#sessions.set(at(args, 0), -1);
  }

  #parseRequest(verb: string, args: Words): Request {
    const [what = '', tag] = args;
    const [key = '', value = ''] = what.split('=');
    const session = tag === undefined ? undefined : this.#parseSessionTag(tag);
    switch (verb) {
      case 'put':
        return createWriteRequest(createPut(key, value), session);
      case 'get':
        return createGetRequest(key);
      case 'delete':
        return createWriteRequest(createDelete(key), session);
      case 'session':
        return OPEN_SESSION;
      case 'compact':
        return { kind: 'compact' };
      case 'transfer':
        return { kind: 'transferLeader', to: parseId(what) };
      case 'change':
        return { kind: 'changeMembers', changes: args.map(parseMemberChange) };
      default:
        throw new Error(`Not a request: ${verb}`);
    }
  }

  #parseSessionTag(tag: string): { readonly id: number; readonly seq: number; readonly ackedBelow: number } {
    const [name = '', seq] = tag.split('#');
    const session = this.#sessions.get(name);
    assert(session !== undefined && session > 0, `Session ${name} is not open`);
    return { id: session, seq: Number(seq), ackedBelow: 1 };
  }

  #await(name: string): void {
    const submission = this.#submission(name);
    this.#nodes.runUntil(() => submission.outcome !== undefined, RUN_MS_MAX);
    this.#printResponses();
    if (submission.outcome === undefined) throw new ExpectationFailure(`No answer: ${name}`);
  }

  #printResponses(): void {
    for (const [submission, name] of this.#pendingRequests) {
      const { outcome } = submission;
      if (outcome === undefined) continue;
      this.#pendingRequests.delete(submission);
      if (name !== '')
        this.#printFromNode(this.#nodes.host(submission.node), `${name}: ${formatReply(outcome)}`);
      if (outcome === 'lost' || outcome.kind !== 'session') continue;
      for (const [session, number] of this.#sessions) if (number < 0) this.#sessions.set(session, outcome.id);
    }
  }

  #fill(node: NodeId, count: number, sizes: { readonly bytes: number; readonly keys: number }): void {
    const asked: Submission[] = [];
    for (let i = 0; i < count; i++) {
      const number = this.#filled++;
      const key = `f${String(number % sizes.keys).padStart(5, '0')}`;
      const value = String(number).padStart(sizes.bytes, '0');
      const submission = this.#nodes.submit(node, createWriteRequest(createPut(key, value)));
      asked.push(submission);
      this.#pendingRequests.set(submission, '');
      this.#nodes.runUntil(() => submission.outcome !== undefined, RUN_MS_MAX);
    }
    const failed = asked.find(
      ({ outcome }) => outcome === undefined || outcome === 'lost' || outcome.kind !== 'done',
    );
    if (failed !== undefined) throw new ExpectationFailure('Not all was written');
  }

  #submission(name: string): Submission {
    const submission = this.#requests.get(name);
    assert(submission !== undefined, `Nothing is named ${name}`);
    return submission;
  }

  #host(node: string | NodeId | undefined): TestNode {
    return this.#nodes.host(parseId(String(node)));
  }

  #printNow(...lines: Words): void {
    this.#script.lines.push(...lines);
  }
}
