/** Runs each state machine scenario in ./scripts on the model engine and on the memory engine. */

import { describe, expect } from 'vitest';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';
import { testScripts } from '../support/golden-scripts.ts';
import { KvScript } from '../support/kv-script.ts';
import { ModelEngine } from '../support/model-engine.ts';
import { runScript } from '../support/script-parsing.ts';

describe('kv scripts', () => {
  testScripts(new URL('scripts', import.meta.url), (source) => {
    const [model, memory] = [new ModelEngine(), new MemoryEngine()].map((engine) => {
      const script = new KvScript(engine);
      return runScript(source, (command) => script.run(command));
    });
    expect(memory).toBe(model);
    return String(model);
  });
});
