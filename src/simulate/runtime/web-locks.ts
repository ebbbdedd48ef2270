/**
 * Fakes `navigator.locks`, so that each simulated process has its own locks, as a real process has. Otherwise a lock of
 * a killed process, or of an earlier run, would stay taken forever.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { getValueAtPath, isObject } from '../../lib/validate.ts';
import type { Fake, Fakes, ProcessEnvironment } from './fakes.ts';

const suffixes: WeakMap<ProcessEnvironment, string> = new WeakMap();
let processCount = 0;

/** Returns the text that is appended to the names of a process's locks. */
function getSuffix(env: ProcessEnvironment): string {
  const suffix = suffixes.get(env) ?? ` of simulated process ${++processCount}`;
  suffixes.set(env, suffix);
  return suffix;
}

const request: Fake = (env, args, real) => {
  const name = String(args[0]);
  const callback = args.at(-1);
  if (typeof callback !== 'function') return real(...args);

  const onGranted = (lock: unknown): unknown => callback(lock && { name, mode: getValueAtPath(lock, 'mode') });
  return real(name + getSuffix(env), ...args.slice(1, -1), AsyncLocalStorage.bind(onGranted));
};

const query: Fake = async (env, _, real) => {
  const suffix = getSuffix(env);
  const snapshot = await real();
  const listOwnLocks = (state: string): unknown[] =>
    [getValueAtPath(snapshot, state)].flat().flatMap((lock) => {
      if (!isObject(lock) || !String(lock['name']).endsWith(suffix)) return [];
      return [{ ...lock, name: String(lock['name']).slice(0, -suffix.length) }];
    });
  return { held: listOwnLocks('held'), pending: listOwnLocks('pending') };
};

export const WEB_LOCK_FAKES: Fakes = { request, query };
