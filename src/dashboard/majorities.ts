/**
 * Works out which nodes can form a majority. While the voters change, elections and commits need two majorities: one of
 * C-old, and one of C-new (§6).
 */

import type { ClusterView } from '../cluster/view.ts';
import { at } from '../lib/assert.ts';
import { type Quorums, formatNodeIds } from '../raft/membership.ts';
import { majority } from '../raft/quorum.ts';

export const JOINT_NAMES = ['C-old', 'C-new'] as const;

/** The voters of a configuration, and the number of them that can work together. */
export interface VoterCount {
  readonly voters: readonly number[];
  readonly upCount: number;
}

/** There is one count, or else those of C-old and C-new. */
export type VoterCounts = readonly VoterCount[];

/** A node that runs, is accepted by its peers, and can store votes and entries. */
export interface UsableNode {
  readonly id: number;
  /** The voters of the configuration that this node uses. */
  readonly quorums: Quorums;
}

/** The nodes that exchange messages in both directions with one node, which could lead them. */
interface Side extends UsableNode {
  readonly ids: readonly number[];
}

export function countVoters(quorums: Quorums, ids: readonly number[]): VoterCounts {
  return quorums.map((voters) => ({ voters, upCount: voters.filter((id) => ids.includes(id)).length }));
}

/** The result is negative if the voters that are up are no majority. */
function countSpareVoters({ voters, upCount }: VoterCount): number {
  return upCount - majority(voters.length);
}

export function lacksMajority(count: VoterCount): boolean {
  return countSpareVoters(count) < 0;
}

/** Whether no message gets through between two nodes, in at least one direction. */
export function isLinkCut(links: ClusterView['links'], a: number, b: number): boolean {
  const isBetween = (from: number, to: number): boolean => (from === a && to === b) || (from === b && to === a);
  return links.some(({ from, to, blocked, loss }) => isBetween(from, to) && (blocked || loss >= 1));
}

function listSides(nodes: readonly UsableNode[], links: ClusterView['links']): readonly Side[] {
  const ids = nodes.map(({ id }) => id);
  return nodes.map((node) => ({ ...node, ids: ids.filter((id) => !isLinkCut(links, node.id, id)) }));
}

/** Whether a node reaches a majority of each group of voters in its own configuration. */
export function canReachQuorum(id: number, nodes: readonly UsableNode[], links: ClusterView['links']): boolean {
  const side = listSides(nodes, links).find((each) => each.id === id);
  return side !== undefined && !countVoters(side.quorums, side.ids).some(lacksMajority);
}

/** Counts the voters on the side that comes closest to a quorum. Of equal sides, that of the first node counts. */
export function countBestSide(
  quorums: Quorums,
  nodes: readonly UsableNode[],
  links: ClusterView['links'],
): VoterCounts {
  const sides = listSides(nodes, links).filter(({ id }) => quorums.flat().includes(id));
  const rate = (counts: VoterCounts): number => Math.min(...counts.map(countSpareVoters));
  const [best] = sides.map(({ ids }) => countVoters(quorums, ids)).toSorted((a, b) => rate(b) - rate(a));
  return best ?? countVoters(quorums, []);
}

/** Returns `C-old`, `C-new` or `C-old or C-new`, or undefined if both have their majority. */
export function nameLackingConfigs(counts: VoterCounts): string | undefined {
  return JOINT_NAMES.filter((_, i) => lacksMajority(at(counts, i))).join(' or ') || undefined;
}

/** Says for each side that uses C-old,new which majority it lacks, as in `n1 n2 have no majority of C-new.` */
export function listShortages(nodes: readonly UsableNode[], links: ClusterView['links']): readonly string[] {
  const sides = listSides(nodes, links).filter(({ quorums }) => quorums.length > 1);
  const sentences = sides.flatMap(({ quorums, ids }) => {
    const names = nameLackingConfigs(countVoters(quorums, ids));
    return names === undefined
      ? []
      : `${formatNodeIds(ids)} ${ids.length > 1 ? 'have' : 'has'} no majority of ${names}.`;
  });
  return [...new Set(sentences)].toSorted();
}

/** Names the voters of C-old and C-new, and then the shortages, or else the rule. It is undefined at other times. */
export function describeJointConsensus(
  counts: VoterCounts,
  shortages: readonly string[],
): { readonly text: string; readonly tone: 'warning' | 'plain' } | undefined {
  if (counts.length === 1) return undefined;
  const members = JOINT_NAMES.map((name, i) => `${name} is ${formatNodeIds(at(counts, i).voters)}`);
  const details = shortages.length > 0 ? shortages.join(' ') : 'Elections and commits need a majority of each.';
  return {
    text: `Joint consensus: ${members.join(', ')}. ${details}`,
    tone: shortages.length > 0 ? 'warning' : 'plain',
  };
}
