/**
 * Reads and writes `refusals.json`, which holds the rejections that keep this node from voting. After a restart the
 * rejecting peer may be down, and a node that had forgotten its loss could elect a leader that lacks acknowledged
 * writes. The file exists only while there is such a rejection. It is not part of `peers.json`, because version 0.1.0
 * accepts no further field there.
 */

import {
  type Validator,
  allowMissing,
  expectEnum,
  expectFields,
  expectList,
  expectNatural,
  expectText,
} from '../../lib/validate.ts';
import { type EnvelopeOf, REJECTION_CAUSES } from '../../net/protocol.ts';
import type { LogIndex, NodeId } from '../../raft/entry.ts';
import { readChecksummedJson, writeChecksummedJson } from '../../storage/checksummed-json.ts';
import type { FileSystem } from '../../storage/fs.ts';

const FILE_NAME = 'refusals.json';

export interface SavedRefusal extends Omit<EnvelopeOf<'rejection'>, 'kind' | 'runId'> {
  readonly by: NodeId;
  /** The index at which the sender was added, as this node knew it. It is undefined if the sender was no member. */
  readonly senderAddedAtIndex?: LogIndex | undefined;
  /** The part of the sender's hello on which the effect of the rejection depends. Older files name no directory. */
  readonly hello: Pick<EnvelopeOf<'hello'>, 'addedAtIndex' | 'receiverMembershipIndex'> & {
    readonly dataDirectoryId?: string | undefined;
  };
}

const FILE_VALIDATOR: Validator<{ readonly refusals: readonly SavedRefusal[] }> = expectFields({
  refusals: expectList(
    expectFields({
      by: expectNatural(1),
      why: expectEnum(...REJECTION_CAUSES),
      reason: expectText(),
      configIndex: expectNatural(),
      lostVoters: expectList(expectNatural(1)),
      senderAddedAtIndex: allowMissing(expectNatural()),
      hello: expectFields({
        addedAtIndex: expectNatural(),
        receiverMembershipIndex: expectNatural(),
        dataDirectoryId: allowMissing(expectText()),
      }),
    }),
  ),
});

/** @throws CorruptionError if the file is damaged */
export function readRefusals(fs: FileSystem, directory: string): readonly SavedRefusal[] {
  const path = `${directory}/${FILE_NAME}`;
  return fs.exists(path) ? readChecksummedJson(fs, path, FILE_VALIDATOR).refusals : [];
}

/** Replaces the saved refusals, durably. */
export function writeRefusals(fs: FileSystem, directory: string, refusals: readonly SavedRefusal[]): void {
  if (refusals.length === 0) forgetRefusals(fs, directory);
  else writeChecksummedJson(fs, directory, FILE_NAME, { refusals });
}

/** Deletes the file durably, even if it is damaged. */
export function forgetRefusals(fs: FileSystem, directory: string): void {
  const path = `${directory}/${FILE_NAME}`;
  if (fs.exists(path)) fs.remove(path);
  fs.syncDirectory(directory);
}
