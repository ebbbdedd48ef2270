/**
 * Plays an operator whose volumes are not mounted in time. Members start on an empty folder, which stands in for their
 * directory, and get their own back later. In between, nodes are killed, members change, and some run on old copies.
 *
 * 1. No acknowledged write is missing at any time. The operator avoids only the situations that guides/limits.md names:
 *    a copy that nobody can detect, and all initial members on empty folders that nobody has refused or told to join.
 * 2. Stand-ins leave no trace. Once every member has its own directory, all are healthy without any remedy.
 */

import type { Random } from '../../lib/random.ts';
import type { NodeId } from '../../raft/entry.ts';
import { majority } from '../../raft/quorum.ts';
import type { Scheduler } from '../engine/scheduler.ts';
import { ELECTION_IN_TIMEOUTS, type Operator, exclude } from './operator.ts';
import type { RunState } from './run-state.ts';

const STEPS_MIN = 6;
const STEPS_MAX = 14;

interface StandInContext {
  readonly operator: Operator;
  readonly random: Random;
  readonly isRefused: (id: NodeId) => boolean;
  /** Names a situation in the trace and in the report. */
  readonly record: (situation: string) => void;
}

export class StandIns {
  readonly #scheduler: Scheduler;
  readonly #initialMembers: readonly NodeId[];
  readonly #context: StandInContext;
  /** The members that run on an empty folder, each with whether its usual command has `--join`. */
  readonly #standIns: Map<NodeId, boolean> = new Map();
  /** The members whose stand-in may have confirmed another one as part of a new store. */
  readonly #unrefusedIds: Set<NodeId> = new Set();
  #copyIds: readonly NodeId[] = [];

  /** All members must be healthy voters, and no other node may run. */
  constructor({ scheduler, plan }: RunState, context: StandInContext) {
    this.#scheduler = scheduler;
    this.#initialMembers = plan.nodeSettings.voters;
    this.#context = context;
  }

  /** Throws if an invariant is violated. The members are healthy again afterwards. */
  play(): void {
    const { operator, random } = this.#context;
    const size = random.pick([3, 5]);
    while (operator.members.length < size && operator.nonMembers.length > 0) {
      operator.add(random.pick(operator.nonMembers));
    }
    operator.write();
    operator.requireHealth();
    if (random.chance(0.4)) this.#startOnOldCopies();
    else if (random.chance(0.3)) this.#emptyInitialMembers();

    for (let i = random.int(STEPS_MIN, STEPS_MAX); i > 0; i--) {
      this.#takeStep();
      operator.wait(random.pick([0.5, ELECTION_IN_TIMEOUTS]));
      // Only a leader can answer, and waiting for the timeouts of the others would take most of the run.
      operator.requireLastWrite(operator.members.filter((id) => this.#isLeader(id)));
      if (this.#hasMajorityWithout(0) && random.chance(0.3)) operator.write();
    }

    for (const id of random.toShuffled([...this.#standIns.keys()])) this.#giveDirectoryBack(id);
    operator.start(operator.members);
    operator.replace(this.#copyIds);
    operator.announce('every member has its own directory again');
    operator.requireHealth();
    operator.requireLastWrite();
  }

  /** Resets a minority to copies that lack a write. Some other members miss that write too, and notice nothing. */
  #startOnOldCopies(): void {
    const { operator, random, record } = this.#context;
    const members = random.toShuffled(operator.members);
    const minority = members.length - majority(members.length);
    const ids = members.slice(0, random.int(1, minority));
    operator.stop([...ids, ...members.slice(-minority)]);

    for (const id of ids) this.#scheduler.tamperWithDisk(id, { kind: 'copy' });
    operator.start(ids);
    operator.write();
    operator.requireReady(members.slice(0, -minority));

    record('old copies run beside empty folders');
    operator.stop(ids);
    for (const id of ids) this.#scheduler.tamperWithDisk(id, { kind: 'swap' });
    this.#copyIds = ids;
    operator.start(ids);
    operator.wait(1);
  }

  /** Starts all initial members on empty folders, while the others are down. Only the first gets `--join`, and late. */
  #emptyInitialMembers(): void {
    const { operator, random, record } = this.#context;
    const ids = random.toShuffled(exclude(this.#initialMembers, operator.nonMembers));
    record('all initial members start on empty folders');
    operator.stop(operator.members);

    for (const id of ids) {
      this.#startOnEmptyFolder(id);
      if (id === ids[0]) this.#addJoinOption(id);
    }
  }

  #takeStep(): void {
    const { operator, random } = this.#context;
    const id = random.pick(operator.members);
    const kind = random.pick(['folder', 'folder', 'folder', 'power', 'power', 'members'] as const);

    if (kind === 'members' && this.#hasMajorityWithout(0)) this.#changeMembers();
    else if (kind === 'power' || this.#copyIds.includes(id)) this.#switchPower(id);
    else if (!this.#standIns.has(id)) this.#startOnEmptyFolder(id);
    else if (random.chance(0.7)) this.#giveDirectoryBack(id);
    else this.#addJoinOption(id);
  }

  #switchPower(id: NodeId): void {
    const { operator } = this.#context;
    const { isUp } = this.#scheduler.node(id);
    operator.announce(`n${id} is ${isUp ? 'killed' : 'started'}`);
    if (isUp) operator.stop([id]);
    else operator.start([id]);
  }

  #startOnEmptyFolder(id: NodeId): void {
    const { operator, isRefused, record } = this.#context;
    const node = this.#scheduler.node(id);
    record('a member starts on an empty folder');
    operator.stop([id]);
    this.#scheduler.tamperWithDisk(id, { kind: 'copy' });

    const isAlone = this.#standIns.size === 0;
    const wouldBeginStore = exclude(this.#initialMembers, [id, ...this.#unrefusedIds]).length === 0;
    this.#standIns.set(id, node.joinedLater);
    this.#scheduler.wipe(id, wouldBeginStore);
    operator.start([id]);
    operator.wait(0.5);
    if (!isAlone || !isRefused(id)) this.#unrefusedIds.add(id);
  }

  /** Does what the status of a waiting node advises. */
  #addJoinOption(id: NodeId): void {
    const { operator, record } = this.#context;
    record('an empty folder is restarted with --join');
    this.#scheduler.node(id).joinedLater = true;
    operator.restart([id]);
    this.#unrefusedIds.delete(id);
  }

  #giveDirectoryBack(id: NodeId): void {
    const { operator, record } = this.#context;
    record('a member gets its own directory back');
    operator.stop([id]);
    this.#scheduler.tamperWithDisk(id, { kind: 'swap' });
    this.#scheduler.node(id).joinedLater = this.#standIns.get(id) === true;
    this.#standIns.delete(id);
    operator.start([id]);
  }

  /** Adds a node, or replaces a member. The empty folder of a replaced member becomes its own directory. */
  #changeMembers(): void {
    const { operator, random, record } = this.#context;
    const replaceableIds = exclude(operator.members, this.#copyIds).filter((id) => this.#hasMajorityWithout(id));
    const candidates = [...operator.nonMembers, ...replaceableIds];
    if (candidates.length === 0) return;

    const id = random.pick(candidates);
    if (this.#standIns.size > 0) record('the members change beside an empty folder');
    if (operator.members.includes(id)) operator.removeBeforeLateAddition(id);
    if (this.#standIns.delete(id)) operator.addAsItIs(id);
    else operator.add(id);
    operator.requireReady([id]);
  }

  #isLeader(id: NodeId): boolean {
    return this.#scheduler.node(id).observation?.raft.role === 'leader';
  }

  /** Whether most members run on their own directories, and would still do so if the member `removedId` left. */
  #hasMajorityWithout(removedId: NodeId): boolean {
    const members = exclude(this.#context.operator.members, [removedId]);
    const intactIds = exclude(members, [...this.#standIns.keys(), ...this.#copyIds]);
    return intactIds.filter((id) => this.#scheduler.node(id).isUp).length >= majority(members.length);
  }
}
