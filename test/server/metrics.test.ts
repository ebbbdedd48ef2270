/** Tests the Prometheus metrics at `/metrics`. */

import { beforeEach, expect, onTestFinished, test } from 'vitest';
import { connect } from '../../src/client/connect.ts';
import { Histogram } from '../../src/lib/histogram.ts';
import { METHODS } from '../../src/server/etcd/methods.ts';
import type { NodeServer } from '../../src/server/node-server.ts';
import { startCluster } from '../cluster/support.ts';
import { requireLinux } from '../support/requirements.ts';
import { LONG } from '../support/tags.ts';
import { GrpcClient } from './etcd/grpc-client.ts';
import { FakeService } from './fake-service.ts';
import { sendAndReadAll, sendAndReadLines, openRawConnection } from './raw-connection.ts';
import { startServer } from './start-server.ts';

let service: FakeService;
let server: NodeServer;

beforeEach(async () => {
  service = new FakeService();
  const [syncs, applies, roundTrip] = [new Histogram(), new Histogram(), new Histogram()];
  for (const ms of [1, 1, 300]) syncs.add(ms);
  roundTrip.add(2);
  const traffic = new Map([[3, { sentBytes: 70, receivedBytes: 50, failedSendCount: 1 }]]);
  service.metrics = {
    syncDurations: syncs,
    applyDurations: applies,
    roundTripTimes: new Map([[3, roundTrip]]),
    traffic,
    leaderChangeCount: 4,
  };
  server = await startServer(service);
});

/** Fetches the metrics, checks that every line is well-formed, and returns the samples by name and labels. */
async function fetchSamples(port = server.port): Promise<ReadonlyMap<string, number>> {
  const response = await fetch(`http://127.0.0.1:${port}/metrics`);
  expect(response.headers.get('content-type')).toBe('text/plain; version=0.0.4; charset=utf-8');
  const samples = new Map<string, number>();
  let name = '';
  for (const line of (await response.text()).trimEnd().split(/\n+/)) {
    const [, helpName] = /^# HELP ([a-z_\d]+) \S/.exec(line) ?? [];
    if (helpName !== undefined) {
      name = helpName;
    } else if (line.startsWith('#')) {
      expect(line).toMatch(new RegExp(`^# TYPE ${name} (?:gauge|counter|histogram)$`));
    } else {
      const [, key = '', value] =
        /^([a-z_\d]+(?:\{(?:[A-Za-z_]+="[^"\\]*",?)+\})?) (-?[\d.]+(?:e[+-]\d+)?)$/.exec(line) ?? [];
      expect([line, key.startsWith(name), samples.has(key)]).toEqual([line, true, false]);
      samples.set(key, Number(value));
    }
  }
  return samples;
}

async function fetchUnderName(port: number, path: string, host: string): Promise<string> {
  return await sendAndReadAll(port, `GET ${path} HTTP/1.1\r\nHost: ${host}\r\nConnection: close\r\n\r\n`);
}

test.each(['localhost', 'LocalHost.:9001', '127.0.0.1:9001', '[::1]:9001', '10.0.0.7'])(
  'a port on loopback serves /metrics under the name %s',
  async (host) => {
    expect(await fetchUnderName(server.port, '/metrics', host)).toMatch(/^HTTP\/1.1 200 /);
  },
);

test.each(['page.example:9001', 'localhost.page.example', '127.0.0.1.page.example'])(
  'a port on loopback serves health checks, but no metrics, under the name %s, which a web page may have',
  async (host) => {
    for (const path of ['/metrics', '/metrics?a', 'http://localhost/metrics']) {
      expect(await fetchUnderName(server.port, path, host)).toMatch(/^HTTP\/1.1 403 .* only under localhost, an IP /s);
    }
    expect(await fetchUnderName(server.port, '/livez', host)).toMatch(/^HTTP\/1.1 200 /);
  },
);

test('the probe port serves /metrics under any name', async () => {
  const { probePort = 0 } = await startServer(service, { probes: { host: '127.0.0.1', port: 0 } });
  expect(await fetchUnderName(probePort, '/metrics', 'kv.example')).toMatch(/^HTTP\/1.1 200 /);
});

test('/metrics gives the time of the last complete scrub', async () => {
  const beforeSeconds = Math.floor(Date.now() / 1000);
  const seconds = (await fetchSamples()).get('oxide_kv_last_scrub_timestamp_seconds');
  expect(seconds).toBeGreaterThanOrEqual(beforeSeconds - 60);
  expect(seconds).toBeLessThanOrEqual(Date.now() / 1000 - 60);
});

test('/metrics reports the status of the node under the metric names of etcd', async () => {
  const samples = await fetchSamples();
  const expected = {
    etcd_server_has_leader: 1,
    etcd_server_is_leader: 0,
    etcd_server_leader_changes_seen_total: 4,
    etcd_server_proposals_committed_total: 9,
    etcd_server_proposals_applied_total: 8,
    etcd_mvcc_db_total_size_in_bytes: 900,
    etcd_server_quota_backend_bytes: 1000,
    oxide_kv_disk_free_bytes: 2048,
    'oxide_kv_peer_lag_entries{To="2"}': 1,
    'oxide_kv_info{version="0.1.0"}': 1,
    'etcd_disk_wal_fsync_duration_seconds_bucket{le="0.0008"}': 0,
    'etcd_disk_wal_fsync_duration_seconds_bucket{le="0.0016"}': 2,
    'etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"}': 3,
    etcd_disk_wal_fsync_duration_seconds_count: 3,
    etcd_disk_wal_fsync_duration_seconds_sum: 0.302,
    etcd_disk_backend_commit_duration_seconds_count: 0,
    'etcd_network_peer_round_trip_time_seconds_count{To="3"}': 1,
    'etcd_network_peer_sent_bytes_total{To="3"}': 70,
    'etcd_network_peer_received_bytes_total{From="3"}': 50,
    'etcd_network_peer_sent_failures_total{To="3"}': 1,
  };
  expect(Object.fromEntries(samples)).toMatchObject(expected);
  service.status = { ...service.status, leader: undefined, freeBytes: undefined };
  const laterSamples = await fetchSamples();
  expect([laterSamples.get('etcd_server_has_leader'), laterSamples.has('oxide_kv_disk_free_bytes')]).toEqual([
    0,
    false,
  ]);
});

/** The metrics and labels that etcd's dashboard and alerts use. */
const DASHBOARD_METRICS = [
  'etcd_server_has_leader',
  'etcd_server_leader_changes_seen_total',
  'etcd_server_proposals_failed_total',
  'etcd_server_proposals_pending',
  'etcd_server_proposals_committed_total',
  'etcd_server_proposals_applied_total',
  'etcd_server_quota_backend_bytes',
  'etcd_mvcc_db_total_size_in_bytes',
  'etcd_mvcc_db_total_size_in_use_in_bytes',
  'etcd_debugging_mvcc_db_total_size_in_bytes',
  'etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"}',
  'etcd_disk_backend_commit_duration_seconds_bucket{le="+Inf"}',
  'etcd_network_client_grpc_received_bytes_total',
  'etcd_network_client_grpc_sent_bytes_total',
  'process_resident_memory_bytes',
  ...[2, 3].flatMap((peer) => [
    `etcd_network_peer_sent_bytes_total{To="${peer}"}`,
    `etcd_network_peer_received_bytes_total{From="${peer}"}`,
    `etcd_network_peer_sent_failures_total{To="${peer}"}`,
    `etcd_network_peer_round_trip_time_seconds_bucket{To="${peer}",le="+Inf"}`,
  ]),
];

test('all metrics that the dashboard and alerts of etcd use are exported before the first request', async () => {
  const samples = await fetchSamples();
  expect(DASHBOARD_METRICS.filter((key) => !samples.has(key))).toEqual([]);
  for (const path of METHODS.keys()) {
    const [, serviceName, method] = path.split('/');
    const isForMethod = (key: string): boolean =>
      key.includes(`grpc_service="${serviceName}"`) && key.includes(`grpc_method="${method}"`);
    const methodSamples = [...samples].filter(([key]) => isForMethod(key));
    expect(methodSamples.filter(([key]) => key.startsWith('grpc_server_started_total'))).toHaveLength(1);
    for (const code of ['OK', 'Canceled', 'Unknown', 'ResourceExhausted', 'Unavailable', 'DeadlineExceeded']) {
      expect(methodSamples.filter(([key]) => key.includes(`grpc_code="${code}"`))).toHaveLength(1);
    }
    expect(methodSamples.every(([, count]) => count === 0)).toBe(true);
  }
  // The counters for all seven kinds of request are also exported before the first request.
  const requestCounterNames = [...samples.keys()].filter((key) => key.endsWith('outcome="unknown"}'));
  expect(requestCounterNames).toHaveLength(7);
});

/** Counts the open watches as etcd's dashboard does. */
async function countOpenWatches(): Promise<number> {
  const watchSamples = [...(await fetchSamples())].filter(([key]) => key.includes('etcdserverpb.Watch'));
  return watchSamples.reduce((sum, [key, count]) => sum + (key.includes('started') ? count : -count), 0);
}

test('the number of open watches equals the started Watch calls minus the handled ones', async () => {
  const watch = await openRawConnection(server.port);
  watch.socket.write('POST /v3/watch HTTP/1.1\r\nContent-Length: 33\r\n\r\n{"create_request":{"key":"YQ=="}}');
  // Seven lines mean that the response to the watch has begun.
  await watch.waitForLines(7);
  expect(await countOpenWatches()).toBe(1);
  watch.socket.destroy();
  await expect.poll(countOpenWatches).toBe(0);
});

test(
  'the gauge of watches of a real node counts every protocol, and falls to 0 when the clients go',
  LONG,
  async () => {
    const cluster = await startCluster({ nodes: 1, clientPorts: true });
    const address = cluster.node(1).client;
    const port = Number(address.split(':')[1]);
    const readGauge = async (): Promise<number | undefined> =>
      (await fetchSamples(port)).get('etcd_debugging_mvcc_watcher_total');

    const grpc = new GrpcClient(port);
    onTestFinished(() => grpc.close());
    const call = grpc.open('/etcdserverpb.Watch/Watch');
    for (let i = 0; i < 2; i++) call.send({ create_request: { key: 'YQ==' } });
    const gateway = await openRawConnection(port);
    gateway.socket.write('POST /v3/watch HTTP/1.1\r\nContent-Length: 33\r\n\r\n{"create_request":{"key":"YQ=="}}');
    const jsonLines = await openRawConnection(port);
    jsonLines.socket.write('{"Watch":{"prefix":"a"}}\n');
    const native = await connect(address);
    onTestFinished(() => native.close());
    const nextChange = native.watch('a')[Symbol.asyncIterator]().next();
    await expect.poll(readGauge).toBe(5);

    call.send({ cancel_request: { watch_id: '1' } });
    await expect.poll(readGauge).toBe(4);

    for (const { socket } of [grpc, gateway, jsonLines]) socket.resetAndDestroy();
    await native.close();
    await nextChange;
    await expect.poll(readGauge).toBe(0);
  },
);

test('requests of all protocols are counted by kind and outcome, and etcd API calls also by method and status code', async () => {
  await sendAndReadLines(server.port, '{"Get":{"key":"a"}}\n{"Set":{"key":"a","value":"1"}}\n', 2);
  service.intercept = (request) =>
    request.kind === 'write' ? { kind: 'error', code: 'overloaded', message: 'Busy' } : undefined;
  const body = JSON.stringify({ key: 'YQ==', value: 'YQ==' });
  const put = await fetch(`http://127.0.0.1:${server.port}/v3/kv/put`, { method: 'POST', body });
  expect(put.status).not.toBe(200);
  const labels = 'grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put"';
  const samples = Object.fromEntries(await fetchSamples());
  expect(samples).toMatchObject({
    'oxide_kv_requests_total{kind="query",outcome="ok"}': 1,
    'oxide_kv_requests_total{kind="write",outcome="ok"}': 1,
    'oxide_kv_requests_total{kind="write",outcome="overloaded"}': 1,
    'oxide_kv_request_duration_seconds_count{kind="write"}': 2,
    etcd_server_proposals_failed_total: 1,
    etcd_server_proposals_pending: 0,
    [`grpc_server_started_total{${labels}}`]: 1,
    [`grpc_server_handled_total{${labels},grpc_code="ResourceExhausted"}`]: 1,
  });
});

test('/metrics has the standard metrics of Node.js, and no gauge among them is named like a counter', async () => {
  const samples = await fetchSamples();
  const names = ['nodejs_heap_size_used_bytes', 'process_resident_memory_bytes', 'process_start_time_seconds'];
  for (const name of names) expect(samples.get(name), name).toBeGreaterThan(0);
  expect([...samples.keys()].filter((key) => /^nodejs_.*_total$/.test(key))).toEqual([]);
});

// Dashboards and alerts depend on the names, and a new release of the Prometheus client may add or change some.
test('the metrics keep their names, types and descriptions', requireLinux(), async () => {
  // The first scrape of a thread has no lag.
  await fetchSamples();
  const text = await (await fetch(`http://127.0.0.1:${server.port}/metrics`)).text();
  const families = Array.from(
    text.matchAll(/^# HELP (\S+) (.*)\n# TYPE \1 (.*)$/gm),
    ([, name, help, type]) => `${name} (${type}): ${help}\n`,
  );
  await expect(families.toSorted().join('')).toMatchFileSnapshot('metric-names.txt');
});

test('the CPU time counts from the start of the process, not from the first scrape', async () => {
  const { user, system } = process.cpuUsage();
  expect((await fetchSamples()).get('process_cpu_seconds_total')).toBeGreaterThanOrEqual((user + system) / 1e6);
});

test('the lag shows a thread that was blocked right after the previous scrape', LONG, async () => {
  await fetchSamples();
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200);
  expect((await fetchSamples()).get('nodejs_eventloop_lag_max_seconds')).toBeGreaterThan(0.19);
});

test('scrapes that overlap or follow each other at once all report a measured lag', LONG, async () => {
  // The first scrape of a thread starts the measurement.
  await fetchSamples();
  const overlapping = await Promise.all([fetchSamples(), fetchSamples()]);
  for (const samples of [...overlapping, await fetchSamples(), await fetchSamples()]) {
    expect(samples.get('nodejs_eventloop_lag_min_seconds')).toBeLessThan(60);
  }
});

test('traffic is reported by client address, even after the client has disconnected', async () => {
  const line = `{"Set":{"key":"a","value":"${'x'.repeat(100_000)}"}}\n`;
  await sendAndReadLines(server.port, line);
  const samples = await fetchSamples();
  expect(samples.get('oxide_kv_client_received_bytes_total{client="127.0.0.1"}')).toBeGreaterThan(100_000);
  expect(samples.get('etcd_network_client_grpc_received_bytes_total')).toBeGreaterThan(100_000);
  expect(samples.get('oxide_kv_client_connections{client="127.0.0.1"}')).toBeGreaterThan(0);
});
