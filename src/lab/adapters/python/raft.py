# Your Raft node. Keep Figure 2 of the paper beside you: https://raft.github.io/raft.pdf
# "oxide-kv lab raft.py" checks this file whenever you save it, in four stages:
#   1 election   2 replication   3 commit and apply   4 crash and restart
#
# The conventions of the lab
# * The lab makes a Raft object for each node of a cluster of 3 to 5. Nodes share no
#   variables, not even those of a class or a module.
# * After every call, it reads role, current_term, voted_for, log, commit_index and
#   match_index. Keep their names and meanings. Add any other attributes, methods,
#   messages and timers.
# * An entry is {"term": ..., "command": ...}. log[0] is a placeholder, so that the
#   first entry is log[1], as in the paper. To count from 0 instead, start with an empty
#   log and a commit_index of -1. An entry may also be a dataclass, and a role an Enum.
# * Every call returns at once. There are no threads, no asyncio and no clock, and no
#   loop can wait: a reply is a message of its own, in a later call of on_message.
# * A node sends only to io.peers, never to itself.
# * Messages and saved state are copied as JSON, so they cannot hold a set or an object.
#   A tuple comes back as a list, and every key of a dict as a string.
# * A message may be lost, late, reordered or repeated. Without faults, it arrives after
#   5 ms. Election timeouts of 150 to 300 ms and a heartbeat every 50 ms work well.
#   Without faults, a majority must elect a stable leader, and all running nodes must
#   get and apply its commands, old and new.
# * Two commands may have the same text. Anything may happen before a timer fires.
# * In stage 4, a node may crash at any time, even right after io.send or io.persist. It
#   loses its attributes and timers, and its state machine is empty again. Only what it
#   last persisted survives.
# * The output of print and logging appears in the report, at the step that printed it.
# * You may use the module random, and import your own files from this folder, but no
#   packages.
#
# The messages of Figure 2 are dicts with a "type" and these keys. The paper's
# candidateId and leaderId are the sender of on_message.
#   RequestVote          term, last_log_index, last_log_term
#   RequestVoteReply     term, vote_granted
#   AppendEntries        term, prev_log_index, prev_log_term, entries, leader_commit
#   AppendEntriesReply   term, success, match_index
# On success, match_index is the last index that the request proved to match. Figure 2
# has no such field, because it assumes that a leader knows the request of each reply.
from typing import Protocol


class Io(Protocol):
    """The node's only interface to the network, timers, storage and state machine."""

    id: int  # The id of this node. Ids begin at 1.
    peers: list[int]  # The ids of the other nodes.

    def send(self, to: int, message: dict) -> None: ...

    def set_timer(self, name: str, delay_ms: float) -> None:
        """Calls on_timer(name) once. It replaces a running timer of the same name."""

    def clear_timer(self, name: str) -> None: ...

    def random(self) -> float:
        """Returns a number from 0 up to, but not including, 1."""

    def persist(self, state: dict) -> None:
        """Writes to stable storage at once, and replaces what was written before."""

    def apply(self, command: str | None) -> None:
        """Applies a committed command: each once, in log order. None is ignored."""


class Raft:
    def __init__(self, io: Io, saved: dict | None):
        """Runs at the first start, where saved is None, and again after every crash."""
        self.io = io
        self.role = "follower"  # or "candidate" or "leader"

        # Persistent state on all servers
        self.current_term = 0
        self.voted_for: int | None = None
        self.log = [{"term": 0, "command": None}]

        # Volatile state on all servers
        self.commit_index = 0
        self.last_applied = 0

        # Volatile state on leaders, by the id of the peer
        self.next_index: dict[int, int] = {}
        self.match_index: dict[int, int] = {}

        # Stage 1: start the election timer.
        # Stage 4: restore the persistent state from saved (see "State" in Figure 2).

    def on_timer(self, name: str) -> None:
        # Stage 1: "Rules for Servers": Followers, Candidates, the first of Leaders.
        pass

    def on_message(self, sender: int, message: dict) -> None:
        # Stage 1: "All Servers", "RequestVote RPC", "Candidates", and heartbeats.
        # Stage 2: "AppendEntries RPC", and the third rule of Leaders.
        # Stage 3: leaderCommit, the last rule of Leaders, and the first of All Servers.
        pass

    def on_command(self, command: str) -> None:
        """Handles a client's command. The lab calls it only on a leader."""
        # Stage 2: the second rule of Leaders.
