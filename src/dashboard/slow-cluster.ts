/** The cluster of `demo --slow`: real threads in real time, with timeouts and link delays that people can follow. */

import type { ClusterOptions } from '../cluster/api.ts';
import { Cluster } from '../cluster/cluster.ts';
import type { EntryPoint } from '../cluster/options.ts';

/**
 * The one-way delay of every link. A pre-vote, a vote and the commit of an entry each take one round trip, which is one
 * second, or four frames of the dashboard.
 */
const DELAY_MS = 500;
/**
 * The election timeout. A leadership transfer takes up to four link delays, and must end within one election timeout. A
 * long timeout also makes the range of randomized timeouts much wider than the link delay, which keeps split votes rare
 * (Raft §5.6).
 */
const ELECTION_MS = 6 * DELAY_MS;

/** Starts a cluster like `Cluster.start()`. The delays already apply to the first election. */
export async function startSlowCluster(options: ClusterOptions, entryPoint: EntryPoint): Promise<Cluster> {
  const cluster = await Cluster.start({ ...options, electionMs: ELECTION_MS, heartbeatMs: DELAY_MS }, entryPoint);
  cluster.baseDelayMs = DELAY_MS;
  return cluster;
}
