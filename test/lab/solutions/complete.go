// All six stages. It does the same as snapshots.ts with the edits READS, and as complete.py,
// but it broadcasts in the order of a map.
package main

type IO interface {
	ID() int
	Peers() []int
	Send(to int, message any)
	SetTimer(name string, delayMs float64)
	ClearTimer(name string)
	Random() float64
	Persist(state Saved)
	Apply(command string)
	Restore(data string)
	Answer(id int)
}

type Entry struct {
	Term    int
	Command string
}

type Saved struct {
	CurrentTerm, VotedFor, SnapshotIndex int
	Log                                  []Entry
	SnapshotData                         string
}

var Messages = []any{RequestVote{}, RequestVoteReply{}, AppendEntries{}, AppendEntriesReply{}, InstallSnapshot{}}

type RequestVote struct{ Term, LastLogIndex, LastLogTerm int }

type RequestVoteReply struct {
	Term        int
	VoteGranted bool
}

type AppendEntries struct {
	Term, PrevLogIndex, PrevLogTerm int
	Entries                         []Entry
	LeaderCommit, Round             int
}

type AppendEntriesReply struct {
	Term              int
	Success           bool
	MatchIndex, Round int
}

type InstallSnapshot struct {
	Term, LastIndex, LastTerm int
	Data                      string
}

type read struct{ id, round int }

type Raft struct {
	io                                   IO
	role, snapshotData                   string
	currentTerm, votedFor, snapshotIndex int
	commitIndex, lastApplied             int
	round, echo                          int
	log                                  []Entry
	nextIndex, matchIndex, rounds        map[int]int
	votes                                map[int]bool
	reads                                []read
}

func NewRaft(io IO, saved *Saved) *Raft {
	r := &Raft{io: io, role: "follower", log: []Entry{{}}}
	if saved != nil {
		r.currentTerm, r.votedFor, r.log = saved.CurrentTerm, saved.VotedFor, saved.Log
		r.snapshotIndex, r.snapshotData = saved.SnapshotIndex, saved.SnapshotData
	}
	if r.snapshotIndex > 0 {
		io.Restore(r.snapshotData)
	}
	r.commitIndex, r.lastApplied = r.snapshotIndex, r.snapshotIndex
	r.resetTimer()
	return r
}

func (r *Raft) lastIndex() int            { return r.snapshotIndex + len(r.log) - 1 }
func (r *Raft) isMajority(count int) bool { return 2*count > len(r.io.Peers())+1 }
func (r *Raft) resetTimer()               { r.io.SetTimer("election", 150+150*r.io.Random()) }

func (r *Raft) save() {
	r.io.Persist(Saved{r.currentTerm, r.votedFor, r.snapshotIndex, r.log, r.snapshotData})
}

func (r *Raft) termAt(index int) int {
	if index > r.lastIndex() {
		return -1
	}
	return r.log[index-r.snapshotIndex].Term
}

func (r *Raft) isReached(values map[int]int, least int) bool {
	count := 1
	for _, value := range values {
		if value >= least {
			count++
		}
	}
	return r.isMajority(count)
}

func (r *Raft) reply(to int, success bool, matchIndex int) {
	r.io.Send(to, AppendEntriesReply{r.currentTerm, success, matchIndex, r.echo})
}

func (r *Raft) OnTimer(name string) {
	if name == "heartbeat" {
		r.broadcast()
		return
	}
	r.role = "candidate"
	r.currentTerm++
	r.votedFor = r.io.ID()
	r.votes = map[int]bool{r.io.ID(): true}
	r.save()
	r.resetTimer()
	for _, peer := range r.io.Peers() {
		r.io.Send(peer, RequestVote{r.currentTerm, r.lastIndex(), r.termAt(r.lastIndex())})
	}
}

func (r *Raft) OnCommand(command string) {
	r.log = append(r.log, Entry{r.currentTerm, command})
	r.save()
	r.broadcast()
}

func (r *Raft) OnSnapshot(index int, data string) {
	if index > r.snapshotIndex {
		r.log = r.log[index-r.snapshotIndex:]
		r.snapshotIndex, r.snapshotData = index, data
		r.save()
	}
}

func (r *Raft) OnRead(id int) {
	r.round++
	r.reads = append(r.reads, read{id, r.round})
	r.broadcast()
}

func (r *Raft) OnMessage(from int, message any) {
	switch m := message.(type) {
	case RequestVote:
		r.observe(m.Term, 0)
		r.onRequestVote(from, m)
	case RequestVoteReply:
		r.observe(m.Term, 0)
		r.onVote(from, m)
	case AppendEntries:
		r.observe(m.Term, m.Round)
		r.onAppendEntries(from, m)
	case AppendEntriesReply:
		r.observe(m.Term, m.Round)
		r.onAppendReply(from, m)
	case InstallSnapshot:
		r.observe(m.Term, 0)
		r.onInstallSnapshot(from, m)
	}
	for r.lastApplied < r.commitIndex {
		r.lastApplied++
		r.io.Apply(r.log[r.lastApplied-r.snapshotIndex].Command)
	}
	canRead := r.role == "leader" && r.termAt(r.commitIndex) == r.currentTerm
	for canRead && len(r.reads) > 0 && r.isReached(r.rounds, r.reads[0].round) {
		r.io.Answer(r.reads[0].id)
		r.reads = r.reads[1:]
	}
}

func (r *Raft) observe(term, round int) {
	r.echo = 0
	if term >= r.currentTerm {
		r.echo = round
	}
	if term <= r.currentTerm {
		return
	}
	if r.role == "leader" {
		r.resetTimer()
	}
	r.role, r.currentTerm, r.votedFor = "follower", term, 0
	r.save()
}

func (r *Raft) onRequestVote(from int, m RequestVote) {
	lastTerm := r.termAt(r.lastIndex())
	isUpToDate := m.LastLogTerm > lastTerm || (m.LastLogTerm == lastTerm && m.LastLogIndex >= r.lastIndex())
	isFree := r.votedFor == 0 || r.votedFor == from
	granted := m.Term == r.currentTerm && isFree && isUpToDate
	if granted {
		r.votedFor = from
		r.save() // the vote
		r.resetTimer()
	}
	r.io.Send(from, RequestVoteReply{r.currentTerm, granted})
}

func (r *Raft) onVote(from int, m RequestVoteReply) {
	if r.role != "candidate" || m.Term != r.currentTerm || !m.VoteGranted {
		return
	}
	r.votes[from] = true
	if !r.isMajority(len(r.votes)) {
		return
	}
	r.role = "leader"
	r.io.ClearTimer("election")
	r.nextIndex, r.matchIndex, r.rounds, r.reads = map[int]int{}, map[int]int{}, map[int]int{}, nil
	for _, peer := range r.io.Peers() {
		r.nextIndex[peer], r.matchIndex[peer] = r.lastIndex()+1, 0
	}
	r.OnCommand("")
}

func (r *Raft) broadcast() {
	if r.role != "leader" {
		return
	}
	for peer := range r.nextIndex {
		r.replicate(peer)
	}
	r.io.SetTimer("heartbeat", 50)
}

func (r *Raft) replicate(peer int) {
	prev := r.nextIndex[peer] - 1
	if prev < r.snapshotIndex {
		r.io.Send(peer, InstallSnapshot{r.currentTerm, r.snapshotIndex, r.log[0].Term, r.snapshotData})
		return
	}
	entries := r.log[prev+1-r.snapshotIndex:]
	r.io.Send(peer, AppendEntries{r.currentTerm, prev, r.termAt(prev), entries, r.commitIndex, r.round})
}

func (r *Raft) follow(from, term int) bool {
	if term < r.currentTerm {
		r.reply(from, false, 0)
		return false
	}
	r.role = "follower"
	r.resetTimer()
	return true
}

func (r *Raft) onAppendEntries(from int, m AppendEntries) {
	if !r.follow(from, m.Term) {
		return
	}
	index := m.PrevLogIndex
	if index >= r.snapshotIndex && r.termAt(index) != m.PrevLogTerm {
		r.reply(from, false, 0)
		return
	}
	for _, entry := range m.Entries {
		index++
		if index > r.snapshotIndex && r.termAt(index) != entry.Term {
			r.log = append(r.log[:index-r.snapshotIndex], entry)
		}
	}
	if len(m.Entries) > 0 {
		r.save()
	}
	r.commitIndex = max(r.commitIndex, min(m.LeaderCommit, index))
	r.reply(from, true, index)
}

func (r *Raft) onInstallSnapshot(from int, m InstallSnapshot) {
	if !r.follow(from, m.Term) {
		return
	}
	if m.LastIndex > r.commitIndex {
		if isKnown := r.termAt(m.LastIndex) == m.LastTerm; isKnown {
			r.log = r.log[m.LastIndex-r.snapshotIndex:]
		} else {
			r.log = []Entry{{Term: m.LastTerm}}
		}
		r.snapshotIndex, r.snapshotData = m.LastIndex, m.Data
		r.save()
		r.io.Restore(m.Data)
		r.commitIndex, r.lastApplied = m.LastIndex, m.LastIndex
	}
	r.reply(from, true, m.LastIndex)
}

func (r *Raft) onAppendReply(from int, m AppendEntriesReply) {
	if r.role != "leader" || m.Term != r.currentTerm {
		return
	}
	r.rounds[from] = max(r.rounds[from], m.Round)
	if !m.Success {
		r.nextIndex[from] = max(1, r.nextIndex[from]-1)
		r.replicate(from)
		return
	}
	r.matchIndex[from] = max(r.matchIndex[from], m.MatchIndex)
	r.nextIndex[from] = r.matchIndex[from] + 1
	for n := r.commitIndex + 1; n <= r.lastIndex(); n++ {
		if r.isReached(r.matchIndex, n) && r.termAt(n) == r.currentTerm {
			r.commitIndex = n
		}
	}
}
