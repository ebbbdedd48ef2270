/**
 * A server for testing programs in any language. It is an in-memory cluster whose clock follows real time. Scripts
 * (commands.ts) control its time and inject faults.
 */
import { getErrorMessage } from '../../lib/errors.ts';
import { formatAddress } from '../../net/address.ts';
import type { ScriptOutcome } from '../../net/protocol.ts';
import { computeHeapQuota } from '../../cluster/thread/heap-quota.ts';
import type { Certificates } from '../../net/tls/tls.ts';
import { NodeServer, type ServerSettings } from '../../server/node-server.ts';
import { VirtualCluster } from '../virtual/virtual-cluster.ts';
import { parseScript, ScriptFailure, type ScriptLine } from './script.ts';
import { TEST_SERVER_COMMANDS } from './commands.ts';
import { TestExecutor } from './test-executor.ts';

export interface TestServerOptions {
  readonly nodes: number;
  /** The same seed and the same requests give the same run. */
  readonly seed: number;
  /** Whether time is stopped at the start and after each `reset`. By default it runs. */
  readonly isTimeStopped?: boolean | undefined;
  /** Each address serves the whole cluster. Port 0 takes any free port. */
  readonly listen: readonly Pick<ServerSettings, 'host' | 'port' | 'tls' | 'probes' | 'connectionsPerAddress'>[];
  /** The client URLs in the member list. The default is the address that the requesting client connected to. */
  readonly advertisedUrls?: readonly string[] | undefined;
  /** The name of the first member; the others are `NAME-2`, `NAME-3` and so on. Default: `n1`, `n2` and so on. */
  readonly name?: string | undefined;
  /** The interval of progress notifications for idle watches that request them. The default is ten minutes. */
  readonly progressIntervalMs?: number | undefined;
}

/** How long `stop` waits for the responses to the last requests. */
const LINGER_MS = 100;
/**
 * The real time after which the `run` commands of a script fail. The requests of clients wait while time is skipped.
 */
const SCRIPT_REAL_MS_MAX = 20_000;

/** A running test server, which keeps its ports open until {@link stop} is called. */
export class TestServer {
  readonly cluster: VirtualCluster;
  /** The `host:port` of each address in {@link TestServerOptions.listen}. */
  readonly addresses: string[] = [];
  readonly #servers: NodeServer[] = [];
  readonly #executor: TestExecutor;
  /** Settles when the last script is done. Scripts from several clients run one after the other. */
  #lastScript: Promise<unknown> = Promise.resolve();
  /**
   * The number of calls of {@link stop} and of scripts with `reset`. Each ends the `run` commands of all earlier
   * scripts.
   */
  #interruptionCount = 0;

  /**
   * Resolves once a leader is elected and all ports are open.
   *
   * @throws ListenError if a port is in use, in which case nothing is left running
   */
  static async start(options: TestServerOptions): Promise<TestServer> {
    const { nodes, seed } = options;
    const cluster = await VirtualCluster.start({
      nodes,
      seed,
      quiesceAfterMs: 1,
      autoAdvances: true,
      isInstant: true,
      memoryBytesMax: Math.floor(computeHeapQuota(1) / nodes),
    });

    const testServer = new TestServer(cluster, options);
    try {
      await testServer.run('run until leader');
      if (options.isTimeStopped !== true) cluster.time.control('run');
      await testServer.#listen(options);
    } catch (error) {
      await testServer.stop();
      throw error;
    }
    return testServer;
  }

  private constructor(cluster: VirtualCluster, options: TestServerOptions) {
    this.cluster = cluster;
    this.#executor = new TestExecutor(cluster, { ...options, isTimeStopped: options.isTimeStopped === true });
  }

  /** Replaces the certificates at all addresses that use TLS. */
  setCertificates(certificates: Certificates): void {
    for (const server of this.#servers) server.setCertificates(certificates);
  }

  /** Executes a script. If any line cannot be parsed, no line is executed. Never rejects. */
  run(script: string): Promise<ScriptOutcome> {
    let lines: readonly ScriptLine[];
    try {
      // Tests indent their string literals, whereas `parseScript` would skip indented lines as the output of an earlier
      // run.
      lines = parseScript(script.replaceAll(/^[^\S\n]+/gm, ''), TEST_SERVER_COMMANDS);
    } catch (error) {
      if (!(error instanceof ScriptFailure)) throw error;
      return Promise.resolve({ kind: 'unreadable', text: error.message });
    }
    if (lines.every(({ action }) => action === undefined)) {
      return Promise.resolve({ kind: 'unreadable', text: 'The body has no command: "help" lists the commands' });
    }
    if (lines.some(({ action }) => action?.kind === 'reset')) this.#interruptionCount += 1;
    const interruptionCount = this.#interruptionCount;
    const outcome = this.#lastScript.then(() => this.#performLines(lines, interruptionCount));
    this.#lastScript = outcome;
    return outcome;
  }

  async stop(): Promise<void> {
    this.#interruptionCount += 1;
    await Promise.all(this.#servers.map((server) => server.close(LINGER_MS)));
    await this.#executor.close();
    await this.cluster.stop();
  }

  async #listen({
    listen,
    advertisedUrls = [],
    name: firstMemberName,
    progressIntervalMs,
  }: TestServerOptions): Promise<void> {
    const isDown = (): boolean => this.#executor.isDown;
    this.cluster.onEvent(({ kind }) => {
      if (kind !== 'down' || !isDown()) return;
      for (const server of this.#servers) server.disconnectClients();
      this.#executor.requestFaults.failDelayedRequests();
    });

    const proxy = this.cluster.createProxy(isDown);
    const service = this.#executor.wrap({
      get summary() {
        return proxy.summary;
      },
      submit: (request, options, done) => proxy.submit(request, options, done),
      watch: (request, options, onEvent) => proxy.watch(request, options, onEvent),
      openBackup: proxy.openBackup?.bind(proxy),
      testControls: {
        firstMemberName,
        advertisedUrls,
        noSpaceAlarms: this.#executor.requestFaults.noSpaceAlarms,
        progressIntervalMs,
        isDown,
        runScript: (script, onDone) => void this.run(script).then(onDone),
        scheduleEvery: (ms, run) => this.cluster.time.runEvery(ms, run, false),
      },
    });

    for (const address of listen) {
      const server = await NodeServer.listen({ ...address, service, forward: true });
      this.#servers.push(server);
      this.addresses.push(formatAddress({ host: address.host, port: server.port }));
    }
  }

  async #performLines(lines: readonly ScriptLine[], interruptionCount: number): Promise<ScriptOutcome> {
    const deadlineMs = performance.now() + SCRIPT_REAL_MS_MAX;
    const findInterruption = (): string | undefined => {
      if (this.#interruptionCount > interruptionCount) return 'the store was reset or stopped';
      if (performance.now() < deadlineMs) return undefined;
      return `a request may take ${SCRIPT_REAL_MS_MAX / 1000} s of real time: end the faults first, or use "expire"`;
    };

    const responses: string[] = [];
    for (const { number, action } of lines) {
      if (action === undefined) continue;
      try {
        const { text } = await this.#executor.perform(action, findInterruption);
        responses.push(text === '' ? 'ok' : text);
      } catch (error) {
        responses.push(`line ${number}: ${getErrorMessage(error)}`);
        return { kind: 'failed', text: responses.join('\n') };
      }
    }
    return { kind: 'ok', text: responses.join('\n') };
  }
}
