export enum State {
  Follower = 'follower',
  Candidate = 'candidate',
  Leader = 'leader',
}
export type Entry = { term: number; command: string | null };
export class Persistent {
  currentTerm = 0;
  votedFor = -1;
  log: Entry[] = [{ term: 0, command: null }];
}
