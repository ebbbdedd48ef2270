// Your Raft node. Keep Figure 2 of the paper beside you: https://raft.github.io/raft.pdf
// "oxide-kv lab raft.go" checks this file whenever you save it, in four stages:
// 1 election, 2 replication, 3 commit and apply, 4 crash and restart.
//
// The conventions of the lab:
//   - The lab calls NewRaft for each node of a cluster of 3 to 5. Keep all state in Raft: apart
//     from Messages and values of errors.New, there are no package variables.
//   - After every call, the lab reads role, currentTerm, votedFor, log, commitIndex and matchIndex.
//     Keep their names and meanings. Add any other fields, methods, messages and timers.
//   - log[0] is a placeholder, so that the first entry is log[1], as in the paper. To count from 0
//     instead, start with an empty log and a commitIndex of -1.
//   - Every call returns at once. There are no goroutines and no clock, so you need no locks, and
//     no loop can wait: a reply is a message of its own, in a later call of OnMessage.
//   - A node sends only to io.Peers(), never to itself.
//   - Messages and saved state are copied as JSON, so their fields begin with a capital letter.
//   - A message may be lost, late, reordered or repeated. Without faults, it arrives after 5 ms.
//     Election timeouts of 150 to 300 ms and a heartbeat every 50 ms work well. Without faults, a
//     majority must elect a stable leader, and all running nodes must get and apply its commands,
//     old and new.
//   - Two commands may have the same text. Anything may happen before a timer fires.
//   - In stage 4, a node may crash at any time, even right after io.Send or io.Persist. It loses
//     its fields and timers, and its state machine is empty again. Only what it last persisted
//     survives.
//   - The output of fmt.Println and log.Printf appears in the report, at the step that printed it.
//   - You may import the standard library. Before Go 1.21, the lab provides min and max.
//   - To use several files, put a go.mod beside them.

package raft

// IO is the node's only interface to the network, timers, storage and its state machine.
type IO interface {
	// ID returns the id of this node. Ids begin at 1.
	ID() int
	// Peers returns the ids of the other nodes.
	Peers() []int
	// Send sends a value of one of the types in Messages.
	Send(to int, message any)
	// SetTimer calls OnTimer(name) once, after a number of milliseconds, not a time.Duration. It
	// replaces a running timer of the same name.
	SetTimer(name string, delayMs float64)
	ClearTimer(name string)
	// Random returns a number from 0 up to, but not including, 1.
	Random() float64
	// Persist writes to stable storage at once, and replaces all that was written before.
	Persist(state Saved)
	// Apply applies a committed command. Call it once per command, in log order. "" is ignored.
	Apply(command string)
}

// Entry is an entry of the log. An empty command is a no-op, which you may use but do not need.
type Entry struct {
	Term    int
	Command string
}

// Saved is the "Persistent state on all servers".
type Saved struct {
	CurrentTerm int
	VotedFor    int
	Log         []Entry
}

// Messages lists the types that the node sends. Figure 2's candidateId and leaderId are the
// "from" of OnMessage.
var Messages = []any{RequestVote{}, RequestVoteReply{}, AppendEntries{}, AppendEntriesReply{}}

type RequestVote struct {
	Term         int
	LastLogIndex int
	LastLogTerm  int
}

type RequestVoteReply struct {
	Term        int
	VoteGranted bool
}

type AppendEntries struct {
	Term         int
	PrevLogIndex int
	PrevLogTerm  int
	Entries      []Entry
	LeaderCommit int
}

type AppendEntriesReply struct {
	Term    int
	Success bool
	// On success, the last index that the request proved to match the leader's log. Figure 2 has no
	// such field, because it assumes that the leader knows which request a reply belongs to.
	MatchIndex int
}

type Raft struct {
	io   IO
	role string // "follower", "candidate" or "leader", or your own type whose String returns these

	// Persistent state on all servers
	currentTerm int
	votedFor    int // 0 if the node has not voted
	log         []Entry

	// Volatile state on all servers
	commitIndex int
	lastApplied int

	// Volatile state on leaders, by the id of the peer
	nextIndex  map[int]int
	matchIndex map[int]int
}

// NewRaft runs at the first start, where saved is nil, and again after every crash.
func NewRaft(io IO, saved *Saved) *Raft {
	r := &Raft{
		io:         io,
		role:       "follower",
		log:        []Entry{{}},
		nextIndex:  map[int]int{},
		matchIndex: map[int]int{},
	}
	// Stage 1: start the election timer.
	// Stage 4: restore the persistent state from saved (see "State" in Figure 2).
	return r
}

func (r *Raft) OnTimer(name string) {
	// Stage 1: "Rules for Servers": Followers, Candidates, and the first rule of Leaders.
}

// OnMessage gets a copy of what was sent: switch m := message.(type) { case RequestVote: … }
func (r *Raft) OnMessage(from int, message any) {
	// Stage 1: "All Servers", "RequestVote RPC", "Candidates", and heartbeats.
	// Stage 2: "AppendEntries RPC", and the third rule of Leaders.
	// Stage 3: leaderCommit, the last rule of Leaders, and the first rule of All Servers.
}

// OnCommand handles a client's command. The lab calls it only on a node whose role is "leader".
func (r *Raft) OnCommand(command string) {
	// Stage 2: the second rule of Leaders.
}
