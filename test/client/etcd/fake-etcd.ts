/** A fake etcd member, which records its requests and lets the test choose the responses. */
import { encodeFields } from '../../../src/net/http2/hpack.ts';
import type { HeaderField } from '../../../src/net/http2/frames.ts';
import type { ProtobufCodec } from '../../../src/lib/codec/protobuf.ts';
import { CODES, EtcdError } from '../../../src/net/etcd-errors.ts';
import * as m from '../../../src/net/etcd-messages.ts';
import { encodeWithPrefix } from '../../../src/net/grpc-call.ts';
import { MessageSplitter, createTrailers } from '../../../src/net/grpc-frames.ts';
import { Http2Connection, type Http2Stream, type StreamListener } from '../../../src/net/http2/connection.ts';
import { at, openRaw } from '../servers.ts';

type AnyMessage = ProtobufCodec<unknown>;

const MESSAGES: Readonly<Record<string, readonly [AnyMessage, AnyMessage]>> = {
  'Auth/Authenticate': [m.AuthenticateRequest, m.AuthenticateResponse],
  'Cluster/MemberList': [m.Empty, m.MembersResponse],
  'Maintenance/Status': [m.Empty, m.StatusResponse],
  'KV/Txn': [m.TxnRequest, m.TxnResponse],
  'Watch/Watch': [m.WatchRequest, m.WatchResponse],
};
const HEAD = encodeFields([{ name: ':status', value: '200' }]);
const IDENTITY = { header: { cluster_id: 7n, member_id: 1n, revision: 1 }, leader: 1n };

/** A received call, which may get more than one response. */
interface Asked {
  readonly method: string;
  readonly request: unknown;
  readonly token: string | undefined;
  readonly send: (answer: object) => void;
}

export class FakeEtcd {
  /** All requests except status requests, in order of arrival. */
  readonly asked: Asked[] = [];
  /**
   * Responds to all methods except the status methods. It may return undefined to respond later with {@link Asked.send} or never,
   * and may throw an EtcdError to reject the call.
   */
  answer: (asked: Asked) => object | undefined;
  endpoint = '';
  /** Closes all connections. */
  cut: () => void = () => undefined;

  private constructor(answer: FakeEtcd['answer']) {
    this.answer = answer;
  }

  /** Starts a fake member that runs until the end of the test. */
  static async open(answer: FakeEtcd['answer']): Promise<FakeEtcd> {
    const etcd = new FakeEtcd(answer);
    const server = await openRaw((socket) => {
      const http2 = new Http2Connection(socket, { role: 'server', open: etcd.#open.bind(etcd) });
      socket.once('close', () => http2.finish());
    });
    etcd.endpoint = `etcd://${at(server)}`;
    etcd.cut = server.cut;
    return etcd;
  }

  #open(stream: Http2Stream, fields: readonly HeaderField[]): StreamListener {
    const valueOf = (wanted: string): string | undefined => fields.find(({ name }) => name === wanted)?.value;
    const method = (valueOf(':path') ?? '').replace('/etcdserverpb.', '');
    const [request, response] = MESSAGES[method] ?? [];
    stream.sendHeaders(HEAD);
    if (request === undefined || response === undefined) {
      stream.end(encodeFields(createTrailers(CODES.unimplemented.grpc, `unknown service ${method}`)));
      return { data: () => undefined, end: () => undefined, close: () => undefined };
    }
    const isStream = method === 'Watch/Watch';
    const send = (answer: object): void => {
      stream.write(encodeWithPrefix((room) => response.encode(answer, room)));
      if (!isStream) stream.end(encodeFields(createTrailers(0)));
    };
    const messages = new MessageSplitter(2 ** 30, (bytes) => {
      const asked = { method, request: request.decode(bytes), token: valueOf('token'), send };
      try {
        const answer = this.#answerTo(asked);
        if (answer !== undefined) send(answer);
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
        stream.end(encodeFields(createTrailers(CODES[error.code].grpc, error.message)));
      }
    });
    return { data: (chunk) => void messages.push(chunk), end: () => undefined, close: () => undefined };
  }

  #answerTo(asked: Asked): object | undefined {
    if (asked.method === 'Maintenance/Status') return { ...IDENTITY, version: '3.5.0' };
    if (asked.method === 'Cluster/MemberList') return { members: [{ ID: 1n, clientURLs: [] }] };
    this.asked.push(asked);
    return this.answer(asked);
  }
}
