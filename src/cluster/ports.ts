/** Reserves the client ports of a cluster, which are either consecutive or chosen by the system. */
import { OxideError } from '../lib/errors.ts';
import { omitUndefined } from '../lib/options.ts';
import { ListenError, tryParseAddress, formatAddress } from '../net/address.ts';
import { type Reservation, reservePort } from '../net/listen.ts';
import type { ClientPortOptions } from './api.ts';
import type { ClientPort } from './control.ts';

const HOST = '127.0.0.1';
const PORT_MAX = 65_535;
const BLOCKS_TRIED_MAX = 100;

/** How long a node's thread waits for its port, because the supervisor may release the reservation late. */
const HANDOVER_MS_MAX = 10_000;

/** The options with the defaults of this file applied. The server supplies the remaining defaults. */
type ResolvedOptions = ClientPortOptions &
  Required<Omit<ClientPortOptions, 'connectionsPerAddress' | 'tls' | 'probes'>>;

/** The client ports of one cluster. Each is reserved until its server starts, so that no other cluster takes it. */
export class ClientPorts {
  /** Explains why the ports differ from those requested. It is empty if they do not. */
  readonly note: string;
  readonly #options: ResolvedOptions;
  readonly #ports: Map<number, ClientPort> = new Map();
  readonly #reservations: Map<number, Reservation> = new Map();

  private constructor(options: ResolvedOptions, note: string) {
    this.#options = options;
    this.note = note;
  }

  /** Reserves a port for each id up to `nodeCount`. Throws `unavailable` if it cannot or, with `strict`, if one is taken. */
  static async reserve(clientPorts: true | ClientPortOptions, nodeCount: number): Promise<ClientPorts> {
    const options = clientPorts === true ? {} : clientPorts;
    const { basePort = 0, host = HOST, strict = false, forward = true } = options;
    for (let block = 0; block < BLOCKS_TRIED_MAX; block++) {
      const first = basePort + block * nodeCount;
      const last = first + nodeCount - 1;
      if (last > PORT_MAX) break;
      const note = block === 0 ? '' : `port ${basePort} or one after it is taken: using ${first}–${last}`;
      const ports = new ClientPorts({ ...options, basePort: first, host, strict, forward }, note);
      let failure: ListenError | undefined;
      // The ports are reserved in order, so that of two competing clusters the one that gets the first port gets the others too.
      for (let id = 1; id <= nodeCount && failure === undefined; id++)
        failure = await ports.#reservePort(id, ports.#getPreferredPort(id));
      if (failure === undefined) return ports;
      ports.close();
      if (strict || failure.code !== 'EADDRINUSE') throw new OxideError('unavailable', failure.message);
    }
    throw new OxideError('unavailable', `Cannot find ${nodeCount} free ports from ${basePort} on`);
  }

  get(id: number): ClientPort | undefined {
    return this.#ports.get(id);
  }

  /** Reserves the port of an added node. If that port is taken, it reserves any port and returns a note. */
  async add(id: number): Promise<string | undefined> {
    const failure = await this.#reservePort(id, this.#getPreferredPort(id));
    if (failure === undefined) return undefined;
    if (this.#options.strict) throw new OxideError('unavailable', failure.message);
    await this.#reservePort(id, 0);
    return `${failure.message}; its clients connect to another port`;
  }

  /** Frees a port, so that its server can listen on it. */
  release(id: number): void {
    this.#reservations.get(id)?.release();
    this.#reservations.delete(id);
  }

  /** Frees all ports that are still reserved. */
  close(): void {
    for (const id of this.#reservations.keys()) this.release(id);
  }

  #getPreferredPort(id: number): number {
    const { basePort } = this.#options;
    return basePort === 0 ? 0 : basePort + id - 1;
  }

  async #reservePort(id: number, preferredPort: number): Promise<ListenError | undefined> {
    const { host, forward, connectionsPerAddress, tls } = this.#options;
    let reservation: Reservation;
    try {
      reservation = await reservePort({ host, port: preferredPort });
    } catch (error) {
      if (error instanceof ListenError) return error;
      throw error;
    }
    this.#reservations.set(id, reservation);
    const { port } = reservation;
    const client = formatAddress({ host, port });
    const settings = { host, port, forward, patienceMs: HANDOVER_MS_MAX, client };
    const first = tryParseAddress(this.#options.probes ?? '');
    const probes = first && { ...first, port: first.port + id - 1 };
    this.#ports.set(id, { ...settings, ...omitUndefined({ connectionsPerAddress, tls, probes }) });
    return undefined;
  }
}
