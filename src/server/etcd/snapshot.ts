/**
 * etcd's `Snapshot`: sends the state of this node as a file for `snapshot restore`, followed by its SHA-256. While a
 * client leaves too many parts unread, the node produces no more: so a slow client costs little memory.
 */
import { createHash } from 'node:crypto';
import { NEWEST_REVISION } from '../../kv/operation.ts';
import type { TypeOf } from '../../lib/codec/schema.ts';
import { EtcdError } from '../../net/etcd-errors.ts';
import type { SnapshotResponse } from '../../net/etcd-messages.ts';
import type { Backup, BackupPart } from '../../net/protocol.ts';
import { Pass } from '../admission.ts';
import type { Caller, Context, Input, Output } from './context.ts';
import { failureOf } from './errors.ts';

/** How long it waits for the leader, which knows the writes that were acknowledged before. */
const LEADER_MS = 1000;
/** Unread parts at which the next one waits for the client. */
const UNREAD_BYTES_MAX = 1_048_576;
/** How long a client may leave them unread, while the node keeps versions for it. */
const STALL_MS = 300_000;

const STALLED = new EtcdError(
  'deadlineExceeded',
  'etcdserver: the client has read nothing of the snapshot for five minutes',
);
const IN_VIRTUAL_TIME = new EtcdError(
  'unimplemented',
  'the demo cannot stream a snapshot: use "oxide-kv export"',
);

/** One call of `Snapshot`. */
export class Snapshot implements Input<unknown> {
  readonly #context: Context;
  readonly #output: Output<TypeOf<typeof SnapshotResponse>>;
  readonly #hash = createHash('sha256');
  #hasRequest = false;
  #backup: Backup | undefined;
  /** For the next part, or for the end if the client reads nothing. */
  #timer: NodeJS.Timeout | undefined;
  /** The pass with which the last part has waited for memory. */
  #pass: Pass | undefined;

  constructor(context: Context, output: Output<TypeOf<typeof SnapshotResponse>>) {
    this.#context = context;
    this.#output = output;
  }

  /** There is one request. */
  take(): void {
    if (this.#hasRequest) return;
    this.#hasRequest = true;
    // Without a leader the client gets the state that this node has, as from an etcd.
    const caller: Caller = { timeoutMs: LEADER_MS, fail: () => this.#begin() };
    this.#context.read(NEWEST_REVISION, false, caller, () => this.#begin());
  }

  close(): void {
    clearTimeout(this.#timer);
    this.#backup?.close();
    if (this.#pass !== undefined) this.#output.gate.leave(this.#pass);
  }

  #begin(): void {
    if (this.#output.isOver) return;
    this.#backup = this.#context.service.backup?.();
    if (this.#backup === undefined) this.#output.fail(IN_VIRTUAL_TIME);
    else this.#continue(this.#backup);
  }

  /** @param restMs during which other work has the thread: as long as the last slice took */
  #continue(backup: Backup, restMs = 0): void {
    clearTimeout(this.#timer);
    if (!this.#output.isOver) this.#timer = setTimeout(() => this.#work(backup), restMs);
  }

  #work(backup: Backup): void {
    const begunMs = performance.now();
    const step = backup.next();
    const tookMs = performance.now() - begunMs;
    if (step === undefined) return this.#continue(backup, tookMs);
    if (step.kind === 'error') return this.#output.fail(failureOf(step));
    // A part cannot be read again, but a node makes few backups at once: each keeps one part while it waits.
    this.#timer = setTimeout(() => this.#output.fail(STALLED), STALL_MS).unref();
    const { gate } = this.#output;
    const pass: Pass = new Pass(() => {
      gate.reserve(pass.bytes, pass);
      gate.leave(pass);
      this.#send(backup, step, tookMs);
    }, step.bytes.length);
    this.#pass = pass;
    gate.enter(pass);
  }

  #send(backup: Backup, { bytes: blob, remainingBytes }: BackupPart, tookMs: number): void {
    this.#hash.update(blob);
    this.#output.send({ remaining_bytes: BigInt(remainingBytes), blob });
    if (remainingBytes === 0) {
      this.#output.send({ blob: this.#hash.digest() });
      return this.#output.finish();
    }
    if (this.#output.unsentBytes < UNREAD_BYTES_MAX) return this.#continue(backup, tookMs);
    this.#output.whenSent(() => this.#continue(backup));
  }
}
