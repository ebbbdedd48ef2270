/**
 * Runs the scripts in scripts/calls, which list etcd API calls and their responses. Messages are written as in etcd's
 * JSON gateway, except that field names have no quotes and bytes are plain text.
 *
 * ```text
 * Put {key: "a"}             makes a call
 * Put token=x {key: "a"}     makes a call with the gRPC metadata `token: x`
 * head Status {}             shows the revision in the header of the response, and nothing else
 * Watch {create_request: …}  sends a message on a stream; a script has one stream per method
 * receive 2                  waits for that many more responses on the stream that was used last
 * receive 3 events           waits for that many more events on that stream
 * begin A Lock {name: …}     starts a call in the background and names it A
 * end A · cancel A           `end` waits for the response of that call, and `cancel` cancels the call
 * until 2 {key: "a"}         repeats a range request until it returns that many keys
 * ```
 *
 * placeholders.ts describes the placeholders for revisions and leases. Each response is printed with its header's
 * revision first. `"x*1000"` stands for a thousand x's.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { assert, at, defined } from '../../../src/lib/assert.ts';
import { STATUS_CODES } from '../../../src/net/grpc/etcd-errors.ts';
import { testScripts } from '../../support/golden-scripts.ts';
import { runScriptAsync } from '../../support/script-parsing.ts';
import { type Call, GrpcClient, type Outcome } from './grpc-client.ts';
import { BYTES_FIELDS, Placeholders, callMethod, base64, asFields, findMethodPath } from './placeholders.ts';

const STREAMING_METHODS: ReadonlySet<string> = new Set(['Watch', 'LeaseKeepAlive', 'Observe']);
const TIMEOUT_MS = 20_000;
/** The HTTP/2 error code with which a client cancels a stream. */
const CANCEL = 8;

/** One run of a script, on a cluster that nobody else uses. */
export class CallScript {
  readonly #client: GrpcClient;
  readonly #streams: Map<string, { readonly call: Call; consumedCount: number }> = new Map();
  readonly #backgroundCalls: Map<string, Call> = new Map();
  readonly #placeholders = new Placeholders();
  #lastStreamMethod = '';

  constructor(client: GrpcClient) {
    this.#client = client;
  }

  /** Deletes all keys and leases. */
  async reset(): Promise<void> {
    await this.#placeholders.reset(this.#client);
  }

  /** Runs one command, and returns the formatted response. */
  async run(command: string): Promise<string> {
    const [verb = '', ...rest] = command.split(' ');
    if (verb === 'receive') return await this.#receive(Number(rest[0]), rest[1] === 'events');
    if (verb === 'head') {
      const [method = ''] = rest;
      return this.#formatRevision(await callMethod(this.#client, method, this.#parseRequest(rest.slice(1).join(' '))));
    }
    const requestStart = command.indexOf('{');
    const request = requestStart < 0 ? undefined : this.#parseRequest(command.slice(requestStart));
    const [name = '', method = ''] = rest;
    if (verb === 'begin') {
      const call = this.#client.open(findMethodPath(method));
      call.send(request);
      call.stream.end();
      this.#backgroundCalls.set(name, call);
      return '';
    }
    if (verb === 'until') return await this.#waitForKeyCount(Number(name), request);
    if (verb === 'end') return this.#formatOutcome(await this.#getCall(name).outcome);
    if (verb === 'cancel') {
      this.#getCall(name).stream.reset(CANCEL);
      return '';
    }
    if (STREAMING_METHODS.has(verb)) {
      this.#send(verb, request);
      return '';
    }
    const fields = command.slice(0, requestStart).trim().split(' ').slice(1);
    const headers = Object.fromEntries(fields.map((field) => field.split('=')));
    return this.#formatOutcome(await this.#client.call(findMethodPath(verb), request, headers));
  }

  #getCall(name: string): Call {
    return defined(this.#backgroundCalls.get(name), `call named ${name}`);
  }

  #formatOutcome({ responses, code = 0, message }: Outcome): string {
    return code === 0 ? this.#formatResponse(responses[0]) : formatError(code, message);
  }

  async #waitForKeyCount(count: number, range: unknown): Promise<string> {
    const endMs = performance.now() + TIMEOUT_MS;
    for (;;) {
      const { count: keyCount = 0 } = asFields(await callMethod(this.#client, 'Range', range));
      if (Number(keyCount) === count) return '';
      assert(performance.now() < endMs, `Timed out while the range still had ${String(keyCount)} keys`);
    }
  }

  /** Fails if a stream has sent more responses than the script has consumed. */
  assertAllConsumed(): void {
    for (const { call, consumedCount } of this.#streams.values()) {
      assert(
        call.responses.length === consumedCount,
        `Unconsumed responses: ${JSON.stringify(call.responses.slice(consumedCount))}`,
      );
    }
  }

  #send(method: string, request: unknown): void {
    const stream = this.#streams.get(method) ?? {
      call: this.#client.open(findMethodPath(method)),
      consumedCount: 0,
    };
    this.#streams.set(method, stream);
    this.#lastStreamMethod = method;
    stream.call.send(request);
  }

  async #receive(count: number, shouldCountEvents: boolean): Promise<string> {
    const stream = defined(this.#streams.get(this.#lastStreamMethod), 'stream');
    const endMs = performance.now() + TIMEOUT_MS;
    const listNewResponses = (): readonly unknown[] => stream.call.responses.slice(stream.consumedCount);
    const listNewEvents = (): readonly unknown[] =>
      listNewResponses().flatMap((response) => asFields(response)['events'] ?? []);
    while ((shouldCountEvents ? listNewEvents() : listNewResponses()).length < count) {
      assert(
        performance.now() < endMs,
        `Timed out after receiving only: ${listNewResponses()
          .map((response) => this.#formatResponse(response))
          .join('\n')}`,
      );
      await sleep(1);
    }
    const responses = shouldCountEvents ? listNewResponses() : listNewResponses().slice(0, count);
    const lines = shouldCountEvents
      ? listNewEvents().map((event) => this.#placeholders.formatValue(event))
      : responses.map((response) => this.#formatResponse(response));
    const hasFragments = shouldCountEvents && responses.some((response) => asFields(response)['fragment'] === true);
    stream.consumedCount += responses.length;
    return [...(hasFragments ? ['in fragments'] : []), ...lines].join('\n');
  }

  /**
   * Parses a request in the syntax of the scripts. Field names and placeholders are quoted first, which turns the text
   * into JSON.
   */
  #parseRequest(text: string): unknown {
    const json = text.replaceAll(/([{,] ?)(\w+):/g, '$1"$2":').replaceAll(/([:[] ?)([@L]\d+)/g, '$1"$2"');
    return JSON.parse(json, (name, value: unknown) => {
      if (typeof value !== 'string') return value;
      if (BYTES_FIELDS.has(name)) {
        return base64(value.replace(/^(.)\*(\d+)$/, (_, char: string, count) => char.repeat(Number(count))));
      }
      return String(this.#placeholders.resolve(value) ?? value);
    });
  }

  /** Formats a response as a script shows it. */
  #formatResponse(response: unknown): string {
    const { header: _, ...rest } = asFields(response);
    return `${this.#formatRevision(response)} ${this.#placeholders.formatValue(rest)}`;
  }

  #formatRevision(response: unknown): string {
    const { header } = asFields(response);
    return header === undefined
      ? 'no header'
      : this.#placeholders.formatRevision(Number(asFields(header)['revision'] ?? 0));
  }
}

/**
 * Formats an error. The message of an `unimplemented` error is omitted, because it may differ from etcd's and clients
 * do not rely on it.
 */
function formatError(code: number, message: string): string {
  const [name = String(code)] = Object.entries(STATUS_CODES).find(([, { grpc }]) => grpc === code) ?? [];
  return name === 'unimplemented' ? name : `${name}: ${message}`;
}

/**
 * Defines a test for every script in a folder. `getPorts` returns the ports of the nodes, beginning with the node to
 * call.
 */
export function testCalls(folder: URL, getPorts: () => Promise<readonly number[]>): void {
  testScripts(folder, async (source) => {
    const client = new GrpcClient(at(await getPorts(), 0));
    const script = new CallScript(client);
    await script.reset();
    const output = await runScriptAsync(source, (command) => script.run(command));
    script.assertAllConsumed();
    client.close();
    return output;
  });
}
