"""Bug: a voter syncs its vote after it has sent the response (figure 2)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import node, run
from persistence import Persistent


class VotesBeforeSync(Persistent):
    def save_vote(self):
        node.save("vote", {"term": self.term, "for": self.voted_for})
        node.after(0, "sync", node.sync)


run(VotesBeforeSync())
