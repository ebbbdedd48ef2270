/** A simulated cluster whose keys are all in the files of its checkpoints, where nobody reads them. */

import { expect } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { NodeNetwork, type NodeNetworkOptions } from '../../support/node-network.ts';
import { flipBit } from './damaged-files.ts';

export class ColdCluster extends NodeNetwork {
  constructor(options: Partial<NodeNetworkOptions> = {}, valueBytes = 100) {
    super({ nodes: 3, seed: 1, storage: { kind: 'lsm' }, ...options });
    this.runUntilElected();
    this.writeAndSave(valueBytes);
  }

  writeAndSave(valueBytes: number): void {
    for (let i = 0; i < 5; i++) {
      const request = createWriteRequest(createPut(`key${i}`, 'v'.repeat(valueBytes)));
      expect(this.submitAndWait(this.runUntilElected().id, request).kind).toBe('done');
    }
    this.wait(300);
    for (const { id } of this.upHosts) this.submitAndWait(id, { kind: 'compact' });
  }

  findFile(id: number, pattern = /sst$/): string {
    const { fs } = this.host(id);
    const folder = fs.exists('data/lsm') ? 'data/lsm' : 'data/snapshots';
    return `${folder}/${fs.list(folder).find((name) => pattern.test(name)) ?? expect.unreachable()}`;
  }

  damage(id: number, pattern?: RegExp): void {
    flipBit(this.host(id).fs, this.findFile(id, pattern), 20);
  }

  restart(id: number): void {
    this.crash(id);
    this.start(id);
  }

  wait(ms: number): void {
    this.run(this.nowMs + ms);
  }

  status(id: number) {
    return this.host(id).runningNode.status();
  }

  /** The nodes that have decided to give up their data. */
  get emptiedIds(): readonly number[] {
    return this.hosts
      .filter(({ fs }) => fs.exists('data/damage.json') || fs.exists('data/damaged-data'))
      .map(({ id }) => id);
  }
}
