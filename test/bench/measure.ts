/** Keeps a number of writes in flight for a while, and records their latencies. Every system is measured with this code. */

export interface Measurement {
  readonly writesPerSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly count: number;
  /** The CPU time per write of the client and all nodes. It is undefined if the time of the nodes cannot be read. */
  readonly cpuMicrosPerWrite: number | undefined;
}

const KEY_COUNT = 10_000;
export const KEY_BYTES = 16;
export const VALUE_BYTES = 100;

/** Writes one key, and resolves when the write is durable on a majority. */
export type WriteFunction = (key: Uint8Array, value: Uint8Array) => Promise<unknown>;

export interface MeasuredSystem {
  readonly write: WriteFunction;
  /**
   * Returns the CPU time that the nodes have used so far, or undefined if it cannot be read. Omitted if the nodes run in this
   * process, whose CPU time is always counted.
   */
  readonly readExternalCpuMicros?: () => number | undefined;
}

/** Runs a closed loop, in which each of the `inFlight` writers sends its next write when the previous one has a response. */
export async function measure(
  { write, readExternalCpuMicros = () => 0 }: MeasuredSystem,
  options: { readonly inFlight: number; readonly seconds: number },
): Promise<Measurement> {
  const value = new Uint8Array(VALUE_BYTES).fill(118);
  const keys = Array.from({ length: KEY_COUNT }, (_, i) => new TextEncoder().encode(`key-${i}`.padEnd(KEY_BYTES, '.')));
  const latenciesMs: number[] = [];
  const readCpuMicros = (): number | undefined => {
    const { user, system } = process.cpuUsage();
    const externalMicros = readExternalCpuMicros();
    return externalMicros === undefined ? undefined : user + system + externalMicros;
  };
  const startCpuMicros = readCpuMicros();
  const startedMs = performance.now();
  const endMs = startedMs + options.seconds * 1000;
  let nextIndex = 0;
  const runWriter = async (): Promise<void> => {
    while (performance.now() < endMs) {
      const key = keys[nextIndex++ % KEY_COUNT] ?? value;
      const sentMs = performance.now();
      await write(key, value);
      latenciesMs.push(performance.now() - sentMs);
    }
  };
  await Promise.all(Array.from({ length: options.inFlight }, runWriter));
  const seconds = (performance.now() - startedMs) / 1000;
  const endCpuMicros = readCpuMicros();
  const sorted = Float64Array.from(latenciesMs).toSorted();
  return {
    writesPerSecond: latenciesMs.length / seconds,
    p50Ms: sorted[Math.floor(sorted.length * 0.5)] ?? 0,
    p99Ms: sorted[Math.floor(sorted.length * 0.99)] ?? 0,
    count: latenciesMs.length,
    cpuMicrosPerWrite:
      startCpuMicros === undefined || endCpuMicros === undefined
        ? undefined
        : (endCpuMicros - startCpuMicros) / latenciesMs.length,
  };
}
