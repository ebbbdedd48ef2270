/**
 * Reads and writes `peers.json`, which a node keeps outside the log. The file records the initial members of the cluster
 * (`founders`). For each member, it also records the id of the member's data directory at first contact (`incarnation`), and the
 * member's newest boot id (`generation`, `age` and `run`).
 *
 *   {"format":3,"founders":[1,2,3],"peers":[{"id":2,"since":0,"incarnation":"…","generation":3,"age":0,"run":7}],"crc32":"…"}
 */
import type { BootId } from '../net/protocol.ts';
import type { LogIndex, NodeId } from '../raft/entry.ts';
import { StorageError } from '../lib/errors.ts';
import { type Validator, expectList, expectNatural, expectFields, expectText } from '../lib/validate.ts';
import type { FileSystem } from '../storage/fs.ts';
import { readChecksummedJson, writeChecksummedJson } from '../storage/checksummed-json.ts';

const FILE_NAME = 'peers.json';
const PEERS_MAX = 10_000;

/** The identity of a member's data directory, as the member reports it in its hello (handshake). */
export interface DirectoryIdentity extends BootId {
  /** The index at which the member was added, or 0 for an initial member. */
  readonly addedAtIndex: LogIndex;
  /** A wiped directory gets a new id. */
  readonly dataDirectoryId: string;
}

/** A {@link DirectoryIdentity} with the keys that it has in `peers.json`. */
interface StoredPeer {
  readonly id: NodeId;
  readonly since: LogIndex;
  readonly incarnation: string;
  /** {@link BootId.bootCount}: how often the member has started. */
  readonly generation: number;
  /** {@link BootId.progressCounter}, which the member increments periodically while it runs. */
  readonly age: number;
  /** {@link BootId.runId}: the random number that the member chose when it started. */
  readonly run: number;
}

export const PEERS_FILE_VALIDATOR: Validator<{
  /** The initial members. The property names here are the keys in `peers.json`. */
  readonly founders: readonly NodeId[];
  readonly peers: readonly StoredPeer[];
}> = expectFields({
  founders: expectList(expectNatural(1)),
  peers: expectList(
    expectFields({
      id: expectNatural(1),
      since: expectNatural(),
      incarnation: expectText(),
      generation: expectNatural(1),
      age: expectNatural(),
      run: expectNatural(),
    }),
    PEERS_MAX,
  ),
});

export class PeerStore {
  readonly #fs: FileSystem;
  readonly #directory: string;
  readonly #identities: Map<NodeId, DirectoryIdentity>;
  /** The initial voters of the cluster, which never change. The list is empty on a node that was added later. */
  readonly initialMembers: readonly NodeId[];

  /**
   * Reads the file, or creates it.
   *
   * @param initialMembers is used only if the file is new
   * @throws CorruptionError if the file is damaged, and StorageError if it has a newer version or cannot be written
   */
  constructor(fs: FileSystem, directory: string, initialMembers: readonly NodeId[]) {
    this.#fs = fs;
    this.#directory = directory;
    const path = `${directory}/${FILE_NAME}`;
    const fileContents = fs.exists(path) ? readChecksummedJson(fs, path, PEERS_FILE_VALIDATOR) : undefined;
    this.initialMembers = fileContents?.founders ?? initialMembers.toSorted((a, b) => a - b);
    this.#identities = new Map(fileContents?.peers.map((peer) => [peer.id, fromStoredPeer(peer)]));
    if (fileContents === undefined) this.#write();
  }

  /**
   * Returns the directory of the member that was added at index `addedAtIndex`, or undefined if that member has not connected
   * yet.
   */
  getDirectory(id: NodeId, addedAtIndex: LogIndex): DirectoryIdentity | undefined {
    const identity = this.#identities.get(id);
    return identity?.addedAtIndex === addedAtIndex ? identity : undefined;
  }

  /** The members whose directory is known. */
  get recordedPeers(): readonly NodeId[] {
    return [...this.#identities.keys()];
  }

  /** Records a member's directory durably. If the write throws StorageError, nothing is recorded. */
  record(id: NodeId, identity: DirectoryIdentity): void {
    const previousDirectory = this.#identities.get(id);
    this.#identities.set(id, identity);
    try {
      this.#write();
    } catch (error) {
      if (previousDirectory === undefined) this.#identities.delete(id);
      else this.#identities.set(id, previousDirectory);
      throw error;
    }
  }

  /** Updates the boot id of a member. If a resource is exhausted, the update stays in memory until the next write. */
  updateBootId(id: NodeId, identity: DirectoryIdentity): void {
    this.#identities.set(id, identity);
    try {
      this.#write();
    } catch (error) {
      if (!(error instanceof StorageError && error.isResourceExhausted)) throw error;
    }
  }

  /** Forgets all nodes except `members`. The file is updated with the next write. */
  keepOnly(members: readonly NodeId[]): void {
    for (const id of this.#identities.keys()) if (!members.includes(id)) this.#identities.delete(id);
  }

  #write(): void {
    const peers = [...this.#identities].map(([id, identity]) => toStoredPeer(id, identity));
    writeChecksummedJson(this.#fs, this.#directory, FILE_NAME, { founders: this.initialMembers, peers });
  }
}

function fromStoredPeer({ since, incarnation, generation, age, run }: StoredPeer): DirectoryIdentity {
  return { addedAtIndex: since, dataDirectoryId: incarnation, bootCount: generation, progressCounter: age, runId: run };
}

function toStoredPeer(id: NodeId, identity: DirectoryIdentity): StoredPeer {
  const { addedAtIndex, dataDirectoryId, bootCount, progressCounter, runId } = identity;
  return {
    id,
    since: addedAtIndex,
    incarnation: dataDirectoryId,
    generation: bootCount,
    age: progressCounter,
    run: runId,
  };
}
