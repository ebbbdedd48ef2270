/** Somebody at the screen of a cluster in virtual time, who types commands and waits until time stops again. */
import { breaker } from '../../../src/sim/mutants/index.ts';
import { VirtualCluster, type VirtualClusterOptions } from '../../../src/sim/time-travel/virtual-cluster.ts';
import { ScreenSession } from '../../../src/demo/old-tui/session.ts';
import type { State } from '../../../src/demo/old-tui/state.ts';

export function immediate(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

export class Typist {
  readonly cluster: VirtualCluster;
  readonly session: ScreenSession;

  private constructor(cluster: VirtualCluster, prelude: (() => Promise<void>) | undefined) {
    this.cluster = cluster;
    this.session = new ScreenSession({
      cluster: Promise.resolve(cluster),
      nodes: cluster.nodes.length,
      ascii: false,
      size: { columns: 80, rows: 24 },
      prelude,
      show: () => undefined,
      suspend: () => undefined,
    });
    void this.session.run();
  }

  /** The caller lets them {@link leave}. */
  static async sitDown(
    options: VirtualClusterOptions,
    prelude?: (cluster: VirtualCluster) => Promise<void>,
  ): Promise<Typist> {
    const cluster = await VirtualCluster.start({ breaker, ...options });
    const typist = new Typist(cluster, prelude && ((): Promise<void> => prelude(cluster)));
    await immediate();
    return typist;
  }

  /** What the screen shows. */
  get state(): State {
    return this.session.state;
  }

  async say(...commands: readonly string[]): Promise<void> {
    for (const command of commands) {
      this.session.line(command);
      do await immediate();
      while (
        this.cluster.view().time?.isRunning === true ||
        this.cluster.view().time?.repeated !== undefined
      );
      // The session looks at the cluster.
      this.session.keys([]);
    }
  }

  async leave(): Promise<void> {
    this.session.close();
    await this.cluster.stop();
  }
}
