/**
 * Decides what a node does with a hello. Before any other message, a peer must prove that it belongs to the same
 * cluster, began from the same state (restore-id.ts), uses the same storage engine, and still has the newest state of
 * its own data directory. A member that runs on a wiped directory, or on an old copy, has lost its votes and
 * acknowledgements. If such a member counted towards majorities under its old identity, committed entries could be
 * lost. It is therefore rejected until it is removed and added again.
 *
 * Non-members are accepted too. Such a node may be waiting to be added, or may be the leader of a newer configuration
 * that this node has not received yet (§6: servers accept entries from a leader that is not in their configuration).
 * The Raft core counts only members.
 */

import { defined } from '../../lib/assert.ts';
import type { BootId, EnvelopeOf, RejectionCause } from '../../net/protocol.ts';
import type { LogIndex, NodeId } from '../../raft/entry.ts';
import { type Config, isVoter } from '../../raft/membership.ts';
import type { SafetyHooks } from '../safety-hooks.ts';
import type { DirectoryIdentity } from './peer-store.ts';
import { type Origin, canAdoptRestoreId, shouldAdoptRestoreId } from './restore-id.ts';

type Hello = EnvelopeOf<'hello'>;
export type HelloHooks = Pick<SafetyHooks, 'isSameDirectory' | 'containsBootId'>;

/** The state of the node that has received a hello. */
export interface OwnState extends Origin, Pick<Hello, 'cluster' | 'initialMembers' | 'addedAtIndex' | 'engine'> {
  readonly id: NodeId;
  readonly config: Config;
  readonly configIndex: LogIndex;
  readonly isConfigCommitted: boolean;
}

/** What the receiver knew about the sender before the hello arrived. */
export interface Sender {
  readonly id: NodeId;
  /** The log index at which the sender was added. It is 0 for an initial member, and undefined for a non-member. */
  readonly addedAtIndex: LogIndex | undefined;
  /** Whether a hello of the sender was accepted on this connection. */
  readonly isAccepted: boolean;
  /** The directory that is recorded for the member that was added at `addedAtIndex`. */
  readonly directory: DirectoryIdentity | undefined;
  readonly hasRunAsInitialMember: boolean;
  /** Whether the sender has rejected the receiver, because it has recorded another directory for the receiver. */
  readonly callsUsWiped: boolean;
}

export type Verdict =
  /** The hello is a late one from an earlier boot of a peer that is accepted. */
  | { readonly kind: 'ignore' }
  | { readonly kind: 'reject'; readonly why: RejectionCause }
  /** The messages of a removed member are accepted, but it also gets a rejection that tells it of its removal. */
  | { readonly kind: 'acceptRemoved'; readonly why: 'removed' }
  /**
   * The hello is valid. If the restore ids differ, the receiver adopts that of the sender, or waits until one of the
   * two may adopt the other's. In any case, it first records `directory`, which is set if it is new or has changed.
   */
  | { readonly kind: 'accept' | 'adoptRestoreId' | 'awaitAdoption'; readonly directory: DirectoryIdentity | undefined };

export function checkHello(own: OwnState, sender: Sender, hello: Hello, hooks: HelloHooks): Verdict {
  if (sender.isAccepted && isOldCopy(sender, hello, hooks)) return { kind: 'ignore' };

  const why = checkSettings(own, sender, hello) ?? checkDirectory(own, sender, hello, hooks);
  if (why !== undefined) return { kind: 'reject', why };

  const directory = findDirectoryToRecord(sender, hello);
  if (shouldAdoptRestoreId(own, hello)) return { kind: 'adoptRestoreId', directory };
  if (hello.restoreId !== own.restoreId) return { kind: 'awaitAdoption', directory };
  return isRemoved(own, sender, hello) ? { kind: 'acceptRemoved', why: 'removed' } : { kind: 'accept', directory };
}

/**
 * Returns why a second process with the id of a running peer is rejected, if it belongs to another cluster. A mistyped
 * address can change the order of the addresses, and so give a node the id of another.
 */
export function checkDuplicateHello(own: OwnState, sender: Sender, hello: Hello): RejectionCause | undefined {
  if (hello.cluster === own.cluster) return undefined;
  // As in `checkSettings`, the remedy for another cluster must not give up a restored directory.
  const restoreMismatch = hello.restoreId === '' ? undefined : checkRestoreId(own, sender, hello);
  return restoreMismatch ?? 'otherCluster';
}

export function getCurrentBootId({ bootIds }: Hello): BootId {
  return defined(bootIds.at(-1), 'current boot id');
}

export function isDataLoss(why: RejectionCause): boolean {
  return why === 'wiped' || why === 'wipedInOtherCluster' || why === 'oldCopy';
}

/**
 * Recognizes a disk of an earlier cluster with the same name, which claims to have been added later than the receiver
 * knows. A member that was really replaced has another directory too, but it does not doubt that of the receiver.
 */
export function isFromEarlierCluster(own: OwnState, { directory, callsUsWiped }: Sender, hello: Hello): boolean {
  if (!callsUsWiped || directory === undefined || hello.acceptedRunId !== 0) return false;
  const wasReceiverReplaced = hello.receiverMembershipIndex > own.addedAtIndex;
  return directory.dataDirectoryId !== hello.dataDirectoryId && !wasReceiverReplaced;
}

/** Checks that the two nodes were started as different nodes of one cluster. */
function checkSettings(own: OwnState, sender: Sender, hello: Hello): RejectionCause | undefined {
  if (sender.id === own.id) return 'self';

  // This check comes first, because the remedies of the other checks would give up a restored directory.
  const restoreMismatch = checkRestoreId(own, sender, hello);
  if (restoreMismatch !== undefined) return restoreMismatch;

  if (hello.cluster !== own.cluster) return 'otherCluster';

  const areBothInitial = own.initialMembers.length > 0 && hello.initialMembers.length > 0;
  if (areBothInitial && !areIdsEqual(own.initialMembers, hello.initialMembers)) return 'otherMembers';

  // Sooner or later, one of the two nodes would need a snapshot from the other, and could not read it.
  return hello.engine === own.engine ? undefined : 'otherEngine';
}

/** Rejects a node that began from another state, unless one of the two can still adapt. */
function checkRestoreId(own: OwnState, sender: Sender, hello: Hello): RejectionCause | undefined {
  if (own.restoreId === hello.restoreId) return undefined;

  // A node that was started as an initial member would found a cluster of its own. It counts as joining only once the
  // restored cluster has removed it, or has added it again.
  const isSelfJoining = !own.initialMembers.includes(own.id) || hello.isReceiverAdded;
  const isSenderJoining = !hello.initialMembers.includes(sender.id) || sender.addedAtIndex !== 0;
  if (isSelfJoining && canAdoptRestoreId(own)) return undefined;
  if (isSenderJoining && canAdoptRestoreId(hello)) return undefined;

  // A member that has run in this cluster before has lost its disk. Another restore would lose the writes since then.
  const hasLostDisk = sender.hasRunAsInitialMember && canAdoptRestoreId(hello);
  if (!hasLostDisk) return 'otherRestore';
  return hello.cluster === own.cluster ? 'wiped' : 'wipedInOtherCluster';
}

/** Checks that a member still has the newest state of its data directory. */
function checkDirectory(own: OwnState, sender: Sender, hello: Hello, hooks: HelloHooks): RejectionCause | undefined {
  const { id, addedAtIndex, directory } = sender;
  if (isFromEarlierCluster(own, sender, hello)) return 'wiped';
  // Either the sender is a non-member, or it was added again and this node does not know that yet.
  if (addedAtIndex === undefined || hello.addedAtIndex > addedAtIndex) return undefined;

  if (directory === undefined) {
    // Every voter has recorded on its own disk that it is an initial member, or at which index it was added. A wiped
    // voter lacks that record, so it is recognized even on its first connection.
    const lacksRecord = addedAtIndex === 0 ? !hello.initialMembers.includes(id) : hello.addedAtIndex < addedAtIndex;
    return lacksRecord && isVoter(own.config, id) ? 'wiped' : undefined;
  }

  if (!hooks.isSameDirectory(directory.dataDirectoryId, hello.dataDirectoryId)) return 'wiped';
  return isOldCopy(sender, hello, hooks) ? 'oldCopy' : undefined;
}

/** Returns whether a hello comes from an old copy of the sender's directory, which lacks its newest boot id. */
function isOldCopy({ directory }: Sender, hello: Hello, hooks: HelloHooks): boolean {
  return directory?.dataDirectoryId === hello.dataDirectoryId && !hooks.containsBootId(hello.bootIds, directory);
}

function findDirectoryToRecord({ addedAtIndex, directory }: Sender, hello: Hello): DirectoryIdentity | undefined {
  // The directory is recorded later, once this node knows that the sender was added.
  if (addedAtIndex === undefined || hello.addedAtIndex > addedAtIndex) return undefined;

  // The member was removed and added again, and this hello describes its former directory. Either the hello was
  // delayed, or the old node has come back with all its data. The hello is accepted, but the directory is not
  // recorded, because the member may still connect with its new directory. A new directory is recognized by its
  // `addedAtIndex` of 0 and its empty `initialMembers`.
  const isFormerDirectory =
    hello.addedAtIndex < addedAtIndex && (hello.addedAtIndex > 0 || hello.initialMembers.length > 0);
  if (directory === undefined && isFormerDirectory) return undefined;

  const bootId = getCurrentBootId(hello);
  // A node may send its first hello before it has opened its client port.
  const clientAddress = hello.clientAddress === '' ? directory?.clientAddress : hello.clientAddress;
  const hasChanged =
    directory?.runId !== bootId.runId ||
    directory.progressCounter !== bootId.progressCounter ||
    directory.clientAddress !== clientAddress;
  return hasChanged ? { addedAtIndex, dataDirectoryId: hello.dataDirectoryId, ...bootId, clientAddress } : undefined;
}

function isRemoved(own: OwnState, sender: Sender, hello: Hello): boolean {
  const knowsMembers = own.isConfigCommitted && own.config.voters.length > 0;
  const wasMember = hello.addedAtIndex > 0 || hello.initialMembers.includes(sender.id);
  const wasAddedLater = hello.addedAtIndex > own.configIndex;
  return knowsMembers && sender.addedAtIndex === undefined && wasMember && !wasAddedLater;
}

function areIdsEqual(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  return a.length === b.length && a.every((id, i) => id === b[i]);
}
