/** Records what the user does to a cluster, so that `:reload` can do the same to a cluster of the new code. */

import type { Action } from '../../script/action.ts';

/** A command that has changed the cluster. A hotkey or a step is a command too. */
export interface Move {
  readonly command: string;
  /** The action names its node by its id, even if the command says `leader`. */
  readonly action: Action;
  /** See `Control.advancesMax`. It is Infinity unless Space or a slow machine has cut a step or a run short. */
  readonly advancesMax?: number;
  /** Whether a run has reached its limit. It has failed, but the time has passed. */
  readonly hasFailed?: boolean;
  /** See `Progress.isDisturbed`. */
  readonly isDisturbed?: boolean;
}

export interface Recording {
  readonly moves: readonly Move[];
  /** Where real time first had a say, if anywhere. Nothing can be repeated from there on. */
  readonly end: 'freeRun' | 'disturbedRun' | undefined;
  /** The number of moves from that end on. */
  readonly laterCount: number;
}

export class MoveRecorder {
  /** Commands overlap, so each has its place from the start. It resolves with undefined if it has changed nothing. */
  readonly #moves: Promise<Move | undefined>[] = [];
  #pausedCount: number | undefined;

  add(move: Move | Promise<Move | undefined>): void {
    this.#moves.push(Promise.resolve(move));
  }

  /** Only a pause has virtual time, so no later move can be repeated. */
  noteFreeRun(): void {
    this.#pausedCount ??= this.#moves.length;
  }

  /** Waits for the moves that are under way. */
  async read(): Promise<Recording> {
    const allMoves = await Promise.all(this.#moves);
    const pausedMoves = allMoves.slice(0, this.#pausedCount).filter((move) => move !== undefined);
    const disturbedIndex = pausedMoves.findIndex(({ isDisturbed }) => isDisturbed === true);
    const moves = disturbedIndex === -1 ? pausedMoves : pausedMoves.slice(0, disturbedIndex);
    const laterCount = allMoves.filter((move) => move !== undefined).length - moves.length;
    if (disturbedIndex !== -1) return { moves, end: 'disturbedRun', laterCount };
    return { moves, end: this.#pausedCount === undefined ? undefined : 'freeRun', laterCount };
  }
}
