/** A fake etcd member, which records its requests and lets the test choose the responses. */
import { encodeFields } from '../../../src/net/http2/hpack.ts';
import type { HeaderField } from '../../../src/net/http2/frames.ts';
import type { ProtobufCodec } from '../../../src/lib/codec/protobuf.ts';
import { CODES, EtcdError } from '../../../src/net/etcd-errors.ts';
import * as m from '../../../src/net/etcd-messages.ts';
import { encodeWithPrefix } from '../../../src/net/grpc-call.ts';
import { MessageSplitter, createTrailers } from '../../../src/net/grpc-frames.ts';
import { Http2Connection, type Http2Stream, type StreamListener } from '../../../src/net/http2/connection.ts';
import { getServerEndpoint, openRaw } from '../servers.ts';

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
interface ReceivedCall {
  readonly method: string;
  readonly request: unknown;
  readonly token: string | undefined;
  readonly send: (answer: object) => void;
}

export class FakeEtcd {
  /** All requests except status requests, in order of arrival. */
  readonly calls: ReceivedCall[] = [];
  /**
   * Responds to all methods except the status methods. It may return undefined to respond later with {@link ReceivedCall.send} or never,
   * and may throw an EtcdError to reject the call.
   */
  respond: (calls: ReceivedCall) => object | undefined;
  endpoint = '';
  /** Closes all connections. */
  cut: () => void = () => undefined;

  private constructor(respond: FakeEtcd['respond']) {
    this.respond = respond;
  }

  /** Starts a fake member that runs until the end of the test. */
  static async open(respond: FakeEtcd['respond']): Promise<FakeEtcd> {
    const etcd = new FakeEtcd(respond);
    const server = await openRaw((socket) => {
      const http2 = new Http2Connection(socket, { role: 'server', onRequest: etcd.#open.bind(etcd) });
      socket.once('close', () => http2.finish());
    });
    etcd.endpoint = `etcd://${getServerEndpoint(server)}`;
    etcd.cut = server.cut;
    return etcd;
  }

  #open(stream: Http2Stream, fields: readonly HeaderField[]): StreamListener {
    const getField = (wanted: string): string | undefined =>
      fields.find(({ name }) => name === wanted)?.value;
    const method = (getField(':path') ?? '').replace('/etcdserverpb.', '');
    const [request, response] = MESSAGES[method] ?? [];
    stream.sendHeaders(HEAD);
    if (request === undefined || response === undefined) {
      stream.end(encodeFields(createTrailers(CODES.unimplemented.grpc, `unknown service ${method}`)));
      return { onData: () => undefined, onEnd: () => undefined, onClose: () => undefined };
    }
    const isStream = method === 'Watch/Watch';
    const send = (respond: object): void => {
      stream.write(encodeWithPrefix((room) => response.encode(respond, room)));
      if (!isStream) stream.end(encodeFields(createTrailers(0)));
    };
    const messages = new MessageSplitter(2 ** 30, (bytes) => {
      const calls = { method, request: request.decode(bytes), token: getField('token'), send };
      try {
        const respond = this.#answerTo(calls);
        if (respond !== undefined) send(respond);
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
        stream.end(encodeFields(createTrailers(CODES[error.code].grpc, error.message)));
      }
    });
    return { onData: (chunk) => void messages.push(chunk), onEnd: () => undefined, onClose: () => undefined };
  }

  #answerTo(calls: ReceivedCall): object | undefined {
    if (calls.method === 'Maintenance/Status') return { ...IDENTITY, version: '3.5.0' };
    if (calls.method === 'Cluster/MemberList') return { members: [{ ID: 1n, clientURLs: [] }] };
    this.calls.push(calls);
    return this.respond(calls);
  }
}
