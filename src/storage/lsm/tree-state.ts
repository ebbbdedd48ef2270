/**
 * The content of the manifest: the durable state of a tree, the edits of that state, and their JSON encoding. Keys are
 * latin-1 strings, which JSON preserves. All fields are validated when they are read, because they may come from a
 * damaged disk or, for tables, from a peer.
 */

import {
  type Validator,
  tryValidate,
  expectList,
  expectNatural,
  expectObject,
  allowMissing,
  parseJson,
  expectFields,
  expectText,
  mapValidator,
} from '../../lib/validate.ts';
import { EMPTY_LEVELS, type Levels, type LevelTable, iterateTables, applyLevelsEdit } from './levels.ts';
import { LEVELS_MAX, type TableMeta } from './table-format.ts';

/** The format version of the manifest. This program writes this version, and cannot read a newer one. */
export const LSM_FORMAT = 3;

/** Describes a checkpoint's state file (state-file.ts), and gives the log position of the checkpoint. */
export interface StateFile {
  readonly index: number;
  readonly term: number;
  /** The number in the file name, as in `000123.state`. State files and tables share one sequence of numbers. */
  readonly fileNumber: number;
  readonly bytes: number;
  readonly crc32: number;
}

/** The durable state of a tree. */
export interface TreeState {
  readonly levels: Levels;
  /** The newest checkpoint, whose versions are in the tables. */
  readonly checkpoint: StateFile | undefined;
  /**
   * The compacted revision at the time of the checkpoint. History before this revision may be dropped. The value
   * advances only with the next checkpoint, because a restart replays the entries after the checkpoint, and those
   * entries may read the older history.
   */
  readonly compactedRevision: number;
  /** The lowest number for new files. No file in a manifest has ever had this number or a higher one. */
  readonly nextFileNumber: number;
}

/** A change of the state. Undefined fields stay as they are. */
export interface TreeEdit {
  readonly added: readonly LevelTable[];
  readonly removed: readonly number[];
  readonly checkpoint?: StateFile;
  readonly compactedRevision?: number;
  readonly nextFileNumber: number;
}

const UINT32_VALIDATOR = expectNatural(0, 0xffff_ffff);
// oxlint-disable-next-line no-control-regex -- a key may contain any byte
const KEY_VALIDATOR = expectText(/^[\0-\xff]*$/);
const TABLE_META_VALIDATOR: Validator<TableMeta> = mapValidator(
  expectFields({
    fileNumber: expectNatural(1),
    bytes: expectNatural(1),
    crc32: UINT32_VALIDATOR,
    firstKey: KEY_VALIDATOR,
    lastKey: KEY_VALIDATOR,
    revisionMin: expectNatural(),
    revisionMax: expectNatural(),
    versionCount: expectNatural(1),
    obsoleteCount: expectNatural(),
  }),
  (meta) => {
    const { firstKey, lastKey, revisionMin, revisionMax, versionCount, obsoleteCount } = meta;
    return firstKey <= lastKey && revisionMin <= revisionMax && obsoleteCount <= versionCount ? meta : undefined;
  },
);
export const TABLES_VALIDATOR: Validator<readonly LevelTable[]> = expectList(
  expectFields({
    level: expectNatural(0, LEVELS_MAX - 1),
    meta: TABLE_META_VALIDATOR,
    compactedRevision: expectNatural(),
  }),
);
const EDIT_VALIDATOR: Validator<TreeEdit> = expectFields({
  added: TABLES_VALIDATOR,
  removed: expectList(expectNatural()),
  checkpoint: allowMissing(
    expectFields({
      index: expectNatural(),
      term: expectNatural(),
      fileNumber: expectNatural(),
      bytes: expectNatural(),
      crc32: UINT32_VALIDATOR,
    }),
  ),
  compactedRevision: allowMissing(expectNatural()),
  nextFileNumber: expectNatural(),
});

export const EMPTY_STATE: TreeState = {
  levels: EMPTY_LEVELS,
  checkpoint: undefined,
  compactedRevision: 0,
  nextFileNumber: 1,
};

/** Returns the state after `edit`, or the reason why the edit is invalid. */
export function applyTreeEdit(state: TreeState, edit: TreeEdit): TreeState | string {
  const levels = applyLevelsEdit(state.levels, edit);
  if (typeof levels === 'string') return levels;

  const { checkpoint = state.checkpoint, compactedRevision = state.compactedRevision, nextFileNumber } = edit;
  if (compactedRevision < state.compactedRevision) {
    return `it moves the compacted revision back to ${compactedRevision}`;
  }
  if (nextFileNumber < state.nextFileNumber) return `it moves the next file number back to ${nextFileNumber}`;

  const numbers = edit.added.map(({ meta }) => meta.fileNumber);
  if (edit.checkpoint !== undefined) numbers.push(edit.checkpoint.fileNumber);
  const unreservedNumber = numbers.find((number) => number >= nextFileNumber);
  if (unreservedNumber !== undefined) {
    return `it names file ${unreservedNumber}, but the next free file number is ${nextFileNumber}`;
  }
  return { levels, checkpoint, compactedRevision, nextFileNumber };
}

/** Returns the edit that turns the empty state into `state`. */
export function createFullEdit(state: TreeState): TreeEdit {
  const { levels, checkpoint, compactedRevision, nextFileNumber } = state;
  const added = [...iterateTables(levels)];
  return { added, removed: [], ...(checkpoint !== undefined && { checkpoint }), compactedRevision, nextFileNumber };
}

export function formatEdit(edit: TreeEdit): string {
  return JSON.stringify({ format: LSM_FORMAT, ...edit });
}

/** Parses the output of {@link formatEdit}. */
export function parseEdit(
  json: string | undefined,
):
  | { readonly kind: 'edit'; readonly edit: TreeEdit }
  | { readonly kind: 'otherFormat'; readonly format: number }
  | { readonly kind: 'invalid' } {
  const { format, ...fields } = tryValidate(expectObject, parseJson(json)) ?? {};
  if (typeof format === 'number' && format !== LSM_FORMAT) return { kind: 'otherFormat', format };
  const edit = format === LSM_FORMAT ? tryValidate(EDIT_VALIDATOR, fields) : undefined;
  return edit === undefined ? { kind: 'invalid' } : { kind: 'edit', edit };
}
