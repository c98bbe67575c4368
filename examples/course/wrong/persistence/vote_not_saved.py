"""Bug: the term is saved, but votedFor is not (figure 2)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import node, run
from persistence import Persistent


class VoteNotSaved(Persistent):
    def save_vote(self):
        node.save("vote", {"term": self.term, "for": None})
        node.sync()


run(VoteNotSaved())
