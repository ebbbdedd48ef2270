/** Who objects to the solution of each level once no rule is broken: what people read after they have won. */

/** By the name of the level. */
export const OBJECTIONS: ReadonlyMap<string, RegExp> = new Map([
  ['half-is-plenty', /^n3 n4 cannot elect anybody: 2 votes, 3 needed$/],
  ['two-out-of-five-aint-bad', /^write color blue via n3: unknown: /],
  ['ask-a-friend', /^n3 leader ⇒ follower in term 1: no answer from a majority/],
  ['the-empty-head', /^n2 \w+ n3 its pre-vote .*: 3@1 < 4@1$/],
  ['the-longer-log', /^n3 \w+ n1 its pre-vote .*: 6@1 < 5@2$/],
  ['the-echo', /^delete color: ok, deleted$/],
  ['lights-out', /^n2 starts with term 1, log 1–3, commit 2$/],
  ['new-disk-old-name', /^n3 \w+ n2: n2 is on a new data directory/],
  ['first-day-in-office', /^read color: no answer$/],
  ['yesterdays-yes', /^read color via n1: no answer$/],
  ['one-vote-counted-twice', /^n3 candidate ⇒ .*: no majority in term 1/],
  ['amnesia', /^n2 \w+ n3 its vote for term 1: already voted for n1$/],
  ['the-late-letter', /^This does not happen now: n2 drops its log after 3/],
  ['figure-8', /^This does not happen now: n1 commits up to 4: stored by 3 of 5$/],
]);
