/**
 * The language of the scripts below scripts/calls: calls of etcd's API, and a cluster's responses. Messages are those of etcd's JSON
 * gateway, without quotes around names and with bytes as text.
 *
 *   Put {key: "a"}             a call
 *   Put token=x {key: "a"}     with a header field
 *   head Status {}             shows the revision in the header of the response, and nothing else
 *   Watch {create_request: …}  a message on the script's stream of this method
 *   hear 2 · hear 3 events     waits for that many more responses of the last stream, or for that many events
 *   begin A Lock {name: …}     a named call that runs in the background
 *   end A · cancel A           waits for its response; cancels it
 *   until 2 {key: "a"}         repeats a range until it has that many keys
 *
 * placeholders.ts describes the placeholders for revisions and leases. A response is shown after the revision in its header.
 * `"x*1000"` stands for a thousand x's.
 */
import { assert, defined } from '../../../src/lib/assert.ts';
import { CODES } from '../../../src/net/etcd-errors.ts';
import type { Call, GrpcClient, Outcome } from './grpc-client.ts';
import { BYTES, Placeholders, callMethod, base64, asFields, findMethodPath } from './placeholders.ts';

const STREAMS: ReadonlySet<string> = new Set(['Watch', 'LeaseKeepAlive', 'Observe']);
const TIMEOUT_MS = 10_000;
/** The HTTP/2 error code with which a client cancels a stream. */
const CANCEL = 8;

/** One run of a script, on a cluster that nobody else uses. */
export class CallScript {
  readonly #client: GrpcClient;
  readonly #streams: Map<string, { readonly call: Call; heard: number }> = new Map();
  readonly #begun: Map<string, Call> = new Map();
  readonly #marks = new Placeholders();
  #lastStream = '';

  constructor(client: GrpcClient) {
    this.#client = client;
  }

  /** Deletes all keys and leases. */
  async begin(): Promise<void> {
    await this.#marks.begin(this.#client);
  }

  /** Runs one command, and returns the formatted response. */
  async run(command: string): Promise<string> {
    const [verb = '', ...rest] = command.split(' ');
    if (verb === 'hear') return await this.#receive(Number(rest[0]), rest[1] === 'events');
    if (verb === 'head') {
      const [method = ''] = rest;
      return this.#formatRevision(
        await callMethod(this.#client, method, this.#parseRequest(rest.slice(1).join(' '))),
      );
    }
    const begin = command.indexOf('{');
    const request = begin < 0 ? undefined : this.#parseRequest(command.slice(begin));
    const [name = '', method = ''] = rest;
    if (verb === 'begin') {
      const call = this.#client.open(findMethodPath(method));
      call.send(request);
      call.stream.end();
      this.#begun.set(name, call);
      return '';
    }
    if (verb === 'until') return await this.#until(Number(name), request);
    if (verb === 'end') return this.#formatOutcome(await this.#getCall(name).outcome);
    if (verb === 'cancel') {
      this.#getCall(name).stream.reset(CANCEL);
      return '';
    }
    if (STREAMS.has(verb)) {
      this.#send(verb, request);
      return '';
    }
    const fields = command.slice(0, begin).trim().split(' ').slice(1);
    const more = Object.fromEntries(fields.map((field) => field.split('=')));
    return this.#formatOutcome(await this.#client.call(findMethodPath(verb), request, more));
  }

  #getCall(name: string): Call {
    return defined(this.#begun.get(name), `call named ${name}`);
  }

  #formatOutcome({ answers, code = 0, message }: Outcome): string {
    return code === 0 ? this.#formatResponse(answers[0]) : formatError(code, message);
  }

  async #until(count: number, range: unknown): Promise<string> {
    const endMs = performance.now() + TIMEOUT_MS;
    for (;;) {
      const { count: found = 0 } = asFields(await callMethod(this.#client, 'Range', range));
      if (Number(found) === count) return '';
      assert(performance.now() < endMs, `There are ${String(found)} keys`);
    }
  }

  /** Fails if a stream has sent more responses than the script has consumed. */
  end(): void {
    for (const { call, heard } of this.#streams.values())
      assert(call.answers.length === heard, `Not heard: ${JSON.stringify(call.answers.slice(heard))}`);
  }

  #send(method: string, request: unknown): void {
    const stream = this.#streams.get(method) ?? { call: this.#client.open(findMethodPath(method)), heard: 0 };
    this.#streams.set(method, stream);
    this.#lastStream = method;
    stream.call.send(request);
  }

  async #receive(count: number, areEvents: boolean): Promise<string> {
    const stream = defined(this.#streams.get(this.#lastStream), 'stream');
    const endMs = performance.now() + TIMEOUT_MS;
    const next = (): readonly unknown[] => stream.call.answers.slice(stream.heard);
    const events = (): readonly unknown[] => next().flatMap((response) => asFields(response)['events'] ?? []);
    while ((areEvents ? events() : next()).length < count) {
      assert(
        performance.now() < endMs,
        `Only this came: ${next()
          .map((response) => this.#formatResponse(response))
          .join('\n')}`,
      );
      await new Promise((resolve) => void setTimeout(resolve, 1));
    }
    const heard = areEvents ? next() : next().slice(0, count);
    const lines = areEvents
      ? events().map((event) => this.#marks.text(event))
      : heard.map((response) => this.#formatResponse(response));
    const areFragments = areEvents && heard.some((response) => asFields(response)['fragment'] === true);
    stream.heard += heard.length;
    return [...(areFragments ? ['in fragments'] : []), ...lines].join('\n');
  }

  /** Parses a request as a script writes it. */
  #parseRequest(text: string): unknown {
    const json = text.replaceAll(/([{,] ?)(\w+):/g, '$1"$2":').replaceAll(/([:[] ?)([@L]\d+)/g, '$1"$2"');
    return JSON.parse(json, (name, value: unknown) => {
      if (typeof value !== 'string') return value;
      if (BYTES.has(name))
        return base64(value.replace(/^(.)\*(\d+)$/, (_, char: string, count) => char.repeat(Number(count))));
      return String(this.#marks.resolve(value) ?? value);
    });
  }

  /** Formats a response as a script shows it. */
  #formatResponse(response: unknown): string {
    const { header: _, ...rest } = asFields(response);
    return `${this.#formatRevision(response)} ${this.#marks.text(rest)}`;
  }

  #formatRevision(response: unknown): string {
    const { header } = asFields(response);
    return header === undefined
      ? 'no header'
      : this.#marks.revision(Number(asFields(header)['revision'] ?? 0));
  }
}

/** Formats an error. The text of `unimplemented` is omitted, because clients do not compare it. */
function formatError(code: number, message: string): string {
  const [name = String(code)] = Object.entries(CODES).find(([, { grpc }]) => grpc === code) ?? [];
  return name === 'unimplemented' ? name : `${name}: ${message}`;
}
