"""Bug: a candidate becomes leader without a majority of the votes."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import Elections, node, run


class NoQuorum(Elections):
    def majority(self):
        return 1

    def campaign(self):
        super().campaign()
        # Treat the absence of objections as a vote.
        node.after(node.timing["heartbeat_ms"], "lead", self.lead)

    def lead(self):
        if self.role == "candidate":
            self.on_request_vote_reply(node.id, {"term": self.term, "vote_granted": True})


run(NoQuorum())
