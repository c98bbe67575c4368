"""Step 2: a majority elects at most one leader per term (Raft paper, section 5.2)."""

from node import Error, Node

node = Node()


class Elections:
    def __init__(self):
        self.term, self.voted_for = 0, None
        self.role, self.leader, self.votes = "follower", None, set()

    def start(self):
        node.report_raft(self.raft_state)
        self.reset_election_timer()

    def raft_state(self):
        return {"role": self.role, "term": self.term, "voted_for": self.voted_for, "election_timer": "election"}

    def majority(self):
        return len(node.ids) // 2 + 1

    # Hooks for later steps.

    def save_vote(self):
        """Called before the new term or vote is sent to any other node."""

    def position(self):
        """Returns the term and index of the last log entry, which voters compare (section 5.4.1)."""
        return [0, 0]

    def became_leader(self):
        """Called when this node wins an election."""
        self.heartbeat()

    def stepped_down(self):
        """Called when this node stops being leader."""

    def heartbeat(self):
        node.broadcast(type="heartbeat", term=self.term)
        node.after(node.timing["heartbeat_ms"], "heartbeat", self.heartbeat)

    # Candidates.

    def reset_election_timer(self):
        low, high = node.timing["election_min_ms"], node.timing["election_max_ms"]
        node.after(node.random.uniform(low, high), "election", self.campaign)

    def campaign(self):
        self.term, self.voted_for = self.term + 1, node.id
        self.leader, self.votes = None, {node.id}
        self.become("candidate")
        self.save_vote()
        self.reset_election_timer()
        last_term, last_index = self.position()
        node.broadcast(type="request_vote", term=self.term, last_log_index=last_index, last_log_term=last_term)

    def on_request_vote_reply(self, src, body):
        self.observe_term(body["term"])
        if self.role == "candidate" and body["term"] == self.term and body["vote_granted"]:
            self.votes.add(src)
            if len(self.votes) >= self.majority():
                self.leader = node.id
                self.become("leader")
                node.stop("election")
                self.became_leader()

    # All roles.

    def become(self, role):
        if self.role == "leader" and role != "leader":
            node.stop("heartbeat")
            self.stepped_down()
        self.role = role

    def observe_term(self, term):
        """Steps down to follower if `term` is higher than the current term."""
        if term > self.term:
            self.term, self.voted_for, self.leader = term, None, None
            self.save_vote()
            if self.role == "leader":
                self.reset_election_timer()
            self.become("follower")

    def should_grant_vote(self, src, body):
        is_up_to_date = [body["last_log_term"], body["last_log_index"]] >= self.position()
        return body["term"] == self.term and self.voted_for in (None, src) and is_up_to_date

    def on_request_vote(self, src, body):
        self.observe_term(body["term"])
        granted = self.should_grant_vote(src, body)
        if granted:
            self.voted_for = src
            self.save_vote()
            self.reset_election_timer()
        node.send(src, type="request_vote_reply", term=self.term, vote_granted=granted)

    def accept_leader(self, src, term):
        """Follows `src` and returns True, or returns False if `term` is stale."""
        self.observe_term(term)
        if term < self.term:
            return False
        if self.role != "follower":
            self.become("follower")
        self.leader = src
        self.reset_election_timer()
        return True

    def on_heartbeat(self, src, body):
        if not self.accept_leader(src, body["term"]):
            node.send(src, type="heartbeat_reply", term=self.term)

    def on_heartbeat_reply(self, src, body):
        self.observe_term(body["term"])

    # Clients.

    def refuse(self, message):
        hint = {"leader": self.leader} if self.leader not in (None, node.id) else {}
        node.reply(message, **Error(Error.TEMPORARILY_UNAVAILABLE, "not the leader", **hint).body)

    def serve(self, message):
        if self.role == "leader":
            node.reply(message, type="leader_ok", term=self.term)
        else:
            self.refuse(message)


def run(server):
    node.on_init(server.start)
    for name in dir(server):
        if name.startswith("on_"):
            handler = getattr(server, name)
            node.on(name[len("on_") :])(lambda message, handler=handler: handler(message["src"], message["body"]))
    for kind in ("leader", "read", "write", "cas"):
        node.on(kind)(server.serve)
    node.run()


if __name__ == "__main__":
    run(Elections())
