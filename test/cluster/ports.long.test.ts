/** Tests the reservation of client ports for clusters that start at the same time. */

import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { ClientPorts } from '../../src/cluster/ports.ts';
import { blockPorts } from '../support/blocked-ports.ts';
import { findFreePorts } from '../support/ports.ts';

async function reserve(...request: Parameters<typeof ClientPorts.reserve>): Promise<ClientPorts> {
  const ports = await ClientPorts.reserve(...request);
  onTestFinished(() => ports.close());
  return ports;
}

test('ClientPorts.reserve() gives each of several concurrent clusters its own block of ports', async () => {
  const basePort = await findFreePorts(12);
  const reservations = await Promise.all([1, 2, 3, 4].map(() => reserve({ basePort }, 3)));
  const blocks = reservations.map((ports) => [1, 2, 3].map((id) => (ports.get(id)?.port ?? 0) - basePort));
  expect(blocks.toSorted(([a = 0], [b = 0]) => a - b)).toEqual([
    [0, 1, 2],
    [3, 4, 5],
    [6, 7, 8],
    [9, 10, 11],
  ]);
  // Only the cluster that got the requested ports has no notice about using other ports.
  expect(reservations.filter((ports) => ports.describeMove([1]) === '')).toHaveLength(1);
});

test('ClientPorts.reserve() without a base port reserves distinct free ports', async () => {
  const reservations = await Promise.all([1, 2, 3].map(() => reserve(true, 3)));
  const ports = reservations.flatMap((each) => [1, 2, 3].map((id) => each.get(id)?.port));
  expect(new Set(ports).size).toBe(9);
});

test('a port stays reserved until release() frees it for the server of its node', async () => {
  const ports = await reserve({ connectionsPerAddress: 200 }, 1);
  expect(ports.get(1)).toMatchObject({ connectionsPerAddress: 200 });
  const address = ports.get(1) ?? { host: '', port: 0 };
  await expect(ClientPorts.reserve({ basePort: address.port, strict: true }, 1)).rejects.toThrow(/is taken/);
  ports.release(1);
  const connectError = new Promise((resolve) => connect(address).on('error', resolve));
  expect(await connectError).toMatchObject({ code: 'ECONNREFUSED' });
});

test('ClientPorts.add() gives a new node the port that matches its id, or a free port if that one is taken', async () => {
  const basePort = await findFreePorts(3);
  const ports = await reserve({ basePort }, 1);
  const otherPorts = await reserve({ basePort: basePort + 2 }, 1);
  expect(await ports.add(2)).toBeUndefined();
  expect(ports.get(2)?.port).toBe(basePort + 1);
  expect(await ports.add(3)).toMatch(/the port is taken; the new node serves clients on another port/);
  expect(ports.get(3)?.port).not.toBe(otherPorts.get(1)?.port);
});

test.each(['127.0.0.1', '0.0.0.0', 'localhost'])(
  'a reserved port on %s refuses connections until a server listens, and a port that is reserved or in use cannot be reserved',
  async (host) => {
    const probe = await reserve({ host }, 1);
    const port = probe.get(1)?.port ?? 0;
    probe.close();
    const ports = await reserve({ host, basePort: port, strict: true }, 1);
    await expect(once(connect(port, host), 'connect')).rejects.toMatchObject({ code: 'ECONNREFUSED' });
    await expect(reserve({ host, basePort: port, strict: true }, 1)).rejects.toThrow(/is taken/);
    ports.release(1);
    const server = createServer().listen(port, host);
    onTestFinished(() => void server.close());
    await once(server, 'listening');
    await expect(reserve({ host, basePort: port, strict: true }, 1)).rejects.toThrow(/is taken/);
  },
);

test.each(['EACCES', 'EADDRNOTAVAIL', 'EPERM'])(
  'a port that fails with %s is skipped, unless strict is set',
  async (code) => {
    const basePort = await findFreePorts(4);
    blockPorts(basePort + 1, basePort + 1, code);
    expect((await reserve({ basePort }, 2)).get(1)?.port).toBe(basePort + 2);
    await expect(reserve({ basePort: basePort + 1, strict: true }, 1)).rejects.toThrow(
      `Cannot listen on 127.0.0.1:${basePort + 1}: `,
    );
  },
);

test('the system chooses the ports if all ranges are blocked', async () => {
  blockPorts(2000, 2999, 'EACCES');
  const ports = await reserve({ basePort: 2000 }, 3);
  expect(ports.describeMove([1])).toMatch(/using any free ports\. Connect with -e 127\.0\.0\.1:[1-9]/);
  expect(ports.get(3)?.port).toBeGreaterThan(2999);
});

test('a privileged port and an address of another machine are reported, because the next port would not help', async () => {
  blockPorts(1, 1023, 'EACCES');
  await expect(reserve({ basePort: 1023 }, 1)).rejects.toThrow(/:1023: permission denied/);
  await expect(reserve({ host: '192.0.2.1', basePort: 2000 }, 1)).rejects.toThrow(/:2000: this machine does not have/);
});
