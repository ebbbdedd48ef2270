/** The view of a cluster in virtual time: it adds the state of time, and the messages in flight. */
import type { ClusterView, LogCell } from '../../cluster/view.ts';

/** Messages of one kind in flight: each node of `from` has sent one to each of `to`. */
export interface MessageGroup {
  readonly from: readonly number[];
  readonly to: readonly number[];
  /** In a few words: `vote?`. */
  readonly what: string;
}

/** A field of a message: its name, its value, and an explanation, or an empty text. */
export type FieldView = readonly [name: string, value: string, meaning: string];

/** One message between two nodes. */
export interface MessageView {
  readonly from: number;
  readonly to: number;
  /** In a few words: `vote?`. */
  readonly what: string;
  /** When it was sent, in the cluster's time; undefined for one that was held back at once. */
  readonly sentMs: number | undefined;
  /** When it arrives; undefined while it is held back. */
  readonly atMs: number | undefined;
  /** The entries that it brings, oldest first; the newest of them if there are many. */
  readonly entries: readonly LogCell[];
  /** A unique name for commands: `next append n1>n2`. */
  readonly selector: string;
  /** Its name in the Raft paper, and its purpose. */
  readonly name: string;
  readonly fields: readonly FieldView[];
}

/** The state of virtual time. */
export interface TimeView {
  readonly isRunning: boolean;
  /** Whether the view shows the past. */
  readonly isPast: boolean;
  /** The present time while the view shows the past. */
  readonly endMs?: number;
  /** The progress of a replay, from 0 to 1; undefined without one. */
  readonly repeated?: number;
  /** The present speed, as a multiple of real time; Infinity: full speed. */
  readonly speed: number;
  /** In order of arrival. */
  readonly messageGroups: readonly MessageGroup[];
  /** The same messages one by one, followed by those that are held back. */
  readonly messages: readonly MessageView[];
  /** Messages that the network lost a moment ago. `atMs`: about when they would have arrived. Commands cannot select them. */
  readonly lost: readonly Omit<MessageView, 'selector'>[];
}

export interface ShownView extends ClusterView {
  /** Undefined in real time. */
  readonly time?: TimeView;
}
