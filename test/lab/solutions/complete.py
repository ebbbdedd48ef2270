# All six stages. It does the same as snapshots.ts with the edits READS, and as complete.go.
import random


class Raft:
    def __init__(self, io, saved):
        self.io = io
        self.role = "follower"
        self.current_term = 0
        self.voted_for = None
        self.log = [{"term": 0, "command": None}]
        self.snapshot_index = 0
        self.snapshot_data = ""
        self.next_index = {}
        self.match_index = {}
        self.votes = set()
        self.round = 0
        self.echo = 0
        self.rounds = {}
        self.reads = []
        vars(self).update(saved or {})
        if self.snapshot_index > 0:
            io.restore(self.snapshot_data)
        self.commit_index = self.last_applied = self.snapshot_index
        self.reset_timer()

    def last_index(self):
        return self.snapshot_index + len(self.log) - 1

    def term_at(self, index):
        offset = index - self.snapshot_index
        return self.log[offset]["term"] if offset < len(self.log) else None

    def is_majority(self, count):
        return 2 * count > len(self.io.peers) + 1

    def reset_timer(self):
        self.io.set_timer("election", random.uniform(150, 300))

    def save(self):
        names = ["current_term", "voted_for", "log", "snapshot_index", "snapshot_data"]
        self.io.persist({name: getattr(self, name) for name in names})

    def send(self, to, type, **fields):
        self.io.send(to, {"type": type, "term": self.current_term, **fields})

    def reply(self, to, success, match_index):
        self.send(to, "AppendEntriesReply", success=success, match_index=match_index, round=self.echo)

    def on_timer(self, name):
        if name == "heartbeat":
            self.broadcast()
        else:
            self.start_election()

    def on_command(self, command):
        self.log.append({"term": self.current_term, "command": command})
        self.save()
        self.broadcast()

    def on_snapshot(self, index, data):
        if index > self.snapshot_index:
            self.log = self.log[index - self.snapshot_index :]
            self.snapshot_index, self.snapshot_data = index, data
            self.save()

    def on_read(self, id):
        self.round += 1
        self.reads.append((id, self.round))
        self.broadcast()

    def on_message(self, sender, m):
        self.echo = m.get("round", 0) if m["term"] >= self.current_term else 0
        if m["term"] > self.current_term:
            self.step_down(m["term"])
        match m["type"]:
            case "RequestVote":
                self.on_request_vote(sender, m)
            case "RequestVoteReply":
                self.on_vote(sender, m)
            case "AppendEntries":
                self.on_append_entries(sender, m)
            case "AppendEntriesReply":
                self.on_append_reply(sender, m)
            case "InstallSnapshot":
                self.on_install_snapshot(sender, m)
        while self.last_applied < self.commit_index:
            self.last_applied += 1
            self.io.apply(self.log[self.last_applied - self.snapshot_index]["command"])
        self.answer_reads()

    def answer_reads(self):
        if self.role != "leader" or self.term_at(self.commit_index) != self.current_term:
            return
        while self.reads and self.is_majority(1 + sum(each >= self.reads[0][1] for each in self.rounds.values())):
            self.io.answer(self.reads.pop(0)[0])

    def step_down(self, term):
        if self.role == "leader":
            self.reset_timer()
        self.role, self.current_term, self.voted_for = "follower", term, None
        self.save()

    def start_election(self):
        self.role = "candidate"
        self.current_term += 1
        self.voted_for = self.io.id
        self.votes = {self.io.id}
        self.save()
        self.reset_timer()
        for peer in self.io.peers:
            self.send(peer, "RequestVote", last_log_index=self.last_index(), last_log_term=self.log[-1]["term"])

    def on_request_vote(self, sender, m):
        is_up_to_date = (m["last_log_term"], m["last_log_index"]) >= (self.log[-1]["term"], self.last_index())
        is_free = self.voted_for in (None, sender)
        granted = m["term"] == self.current_term and is_free and is_up_to_date
        if granted:
            self.voted_for = sender
            self.save()  # the vote
            self.reset_timer()
        self.send(sender, "RequestVoteReply", vote_granted=granted)

    def on_vote(self, sender, m):
        if self.role != "candidate" or m["term"] != self.current_term or not m["vote_granted"]:
            return
        self.votes.add(sender)
        if not self.is_majority(len(self.votes)):
            return
        self.role = "leader"
        self.io.clear_timer("election")
        self.next_index = {peer: self.last_index() + 1 for peer in self.io.peers}
        self.match_index = {peer: 0 for peer in self.io.peers}
        self.rounds, self.reads = {}, []
        self.on_command(None)

    def broadcast(self):
        if self.role != "leader":
            return
        for peer in self.io.peers:
            self.replicate(peer)
        self.io.set_timer("heartbeat", 50)

    def replicate(self, peer):
        prev = self.next_index[peer] - 1
        if prev < self.snapshot_index:
            fields = {"last_index": self.snapshot_index, "last_term": self.log[0]["term"], "data": self.snapshot_data}
            return self.send(peer, "InstallSnapshot", **fields)
        entries = self.log[prev + 1 - self.snapshot_index :]
        fields = {"prev_log_index": prev, "prev_log_term": self.term_at(prev), "entries": entries}
        self.send(peer, "AppendEntries", **fields, leader_commit=self.commit_index, round=self.round)

    def follow(self, sender, term):
        if term < self.current_term:
            self.reply(sender, False, 0)
            return False
        self.role = "follower"
        self.reset_timer()
        return True

    def on_append_entries(self, sender, m):
        if not self.follow(sender, m["term"]):
            return
        index = m["prev_log_index"]
        if index >= self.snapshot_index and self.term_at(index) != m["prev_log_term"]:
            return self.reply(sender, False, 0)
        for entry in m["entries"]:
            index += 1
            if index > self.snapshot_index and self.term_at(index) != entry["term"]:
                self.log[index - self.snapshot_index :] = [entry]
        if m["entries"]:
            self.save()
        self.commit_index = max(self.commit_index, min(m["leader_commit"], index))
        self.reply(sender, True, index)

    def on_install_snapshot(self, sender, m):
        if not self.follow(sender, m["term"]):
            return
        index = m["last_index"]
        if index > self.commit_index:
            is_known = self.term_at(index) == m["last_term"]
            self.log = self.log[index - self.snapshot_index :] if is_known else [{"term": m["last_term"], "command": None}]
            self.snapshot_index, self.snapshot_data = index, m["data"]
            self.save()
            self.io.restore(m["data"])
            self.commit_index = self.last_applied = index
        self.reply(sender, True, index)

    def on_append_reply(self, sender, m):
        if self.role != "leader" or m["term"] != self.current_term:
            return
        self.rounds[sender] = max(self.rounds.get(sender, 0), m["round"])
        if not m["success"]:
            self.next_index[sender] = max(1, self.next_index[sender] - 1)
            return self.replicate(sender)
        self.match_index[sender] = max(self.match_index[sender], m["match_index"])
        self.next_index[sender] = self.match_index[sender] + 1
        for n in range(self.commit_index + 1, self.last_index() + 1):
            copies = 1 + sum(match >= n for match in self.match_index.values())
            if self.is_majority(copies) and self.term_at(n) == self.current_term:
                self.commit_index = n
