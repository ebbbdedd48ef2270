/** The types of the skeleton, which the solutions share. */
export interface Io {
  id: number;
  peers: number[]; // the other nodes
  send(to: number, message: { type: string; [field: string]: unknown }): void;
  setTimer(name: string, ms: number): void; // fires once; replaces the timer of this name
  clearTimer(name: string): void;
  random(): number; // 0 ≤ x < 1
  persist(state: unknown): void; // the constructor gets the last one back after a crash
  apply(command: string | null): void; // null, a no-op, is ignored
  restore(data: string): void; // stage 5
  answer(id: number): void; // stage 6
}
export type Entry = { term: number; command: string | null };
export type Message =
  | { type: 'RequestVote'; term: number; lastLogIndex: number; lastLogTerm: number }
  | { type: 'RequestVoteReply'; term: number; voteGranted: boolean }
  | {
      type: 'AppendEntries';
      term: number;
      prevLogIndex: number;
      prevLogTerm: number;
      entries: Entry[];
      leaderCommit: number;
    }
  | { type: 'InstallSnapshot'; term: number; lastIndex: number; lastTerm: number; data: string }
  // matchIndex is not in Figure 2, where a caller knows its request. Here the reply must say how far the logs now agree.
  | { type: 'AppendEntriesReply'; term: number; success: boolean; matchIndex: number };
