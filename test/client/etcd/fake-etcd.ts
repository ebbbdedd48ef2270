/** A fake etcd member, which records its requests and lets the test choose the responses. */

import type { ProtobufCodec } from '../../../src/lib/codec/protobuf.ts';
import { STATUS_CODES, EtcdError } from '../../../src/net/grpc/etcd-errors.ts';
import * as messages from '../../../src/net/grpc/etcd-messages.ts';
import { encodeWithPrefix } from '../../../src/net/grpc/grpc-call.ts';
import { MessageSplitter, createTrailers } from '../../../src/net/grpc/grpc-frames.ts';
import { Http2Connection, type Http2Stream, type StreamListener } from '../../../src/net/http2/connection.ts';
import type { HeaderField } from '../../../src/net/http2/frames.ts';
import { encodeFields } from '../../../src/net/http2/hpack.ts';
import { getServerEndpoint, openTcpServer } from '../servers.ts';

type AnyCodec = ProtobufCodec<unknown>;

/** The request codec and the response codec of each method. */
const CODECS: Readonly<Record<string, readonly [AnyCodec, AnyCodec]>> = {
  'Auth/Authenticate': [messages.AuthenticateRequest, messages.AuthenticateResponse],
  'Cluster/MemberList': [messages.Empty, messages.MembersResponse],
  'Maintenance/Status': [messages.Empty, messages.StatusResponse],
  'KV/Txn': [messages.TxnRequest, messages.TxnResponse],
  'Lease/LeaseGrant': [messages.LeaseGrantRequest, messages.LeaseGrantResponse],
  'Watch/Watch': [messages.WatchRequest, messages.WatchResponse],
};
const RESPONSE_HEADERS = encodeFields([{ name: ':status', value: '200' }]);
const STATUS_FIELDS = { header: { cluster_id: 7n, member_id: 1n, revision: 1 }, leader: 1n };

/** A request that the fake has received. On a watch stream, `send` may be called more than once. */
interface ReceivedCall {
  readonly method: string;
  readonly request: unknown;
  readonly token: string | undefined;
  readonly send: (response: object) => void;
}

export class FakeEtcd {
  /** All calls except Status and MemberList, in order of arrival. */
  readonly calls: ReceivedCall[] = [];
  /**
   * Returns the response to every call except Status and MemberList. If it returns undefined, nothing is sent, and the
   * test may respond later with {@link ReceivedCall.send}. It may throw an EtcdError to reject the call.
   */
  respond: (call: ReceivedCall) => object | undefined;
  /** If this is set, Status fails with it. */
  statusError: EtcdError | undefined;
  endpoint = '';
  closeConnections: () => void = () => undefined;

  private constructor(respond: FakeEtcd['respond']) {
    this.respond = respond;
  }

  /** Starts a fake member that runs until the end of the test. */
  static async open(respond: FakeEtcd['respond']): Promise<FakeEtcd> {
    const etcd = new FakeEtcd(respond);
    const server = await openTcpServer((socket) => {
      const http2 = new Http2Connection(socket, { role: 'server', onRequest: etcd.#openStream.bind(etcd) });
      socket.once('close', () => http2.closeGracefully());
    });
    etcd.endpoint = `etcd://${getServerEndpoint(server)}`;
    etcd.closeConnections = server.closeConnections;
    return etcd;
  }

  #openStream(stream: Http2Stream, fields: readonly HeaderField[]): StreamListener {
    const getField = (fieldName: string): string | undefined => fields.find(({ name }) => name === fieldName)?.value;
    const method = (getField(':path') ?? '').replace('/etcdserverpb.', '');
    const [requestCodec, responseCodec] = CODECS[method] ?? [];
    stream.sendHeaders(RESPONSE_HEADERS);
    if (requestCodec === undefined || responseCodec === undefined) {
      stream.end(encodeFields(createTrailers(STATUS_CODES.unimplemented.grpc, `unknown service ${method}`)));
      return { onData: () => undefined, onEnd: () => undefined, onClose: () => undefined };
    }
    const isStream = method === 'Watch/Watch';
    const send = (response: object): void => {
      stream.write(encodeWithPrefix((reservedBytes) => responseCodec.encode(response, reservedBytes)));
      if (!isStream) stream.end(encodeFields(createTrailers(0)));
    };
    const splitter = new MessageSplitter(2 ** 30, (bytes) => {
      const call = { method, request: requestCodec.decode(bytes), token: getField('token'), send };
      try {
        const response = this.#handleCall(call);
        if (response !== undefined) send(response);
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
        stream.end(encodeFields(createTrailers(STATUS_CODES[error.code].grpc, error.message)));
      }
    });
    return { onData: (chunk) => void splitter.push(chunk), onEnd: () => undefined, onClose: () => undefined };
  }

  #handleCall(call: ReceivedCall): object | undefined {
    if (call.method === 'Maintenance/Status' && this.statusError !== undefined) throw this.statusError;
    if (call.method === 'Maintenance/Status') return { ...STATUS_FIELDS, version: '3.5.0' };
    if (call.method === 'Cluster/MemberList') return { members: [{ ID: 1n, clientURLs: [] }] };
    this.calls.push(call);
    return this.respond(call);
  }
}
