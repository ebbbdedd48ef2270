/**
 * Runs the scripts in scripts/etcdctl, which list `etcdctl` commands and their expected output.
 *
 * ```text
 * put a 1 · -w json get a      runs any command; an argument with spaces is written as a JSON string
 * on 2 get a                   runs the command at the second node
 * --endpoints ~1,~3 get a      runs the command at any of these nodes
 * move-leader FOLLOWER         FOLLOWER and LEADER stand for the ids of nodes that had these roles when the block began
 * put a <x*1000                runs the command with a thousand x's as standard input
 * txn <version("a") = "0"|put a 1; put b 1|get a     comparisons, success branch and failure branch
 * set a=1 b=2                  puts these keys one after the other, and prints nothing
 * begin A watch a              starts a command in the background and names it A
 * stdin A progress             writes a line to the standard input of command A
 * until A PATTERN              waits until the command has printed a match of the pattern
 * output A · end A · stop A    `output` shows its output, `end` interrupts it and shows its output, `stop` only interrupts it
 * wait PATTERN get a           repeats a command until it prints a match of the pattern
 * ```
 *
 * Blank lines divide a script into blocks, and each block begins with an empty store. placeholders.ts describes the
 * placeholders for revisions and leases. In JSON output, keys and values are shown as text, and headers show only the
 * revision.
 */

import { spawnSync } from 'node:child_process';
import { assert, at, defined } from '../../../src/lib/assert.ts';
import { CliProcess, type ProcessResult } from '../../cli/processes.ts';
import { testScripts } from '../../support/golden-scripts.ts';
import { runScriptAsync } from '../../support/script-parsing.ts';
import { GrpcClient } from './grpc-client.ts';
import { Placeholders, callMethod, base64, asFields } from './placeholders.ts';

const ENV = { ETCDCTL_API: '3' };
/** The reason why the scripts cannot run on this machine, or undefined if they can. */
export const ETCDCTL_SKIP_REASON: string | undefined = findEtcdctlSkipReason();
if (ETCDCTL_SKIP_REASON !== undefined) process.stderr.write(`Tests with etcdctl are skipped: ${ETCDCTL_SKIP_REASON}\n`);

function findEtcdctlSkipReason(): string | undefined {
  const { stdout } = spawnSync('etcdctl', ['version'], { encoding: 'utf8', env: { ...process.env, ...ENV } });
  const [, version] = /^etcdctl version: (\S+)/.exec(stdout ?? '') ?? [];
  if (version?.startsWith('3.4.') === true) return undefined;
  const problem =
    version === undefined ? 'it is not installed' : `it is ${version}, but the scripts expect the output of 3.4`;
  return `${problem}. "micromamba create -n etcd -c conda-forge etcd" installs 3.4, as does the package "etcd-client" of Debian 12`;
}

/**
 * Defines a test for every script in a folder. `getPorts` returns the ports of the nodes, beginning with the default
 * node.
 */
export function testEtcdctl(folder: URL, getPorts: () => Promise<readonly number[]>): void {
  testScripts(folder, async (source) => {
    const script = new EtcdctlScript(await getPorts());
    try {
      return await runScriptAsync(
        source,
        (command) => script.run(command),
        () => script.reset(),
      );
    } finally {
      await script.close();
    }
  });
}

const TIMEOUT_MS = 20_000;
const TXN_SECTIONS = /^(.*)\|(.*)\|(.*)$/s;
const ARGUMENT_PATTERN = /"(?:[^"\\]|\\.)*"|\S+/g;

/** One run of a script. */
export class EtcdctlScript {
  readonly #ports: readonly number[];
  readonly #client: GrpcClient;
  readonly #placeholders = new Placeholders();
  readonly #backgroundCommands: Map<string, CliProcess> = new Map();
  /** These member ids are in hexadecimal, as `etcdctl` prints them. */
  #leaderId = '';
  #followerId = '';

  /** @param ports the ports of the nodes, beginning with the default node */
  constructor(ports: readonly number[]) {
    this.#ports = ports;
    this.#client = new GrpcClient(at(ports, 0));
  }

  /** Resets the store for the next block of the script. */
  async reset(): Promise<void> {
    await this.#placeholders.reset(this.#client);
    const { leader } = asFields(await callMethod(this.#client, 'Status'));
    const { members } = asFields(await callMethod(this.#client, 'MemberList'));
    assert(Array.isArray(members), 'Expected a list of members');
    const follower = members.map((member) => asFields(member)['ID']).find((id) => id !== leader);
    [this.#leaderId, this.#followerId] = [toHex(leader), toHex(follower)];
  }

  /** Runs one command, and returns its output. */
  async run(command: string): Promise<string> {
    const [verb = '', name = ''] = command.split(' ');
    const rest = command.slice(verb.length + name.length + 2);
    switch (verb) {
      case 'set':
        return await this.#putAll(command.slice(4).split(' '));
      case 'begin':
        this.#backgroundCommands.set(name, this.#start(rest));
        return '';
      case 'stdin':
        this.#getCommand(name).child.stdin.write(`${this.#expandPlaceholders(rest)}\n`);
        return '';
      case 'until':
        await this.#getCommand(name).waitForOutput(new RegExp(rest), TIMEOUT_MS);
        return '';
      case 'output':
        return this.#formatOutput(this.#getCommand(name));
      case 'end':
        return this.#formatOutput(await this.#getCommand(name).stop('SIGINT'));
      case 'stop':
        await this.#getCommand(name).stop('SIGINT');
        return '';
      case 'wait':
        return await this.#repeatUntilOutput(new RegExp(name), rest);
      default: {
        const result = await this.#runToCompletion(command);
        const output = this.#formatOutput(result);
        return result.exitStatus === 0 ? output : `${output}\nexit ${result.exitStatus}`;
      }
    }
  }

  /** Kills the background commands. */
  async close(): Promise<void> {
    this.#client.close();
    await Promise.all([...this.#backgroundCommands.values()].map((process) => process.stop('SIGKILL')));
  }

  async #putAll(pairs: readonly string[]): Promise<string> {
    for (const pair of pairs) {
      const [key = '', value = ''] = pair.split('=').map(base64);
      await callMethod(this.#client, 'Put', { key, value });
    }
    return '';
  }

  async #repeatUntilOutput(pattern: RegExp, command: string): Promise<string> {
    const endMs = performance.now() + TIMEOUT_MS;
    for (;;) {
      const { out, err } = await this.#runToCompletion(command);
      if (pattern.test(out)) return '';
      assert(performance.now() < endMs, `"${command}" still prints ${out}${err}`);
    }
  }

  async #runToCompletion(command: string): Promise<ProcessResult> {
    const [commandLine = '', input = ''] = command.split(/ <(.*)/s);
    const process = this.#start(commandLine);
    process.child.stdin.end(expandInput(this.#expandPlaceholders(input)));
    return await process.finished;
  }

  #getCommand(name: string): CliProcess {
    return defined(this.#backgroundCommands.get(name), `command called ${name}`);
  }

  #start(commandLine: string): CliProcess {
    const [, node = '1', command = commandLine] = /^on (\d) (.*)$/s.exec(commandLine) ?? [];
    const args = [...command.matchAll(ARGUMENT_PATTERN)].map(([token]) =>
      this.#expandPlaceholders(token.startsWith('"') ? String(JSON.parse(token)) : token),
    );
    const endpointArgs = args.includes('--endpoints') ? [] : ['--endpoints', this.#formatEndpoint(node)];
    return new CliProcess([...endpointArgs, '--command-timeout=10s', ...args], {
      program: 'etcdctl',
      env: ENV,
    });
  }

  #formatEndpoint(node: string): string {
    return `127.0.0.1:${at(this.#ports, (Number(node) - 1) % this.#ports.length)}`;
  }

  /** Replaces the placeholders in a text by their values. `etcdctl` expects lease ids in hexadecimal. */
  #expandPlaceholders(text: string): string {
    return text
      .replaceAll(/(?<=^|[ =/"])([@L]\d+)(?=$|[ ;|"])/g, (placeholder) =>
        defined(this.#placeholders.resolve(placeholder), placeholder).toString(placeholder.startsWith('L') ? 16 : 10),
      )
      .replaceAll(/(?<=^|,)~(\d)/g, (_, node: string) => this.#formatEndpoint(node))
      .replace(/^LEADER$/, this.#leaderId)
      .replace(/^FOLLOWER$/, this.#followerId);
  }

  /** Formats the output of a command, without its log lines. */
  #formatOutput({ out, err }: Pick<ProcessResult, 'out' | 'err'>): string {
    const errorLines = err.split('\n').filter((line) => !line.startsWith('{'));
    return [...out.split('\n'), ...errorLines]
      .filter((line) => line !== '')
      .map((line) => this.#formatLine(line))
      .filter((line) => line !== '')
      .join('\n');
  }

  /** Formats a line of JSON. Watch responses are shown event by event, because their batching is not deterministic. */
  #formatJson(line: string): string {
    const message: unknown = JSON.parse(line.replaceAll(/([:[,])(-?\d{16,})/g, '$1"$2"'));
    const events = typeof message === 'object' && message !== null && 'Events' in message && message.Events;
    return Array.isArray(events)
      ? events.map((event) => this.#placeholders.formatValue(event)).join('\n')
      : this.#placeholders.formatValue(message);
  }

  /** Replaces the parts of an output line that vary between runs with placeholders. */
  #formatLine(line: string): string {
    if (/^[[{]/.test(line)) return this.#formatJson(line);
    if (/^"(?:ClusterID|MemberID|RaftTerm)"/.test(line)) return '';
    return line
      .replaceAll(/(?<=^Leadership .*(?:from|to) )\w+/g, (id) => (id === this.#leaderId ? 'LEADER' : 'FOLLOWER'))
      .replace(/^("(?:DBSize|Leader|Raft\w+)" : |"Version" : (?=")).*/, '$1~')
      .replace(/^\w+, started, \w+, http:\S+, http:\S+,/, '~, started, ~, ~, ~,')
      .replaceAll(
        /("\w*Revision" : |revision |notify: )(\d+)/g,
        (_, label: string, revision) => label + this.#placeholders.formatRevision(Number(revision)),
      )
      .replaceAll(/\b[0-9a-f]{14,16}\b/g, (id) => this.#placeholders.formatLease(BigInt(`0x${id}`)))
      .replaceAll(
        /("Lease" : )(\d+)/g,
        (_, label: string, id: string) => label + this.#placeholders.formatLease(BigInt(id)),
      )
      .replaceAll(/remaining\(\d+s\)/g, 'remaining(~)')
      .replaceAll(/took = [\d.]+\w+/g, 'took = ~')
      .replaceAll(/127\.0\.0\.1:\d+/g, '~')
      .replaceAll(/\p{Cc}/gu, (char) => JSON.stringify(char).slice(1, -1));
  }
}

function toHex(id: unknown): string {
  return BigInt(String(id)).toString(16);
}

/**
 * Expands the shorthand for standard input. `x*1000` stands for a thousand x's, and `a|b|c` for the three sections of a
 * transaction. Within a section, `put k# v *9` stands for nine puts, in which `#` counts up.
 */
function expandInput(text: string): string {
  const expandedText = text.replaceAll(/\b(\w)\*(\d+)/g, (_, char: string, count) => char.repeat(Number(count)));
  const sections = TXN_SECTIONS.exec(expandedText)?.slice(1);
  if (sections === undefined) return expandedText;
  return sections.map((section) => [...section.split('; ').flatMap(expandRepetition), '\n'].join('')).join('');
}

function expandRepetition(step: string): readonly string[] {
  const [, operation = step, count = '1'] = /^(.*) \*(\d+)$/.exec(step) ?? [];
  return step === '' ? [] : Array.from({ length: Number(count) }, (_, i) => `${operation.replace('#', String(i))}\n`);
}
