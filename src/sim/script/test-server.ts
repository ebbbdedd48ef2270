/**
 * A store for the tests of programs in any language: a cluster in memory, whose time runs only while a request is pending. Scripts
 * (commands.ts) control its time and inject faults.
 */
import { messageOf } from '../../lib/errors.ts';
import type { ClientPortOptions } from '../../cluster/api.ts';
import type { ScriptOutcome } from '../../net/protocol.ts';
import { VirtualCluster } from '../time-travel/virtual-cluster.ts';
import { readScript, ScriptFailure, type ScriptLine } from './script.ts';
import { Stage } from './executor.ts';

export interface TestStoreOptions {
  readonly nodes: number;
  /** The same seed and the same requests give the same run. */
  readonly seed: number;
  readonly clientPorts: ClientPortOptions;
}

/** Keeps its ports open until {@link stop}. */
export class TestStore {
  readonly cluster: VirtualCluster;
  readonly #stage: Stage;
  /** The last script: those of several clients run one after the other. */
  #last: Promise<unknown> = Promise.resolve();

  /** Resolves once a node leads. @throws OxideError `unavailable` if a port is in use */
  static async start({ nodes, seed, clientPorts }: TestStoreOptions): Promise<TestStore> {
    // The ports open before there is a store, but no client knows them yet.
    const opened: { store?: TestStore } = {};
    const cluster = await VirtualCluster.start({
      nodes,
      seed,
      clientPorts,
      sleepAfterMs: 1,
      answersAtOnce: true,
      script: (script, done) => void opened.store?.answer(script, done),
    });
    const store = new TestStore(cluster);
    opened.store = store;
    await store.run('run until leader');
    return store;
  }

  private constructor(cluster: VirtualCluster) {
    this.cluster = cluster;
    this.#stage = new Stage(cluster);
  }

  /** Carries out a script, if all its lines are valid. Never rejects. */
  run(script: string): Promise<ScriptOutcome> {
    let lines: readonly ScriptLine[];
    try {
      lines = readScript(script);
    } catch (error) {
      if (!(error instanceof ScriptFailure)) throw error;
      return Promise.resolve({ kind: 'unreadable', text: error.message });
    }
    const outcome = this.#last.then(() => this.#perform(lines));
    this.#last = outcome;
    return outcome;
  }

  /** {@link run} with a callback, for the client ports. */
  async answer(script: string, done: (outcome: ScriptOutcome) => void): Promise<void> {
    done(await this.run(script));
  }

  async stop(): Promise<void> {
    await this.#stage.close();
    await this.cluster.stop();
  }

  async #perform(lines: readonly ScriptLine[]): Promise<ScriptOutcome> {
    const answers: string[] = [];
    for (const { number, act } of lines) {
      if (act === undefined) continue;
      try {
        const { text } = await this.#stage.perform(act);
        answers.push(text === '' ? 'ok' : text);
      } catch (error) {
        answers.push(`line ${number}: ${messageOf(error)}`);
        return { kind: 'failed', text: answers.join('\n') };
      }
    }
    return { kind: 'ok', text: answers.length === 0 ? 'ok' : answers.join('\n') };
  }
}
