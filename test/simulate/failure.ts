/** Helpers that capture the errors and warnings of simulations. */
import { vi } from 'vitest';
import { defined } from '../../src/lib/assert.ts';
import { searchSeeds } from '../../src/simulate/simulate.ts';
import { type SimulateOptions, type Simulation, type SimulationReport, simulate } from '../../src/simulate.ts';

/** Runs a simulation that must fail, and returns its error. */
export function captureFailure(options: SimulateOptions, body: (simulation: Simulation) => unknown): Promise<Error> {
  return captureError(simulate(options, body));
}

/** Waits for a simulation that must fail, and returns its error. */
export async function captureError(simulation: Promise<SimulationReport>): Promise<Error> {
  try {
    await simulation;
  } catch (error) {
    if (error instanceof Error) return error;
    throw error;
  }
  throw new Error('Expected the simulation to fail');
}

/**
 * Runs a search whose time is up only when the body calls `endTime()`. The search therefore gets equally far on every
 * machine.
 */
export async function simulateWithManualTimeout(
  options: SimulateOptions,
  body: (simulation: Simulation, endTime: () => void) => unknown,
): Promise<SimulationReport> {
  const realSetTimeout = setTimeout;
  let onTimeout: (() => void) | undefined;
  // The first timer that `simulate()` sets is its time limit.
  const spy = vi.spyOn(globalThis, 'setTimeout').mockImplementationOnce((callback) => {
    onTimeout = callback;
    return realSetTimeout(() => undefined, 0);
  });
  try {
    return await simulate(options, (simulation) => body(simulation, defined(onTimeout, 'The timer of the search')));
  } finally {
    spy.mockRestore();
  }
}

/** Runs a search that tries only the planned faults. */
export function simulatePlannedFaults(
  options: SimulateOptions,
  body: (simulation: Simulation) => unknown,
): Promise<SimulationReport> {
  return searchSeeds({ ...options, timeoutMs: 600_000 }, body, 0);
}

/** Returns the warnings that Node.js emits during `run`. */
export async function captureWarnings(run: () => Promise<unknown>): Promise<string> {
  const warnings: string[] = [];
  const onWarning = (warning: Error): void => void warnings.push(warning.message);
  process.on('warning', onWarning);
  await run();
  await new Promise((resolve) => setImmediate(resolve));
  process.off('warning', onWarning);
  return warnings.join('\n');
}
