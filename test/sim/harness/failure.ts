/** What the tests of simulations share. */
import { type SimulateOptions, type Simulation, simulate } from '../../../src/simulate.ts';

/** The error with which a simulation ends. */
export async function failureOf(
  options: SimulateOptions,
  body: (simulation: Simulation) => unknown,
): Promise<Error> {
  try {
    await simulate(options, body);
  } catch (error) {
    if (error instanceof Error) return error;
    throw error;
  }
  throw new Error('The simulation held');
}

/** What Node.js warns of meanwhile. */
export async function warningsOf(run: () => Promise<unknown>): Promise<string> {
  const warnings: string[] = [];
  const listen = (warning: Error): void => void warnings.push(warning.message);
  process.on('warning', listen);
  await run();
  await new Promise((resolve) => setImmediate(resolve));
  process.off('warning', listen);
  return warnings.join('\n');
}
