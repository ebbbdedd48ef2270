/** The worker side of a {@link ReplayThread}: repeats the calls of a simulated node, and compares the results. */
import type { OwnBytes } from '../../lib/bytes.ts';
import { Packr } from 'msgpackr/pack'; // without the native add-on
import type { MessagePort } from 'node:worker_threads';
import { assert, defined, unreachable } from '../../lib/assert.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Breaker, HostCall } from '../engine/host.ts';
import { RunHash, hashResult } from '../engine/run-hash.ts';
import { type PackedDisk, SimDisk } from '../engine/sim-disk.ts';
import { SimNode } from '../engine/sim-node.ts';

export interface SimThreadStart {
  /** The seed of its disk. */
  readonly seed: string;
  readonly port: MessagePort;
}

export type SimThreadMessage =
  /** Comes first: the disk on which the node starts. */
  | { readonly kind: 'disk'; readonly disk: PackedDisk }
  /** `calls`: see {@link packCalls}; `hash`: of all results up to the last of these calls */
  | { readonly kind: 'calls'; readonly calls: OwnBytes; readonly hash: string }
  | { readonly kind: 'end' };

/** The answer to a batch: the number of its calls, or why the thread has stopped. */
export type SimThreadAnswer =
  | { readonly kind: 'done'; readonly count: number }
  | { readonly kind: 'failed'; readonly why: string };

const packr = new Packr({ structuredClone: false });

/**
 * Encodes calls in an ArrayBuffer of their own, to transfer it. MessagePack costs the sending thread, which runs a whole
 * cluster, a third less than structured clones. Both ends are of one build, and the hash covers the results: decoding checks
 * nothing.
 */
export function packCalls(calls: readonly HostCall[]): OwnBytes {
  return new Uint8Array(packr.pack(calls));
}

/** Byte strings in the calls are views of `packed`. */
function unpackCalls(packed: Uint8Array): readonly HostCall[] {
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- what packCalls() of the same build made
  return packr.unpack(packed) as readonly HostCall[];
}

/** Runs one life of a node, until it goes down. */
export function runSimThread({ seed, port }: SimThreadStart, breaker: Breaker): void {
  const hash = new RunHash();
  let node: SimNode | undefined;
  const obey = (message: SimThreadMessage): void => {
    switch (message.kind) {
      case 'disk':
        node = new SimNode(new SimDisk({ seed, packed: message.disk }), breaker);
        return answer({ kind: 'done', count: 0 });
      case 'calls': {
        const { hash: expected } = message;
        const calls = unpackCalls(message.calls);
        for (const call of calls) hashResult(hash, defined(node, 'a node with a disk').call(call));
        assert(hash.hex() === expected, `the hash is ${hash.hex()}, expected ${expected}`);
        return answer({ kind: 'done', count: calls.length });
      }
      case 'end':
        return port.close();
      default:
        return unreachable(message);
    }
  };
  const answer = (what: SimThreadAnswer): void => port.postMessage(what);
  port.on('message', (message: SimThreadMessage) => {
    try {
      obey(message);
    } catch (error) {
      // The main thread had no error, so this is a difference.
      answer({ kind: 'failed', why: `its thread diverged from the main thread: ${messageOf(error)}` });
      port.close();
    }
  });
}
