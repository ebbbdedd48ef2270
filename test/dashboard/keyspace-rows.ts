/** Reads the visible window of the keyspace panel, and formats its rows for comparison. */
import { KeyspaceWindowReader, type KeyspaceView, type KeyspaceWindow } from '../../src/dashboard/state/keyspace.ts';
import type { InteractiveCluster } from '../../src/sim/virtual/api.ts';

const FIRST_WINDOW: KeyspaceWindow = { filter: '', offset: 0, count: 10 };

/**
 * Formats each row like `x=2 = = 1`: the key and its newest value, followed by one item for each of the three replicas.
 * The item is `=` if the replica has the same value, `?` if its value is unknown, and otherwise the replica's value.
 * `-` stands for a missing key.
 */
export function formatRows({ rows }: KeyspaceView): readonly string[] {
  return rows.map(({ key, value, differences, unknownNodeIds }) => {
    const replicas = [1, 2, 3].map((id) => {
      const difference = differences.find(({ node }) => node === id);
      return difference === undefined ? (unknownNodeIds.includes(id) ? '?' : '=') : (difference.value ?? '-');
    });
    return [`${key}=${value ?? '-'}`, ...replicas].join(' ');
  });
}

export async function readView(
  cluster: InteractiveCluster,
  window: Partial<KeyspaceWindow> = {},
  reader = new KeyspaceWindowReader(cluster),
): Promise<KeyspaceView> {
  await reader.update({ ...FIRST_WINDOW, ...window });
  return reader.current;
}

export async function readRows(cluster: InteractiveCluster, reader?: KeyspaceWindowReader): Promise<readonly string[]> {
  return formatRows(await readView(cluster, {}, reader));
}
