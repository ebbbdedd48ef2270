/** Hands events to the student's code, and reports only what each step has changed. */

import { Random } from '../../lib/random.ts';
import { ChildProgram } from '../adapters/child-program.ts';
import type { Build } from '../adapters/compile.ts';
import { loadProgram } from '../load/load-program.ts';
import type { CodeError, Effect, Entry, NodeEvent, NodeState, Stage, StudentProgram } from '../protocol.ts';
import { countCommonEntries } from '../search/safety.ts';
import { INITIAL_STATE } from '../search/simulation.ts';
import { readFields } from './field-reader.ts';

export interface StepReport {
  /** The fields that the lab checks. */
  readonly fields: Omit<NodeState, 'log'>;
  /** The log consists of the first `keptCount` entries of the log that was last reported, and `newEntries`. */
  readonly keptCount: number;
  readonly newEntries: readonly Entry[];
  /** The effect `persist` comes without its text. */
  readonly effects: readonly Effect[];
  /** All fields as field-reader.ts reads them, and the state on the disk. Each is undefined if it is as before. */
  readonly fieldsJson: string | undefined;
  readonly savedJson: string | undefined;
  /** If the step has ended with an error, the fields that the lab checks are those before it. */
  readonly error: CodeError | undefined;
}

interface Reported extends Partial<Pick<StepReport, 'fieldsJson' | 'savedJson'>> {
  readonly state: NodeState;
}

export class NodeRunner {
  /** This is known after the first start. */
  optionalStages: readonly Stage[] = [];
  readonly #program: StudentProgram;
  readonly #random: Random;
  readonly #studentNodes = new Map<number, object>();
  readonly #reported = new Map<number, Reported>();
  #adapterFieldsJson: string | undefined;

  /** @param build the compiled node, if it needs an adapter */
  constructor(
    path: string,
    build: Build | undefined,
    options: NonNullable<Parameters<typeof loadProgram>[1]>,
    seed = '',
  ) {
    this.#random = new Random(seed);
    this.#program =
      build === undefined
        ? loadProgram(path, { ...options, onConstruct: (id, node) => this.#studentNodes.set(id, node) })
        : new ChildProgram(build, { ...options, onAllFields: (json) => (this.#adapterFieldsJson = json) });
  }

  run(id: number, event: NodeEvent): StepReport {
    if (event.kind === 'start') {
      this.#reported.delete(id);
      this.#studentNodes.delete(id);
    }
    this.#adapterFieldsJson = undefined;
    const result = this.#program.handle(id, event, this.#random.fraction());
    if (result.kind === 'ok') this.optionalStages = result.optionalStages ?? [];

    const last = this.#reported.get(id) ?? { state: INITIAL_STATE };
    const state = result.kind === 'ok' ? result.state : last.state;
    const studentNode = this.#studentNodes.get(id);
    const fieldsJson = studentNode === undefined ? this.#adapterFieldsJson : JSON.stringify(readFields(studentNode));
    const oldSavedJson = event.kind === 'start' ? event.savedState : last.savedJson;
    const savedJson = result.effects.findLast((effect) => effect.kind === 'persist')?.json ?? oldSavedJson;
    this.#reported.set(id, { state, fieldsJson, savedJson });

    // `matchIndex` is not checked, because only an experiment can tell what its numbers mean (see match-index.ts).
    const { log, matchIndex: _, ...fields } = state;
    const keptCount = countCommonEntries(last.state.log, log);
    return {
      fields,
      keptCount,
      newEntries: log.slice(keptCount),
      effects: result.effects.map((effect) => (effect.kind === 'persist' ? { ...effect, json: '' } : effect)),
      fieldsJson: fieldsJson === last.fieldsJson ? undefined : fieldsJson,
      savedJson: savedJson === last.savedJson ? undefined : savedJson,
      error: result.kind === 'error' ? result.error : undefined,
    };
  }
}
