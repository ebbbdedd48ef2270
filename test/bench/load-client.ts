/** The requests of the workloads. A large response is checked only by its size, which takes no CPU time. */

import { at } from '../../src/lib/assert.ts';
import { getPrefixEnd } from '../../src/lib/bytes.ts';
import * as etcd from '../../src/net/grpc/etcd-messages.ts';
import { createRequest } from './grpc.ts';
import { LoadConnection, type Parts, type Stream } from './load-connection.ts';

function checkSize({ length }: Parts, bytesMin: number): void {
  if (length < bytesMin) throw new Error(`a response has only ${length} of ${bytesMin} bytes`);
}

export class LoadClient extends LoadConnection {
  readonly #watches: Stream[] = [];

  put(key: string, value: string): Promise<unknown> {
    return this.call(createRequest('KV/Put', etcd.PutRequest, { key, value }));
  }

  putAll(keys: readonly string[], value: string): Promise<unknown> {
    const success = keys.map((key) => ({ request_put: { key, value } }));
    return this.call(createRequest('KV/Txn', etcd.TxnRequest, { success }));
  }

  deleteAll(keys: readonly string[]): Promise<unknown> {
    const success = keys.map((key) => ({ request_delete_range: { key } }));
    return this.call(createRequest('KV/Txn', etcd.TxnRequest, { success }));
  }

  get(key: string, bytesMin: number): Promise<void> {
    return this.list(key, '', bytesMin);
  }

  async list(key: string, end: string, bytesMin: number): Promise<void> {
    checkSize(await this.call(createRequest('KV/Range', etcd.RangeRequest, { key, range_end: end })), bytesMin);
  }

  /** Replaces a value by itself. Like an update by Kubernetes, it would read the key if the comparison failed. */
  async swap(key: string, value: string): Promise<void> {
    const request = createRequest('KV/Txn', etcd.TxnRequest, {
      compare: [{ key, target: 'VALUE', result: 'EQUAL', value }],
      success: [{ request_put: { key, value } }],
      failure: [{ request_range: { key } }],
    });
    const response = await this.call(request);
    if (!etcd.TxnResponse.decode(response.join()).succeeded) throw new Error('a swap has failed');
  }

  /** Adds a job to a queue, and then finds and deletes the first job. */
  async passJob(prefix: string, name: string, value: string): Promise<void> {
    await this.put(prefix + name, value);
    const range = { key: prefix, range_end: getPrefixEnd(prefix) ?? '', limit: 1 };
    const response = await this.call(createRequest('KV/Range', etcd.RangeRequest, range));
    const { key } = at(etcd.RangeResponse.decode(response.join()).kvs, 0);
    await this.call(createRequest('KV/DeleteRange', etcd.DeleteRangeRequest, { key }));
  }

  grant(lease: number): Promise<unknown> {
    return this.call(createRequest('Lease/LeaseGrant', etcd.LeaseGrantRequest, { ID: BigInt(lease), TTL: 3600 }));
  }

  async renew(lease: number): Promise<void> {
    const request = createRequest('Lease/LeaseKeepAlive', etcd.LeaseRequest, { ID: BigInt(lease) });
    const response = await this.exchange(request);
    if (etcd.LeaseKeepAliveResponse.decode(response.join()).TTL <= 0) throw new Error('a lease does not exist');
  }

  /** Takes a lock with a new lease, and releases it by revoking that lease. */
  async passLock(name: string, lease: number): Promise<void> {
    await this.grant(lease);
    const { body } = createRequest('Lock/Lock', etcd.LockRequest, { name, lease: BigInt(lease) });
    await this.call({ path: '/v3lockpb.Lock/Lock', body });
    await this.call(createRequest('Lease/LeaseRevoke', etcd.LeaseRequest, { ID: BigInt(lease) }));
  }

  /** Opens `count` watches, each on its own stream, and waits until the store has confirmed them. */
  watch(key: string, count: number): Promise<void> {
    const request = createRequest('Watch/Watch', etcd.WatchRequest, { create_request: { key } });
    for (let i = 0; i < count; i++) this.#watches.push(this.open(request));
    return this.readWatches(0);
  }

  /** Waits for the next response of every watch. */
  async readWatches(bytesMin: number): Promise<void> {
    const responses = await Promise.all(this.#watches.map((stream) => this.read(stream)));
    for (const response of responses) checkSize(response, bytesMin);
  }
}
