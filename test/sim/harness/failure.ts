/** Helpers that capture the errors and warnings of simulations. */
import { type SimulateOptions, type Simulation, simulate } from '../../../src/simulate.ts';

/** Runs a simulation that must fail, and returns its error. */
export async function captureFailure(
  options: SimulateOptions,
  body: (simulation: Simulation) => unknown,
): Promise<Error> {
  try {
    await simulate(options, body);
  } catch (error) {
    if (error instanceof Error) return error;
    throw error;
  }
  throw new Error('Expected the simulation to fail');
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
