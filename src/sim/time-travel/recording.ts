/**
 * Records every external input of a run in virtual time, with its position. Together with the seed, this is enough to
 * replay the run.
 */
import { OxideError } from '../../lib/errors.ts';
import {
  type Codec,
  type Schema,
  createCodec,
  bool,
  float,
  array,
  literalTrue,
  natural,
  enumeration,
  optional,
  struct,
  text,
  taggedUnion,
  converted,
} from '../../lib/codec/schema.ts';
import { request } from '../../net/client-messages.ts';
import { shortText, truncatedText } from '../../net/watch-codec.ts';
import { LINK_NODE_ID_MAX } from '../../net/faults.ts';
import { parseSelector, formatSelector } from '../engine/selectors.ts';
import type { LinkFaults } from '../../cluster/view.ts';
import type { VirtualAction } from './api.ts';

/** The maximum number of recorded actions, which is enough for one hour of the demo's load. */
const ACTIONS_MAX = 100_000;
/** The maximum total size of the recorded requests. */
const BYTES_MAX = 32 * 1024 * 1024;
const ACTIONS_PER_CHUNK = 1000;

/** A position in a run, between two steps. */
export interface Position {
  /** The number of scheduler steps before this position. */
  readonly step: number;
  readonly atMs: number;
  /** The number of actions before this position. */
  readonly actionCount: number;
  /** The hash of the run up to here, or an empty string if it was not recorded. */
  readonly hash: string;
}

/** A command of the user, with the position before it. */
export interface RecordedCommand {
  readonly position: Position;
  readonly text: string;
}

export interface RecordedAction {
  readonly position: Position;
  readonly action: VirtualAction;
}

const BOOT_MS_MAX = 60_000;
export const STEPS_MAX = 1_000_000_000;
const HASH_CHARS = 16;
/** The start of a run. */
export const START_POSITION: Position = { step: 0, atMs: 0, actionCount: 0, hash: '' };

const node = natural(1, LINK_NODE_ID_MAX);
const nodes = array(node, LINK_NODE_ID_MAX);
const faults: Schema<LinkFaults> = struct({
  blocked: optional(bool),
  loss: optional(float(0)),
  delayMs: optional(float(0)),
});
const anyAction: Schema<VirtualAction> = taggedUnion({
  add: [1, { node }],
  remove: [2, { node }],
  start: [3, { node, bootMs: natural(0, BOOT_MS_MAX) }],
  crash: [4, { node }],
  wipe: [5, { node }],
  freeze: [6, { node }],
  thaw: [7, { node }],
  partition: [8, { groups: array(nodes, LINK_NODE_ID_MAX) }],
  isolate: [9, { node }],
  rejoin: [10, { node }],
  heal: [11, {}],
  link: [12, { from: node, to: node, faults }],
  message: [
    13,
    {
      action: enumeration('hold', 'release', 'drop', 'deliver', 'duplicate'),
      selector: converted(shortText, formatSelector, parseSelector),
    },
  ],
  disk: [14, { node, disk: enumeration('healthy', 'slow', 'full', 'failing') }],
  clock: [15, { node, clock: enumeration('normal', 'fast', 'slow', 'gaining', 'losing') }],
  command: [16, { text: truncatedText }],
  request: [17, { node, id: natural(1), forward: bool, retryInNodeSession: optional(literalTrue), request }],
  cutPower: [18, { node }],
  timeout: [19, { node }],
});

/**
 * Most actions happen a whole number of milliseconds after the previous action. For those actions the difference
 * `passedMs` is stored, which takes one or two bytes, instead of the eight bytes of `atMs`.
 */
const encodedAction = struct({
  steps: natural(0, STEPS_MAX),
  passedMs: optional(natural()),
  atMs: optional(float()),
  hash: text(HASH_CHARS),
  action: anyAction,
});
type EncodedAction = typeof encodedAction extends Schema<infer T> ? T : never;

/**
 * The schema of a list of actions. After decoding, `actionCount` counts from the first action in the list, which need
 * not be the first action of the run.
 */
export const RECORDED_ACTIONS_SCHEMA: Schema<readonly RecordedAction[]> = converted(
  array(encodedAction, ACTIONS_MAX),
  encodeActions,
  decodeActions,
);

function encodeActions(recordedActions: readonly RecordedAction[]): readonly EncodedAction[] {
  return recordedActions.map(({ position, action }, i) => {
    const previous = recordedActions[i - 1]?.position ?? START_POSITION;
    const passedMs = Math.round(position.atMs - previous.atMs);
    const isWholeMs = passedMs >= 0 && previous.atMs + passedMs === position.atMs;
    const time = isWholeMs ? { passedMs } : { atMs: position.atMs };
    return { steps: position.step - previous.step, ...time, hash: position.hash, action };
  });
}

function decodeActions(encodedActions: readonly EncodedAction[]): readonly RecordedAction[] {
  let previous = START_POSITION;
  return encodedActions.map(({ steps: stepCount, passedMs = 0, atMs = previous.atMs + passedMs, hash, action }, i) => {
    previous = { step: previous.step + stepCount, atMs, actionCount: i, hash };
    return { position: previous, action };
  });
}

const ACTIONS_CODEC: Codec<readonly RecordedAction[]> = createCodec('actions', RECORDED_ACTIONS_SCHEMA);

export class Recording {
  /**
   * Older actions are encoded in chunks of {@link ACTIONS_PER_CHUNK}, because they would take ten times the memory as
   * objects.
   */
  readonly #encodedChunks: Uint8Array[] = [];
  #unencodedActions: RecordedAction[] = [];
  readonly #commands: RecordedCommand[] = [];
  #count = 0;
  #requestBytes = 0;

  /** The number of actions so far, whether or not they were recorded. */
  get count(): number {
    return this.#count;
  }

  get commands(): readonly RecordedCommand[] {
    return this.#commands;
  }

  /**
   * Records an action. Once the recording is full, nothing more is recorded, because actions after a gap cannot be
   * replayed.
   */
  add(recorded: RecordedAction): void {
    const bytes = countRequestBytes(recorded.action);
    const { action, position } = recorded;
    const isComplete = this.#recordedCount === this.#count;
    this.#count += 1;
    if (!isComplete || this.#recordedCount >= ACTIONS_MAX || this.#requestBytes + bytes > BYTES_MAX) return;
    this.#unencodedActions.push(recorded);
    this.#requestBytes += bytes;
    if (action.kind === 'command') this.#commands.push({ position, text: action.text });
    if (this.#unencodedActions.length < ACTIONS_PER_CHUNK) return;
    this.#encodedChunks.push(ACTIONS_CODEC.encode(this.#unencodedActions));
    this.#unencodedActions = [];
  }

  /**
   * Returns the actions before a position, in order.
   *
   * @throws OxideError if not all of them were recorded
   */
  listActionsBefore(position: Position): readonly RecordedAction[] {
    if (position.actionCount > this.#recordedCount) {
      throw new OxideError(
        'too_large',
        `the recording is full: it ends after ${this.#recordedCount} actions, before that moment`,
      );
    }
    return [...this.#encodedChunks.flatMap(decodeChunk), ...this.#unencodedActions].slice(0, position.actionCount);
  }

  get #recordedCount(): number {
    return this.#encodedChunks.length * ACTIONS_PER_CHUNK + this.#unencodedActions.length;
  }
}

function decodeChunk(chunk: Uint8Array, chunkIndex: number): readonly RecordedAction[] {
  return ACTIONS_CODEC.decode(chunk).map(({ position, action }) => ({
    position: { ...position, actionCount: chunkIndex * ACTIONS_PER_CHUNK + position.actionCount },
    action,
  }));
}

function countRequestBytes(action: VirtualAction): number {
  if (action.kind !== 'request') return 0;
  const fields: readonly unknown[] = Object.values(action.request);
  return fields.reduce((sum: number, field) => sum + (field instanceof Uint8Array ? field.length : 0), 0);
}
